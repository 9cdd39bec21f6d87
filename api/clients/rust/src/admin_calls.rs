//! Calls of the admin service. Those that only read are repeated after a lost connection.

use std::any::Any;
use std::time::Duration;

use proto::admin::admin_client::AdminClient;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::access::{Broker, ClientError};
use crate::router::again_if_lost;

/// The beginnings of the names of methods that change nothing. A method that is missing here gets one attempt.
const READS: &[&str] = &[
    "check_",
    "cluster_status",
    "compare_",
    "count_",
    "describe_",
    "explain_",
    "get_",
    "group_offsets",
    "list_",
    "plan_",
    "preview_",
    "query_",
    "read_",
    "test_",
    "trace_",
    "traffic",
];

impl Broker {
    /// Sends `message` with `call`, which must call the method named `method`. All attempts share the timeout.
    pub async fn call_admin<M: Clone, A: Any, F>(
        &self,
        method: &str,
        message: M,
        timeout: Duration,
        call: impl Fn(AdminClient<Channel>, Request<M>) -> F,
    ) -> Result<A, ClientError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let attempt = |left: Duration| {
            // The box keeps the futures of the many callers small.
            let answer = Box::pin(call(self.admin(), self.headers.request(message.clone(), left)));
            async move { self.answer(answer.await) }
        };
        let is_read = READS.iter().any(|start| method.starts_with(*start));
        match is_read {
            true => again_if_lost(timeout, attempt).await,
            false => attempt(timeout).await,
        }
    }
}
