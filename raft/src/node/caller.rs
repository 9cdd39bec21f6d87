//! Reads the headers by which a peer names itself.

use tonic::Request;
use tonic::codegen::http::HeaderMap;

use crate::peers::pool::{CLUSTER_HEADER, PASS_HEADER};
use crate::peers::runs::Pass;

/// The cluster and the process that a caller names.
#[derive(Clone, Copy)]
pub(super) struct Caller {
    pub tag: Option<u64>,
    /// Older versions send none.
    pub pass: Option<Pass>,
}

impl Caller {
    pub(super) fn of<T>(request: &Request<T>) -> Caller {
        Caller::of_headers(request.metadata().as_ref())
    }

    pub(super) fn of_headers(headers: &HeaderMap) -> Caller {
        let header = |name: &str| headers.get(name)?.to_str().ok();
        let tag = header(CLUSTER_HEADER).and_then(|tag| u64::from_str_radix(tag, 16).ok());
        Caller { tag, pass: header(PASS_HEADER).and_then(|pass| pass.parse().ok()) }
    }
}

/// The pass of a call. Older versions send none.
pub(super) fn pass<T>(request: &Request<T>) -> Option<Pass> {
    Caller::of(request).pass
}
