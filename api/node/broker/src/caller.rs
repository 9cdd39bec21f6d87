//! The caller of a request, and its deadline. Each protocol fills it in.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use raft::spans::SpanContext;
use tokio::time::Instant;

use crate::Fault;
use crate::access::session::Session;
use crate::connections::Peer;
use crate::limits::{DEADLINE_MARGIN_MIN, REQUEST_TIMEOUT, REQUEST_TIMEOUT_MAX};

/// The sender of a request. Its credentials are checked when it asks for a permit.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    /// The id that the client gives itself; may be empty.
    pub client_id: String,
    /// The language of the client.
    pub language: ClientLanguage,
    /// The version of its library.
    pub version: String,
    /// The namespace of resources that have none; may be empty.
    pub namespace: String,
    /// Names the user.
    pub credentials: Credentials,
    /// The other end of the connection.
    pub peer: Option<Peer>,
    /// The client's time limit for this request.
    pub timeout: Option<Duration>,
    /// The client's trace span for this request.
    pub trace: Option<SpanContext>,
    /// Whether a read may come from this node's own replica instead of the leader's.
    pub reads_replica: bool,
    /// Whether a pull names its consumer group only for the permission.
    pub only_looks: bool,
    /// Whether the client shows remarks about a successful request to people.
    pub wants_remarks: bool,
    /// Whether it is one of LedgerMQ's own clients: see [`wire::WORKER_HEADER`].
    pub is_own: bool,
}

/// How a request names its user.
#[derive(Clone, Debug, Default)]
pub enum Credentials {
    /// It names none.
    #[default]
    Missing,
    /// By a signature of the date, or by the certificate of its connection. Not verified yet.
    Claimed {
        /// See [`credentials::signature`] and [`credentials::certificate`].
        authorization: String,
        /// The signed date.
        date_time: Option<String>,
    },
    /// By a signature of its content: the signer or the error, from [`crate::access::authorizer::Authorizer::signer`].
    Verified(Result<Signer, Fault>),
    /// By a session of the console.
    Session(Arc<Session>),
}

/// The user whose signature was verified. The signature counts only while the user has the same secret.
#[derive(Clone, Debug)]
pub struct Signer {
    /// The user's name.
    pub name: String,
    /// The secret that made the signature, encrypted as in the catalog.
    pub sealed: Vec<u8>,
}

impl Caller {
    /// The client's id.
    ///
    /// # Errors
    /// [`Fault::ClientIdRequired`] when it is empty.
    pub fn client_id(&self) -> Result<&str, Fault> {
        Some(&*self.client_id).filter(|id| !id.is_empty()).ok_or(Fault::ClientIdRequired)
    }

    /// Whether the caller is a *worker*: an HTTP client, or one of LedgerMQ's own clients. A worker sends no settings, so the broker
    /// learns its topics from its receives. The limits of RocketMQ do not apply to a worker.
    pub fn is_worker(&self) -> bool {
        self.is_own || self.language == ClientLanguage::Http
    }

    /// The deadline for the cluster's response, early enough for the response to reach the client in time.
    pub fn deadline(&self) -> Instant {
        Instant::now() + budget(self.timeout)
    }

    /// The address that it calls from.
    pub fn source(&self) -> Option<IpAddr> {
        self.peer().map(|peer| peer.address.ip().to_canonical())
    }

    /// The other end of the connection.
    pub fn peer(&self) -> Option<&Peer> {
        self.peer.as_ref()
    }

    pub(crate) fn facts(&self) -> ClientFacts {
        ClientFacts {
            language: self.language,
            version: self.version.clone(),
            address: self.peer().map(|peer| peer.address.to_string()).unwrap_or_default(),
            source: self.source(),
            is_direct: self.peer().is_some_and(Peer::is_direct),
        }
    }
}

/// The language of a client, where its responses depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientLanguage {
    /// `JAVA`.
    Java,
    /// `GO`.
    Go,
    /// `PYTHON`.
    Python,
    /// `RUST`.
    Rust,
    /// Node.js, which calls itself `HTTP`.
    Node,
    /// One of LedgerMQ's own clients.
    Own,
    /// Any other program that uses the routes for messages over HTTP.
    Http,
    /// All others.
    #[default]
    Other,
}

impl ClientLanguage {
    /// Reads the name that a client gives its language.
    pub fn parse(name: &str) -> ClientLanguage {
        match name {
            "JAVA" => ClientLanguage::Java,
            "GO" | "GOLANG" => ClientLanguage::Go,
            "PYTHON" => ClientLanguage::Python,
            "RUST" => ClientLanguage::Rust,
            "HTTP" | "NODE_JS" | "NODEJS" => ClientLanguage::Node,
            _ => ClientLanguage::Other,
        }
    }

    /// The name for people.
    pub fn name(self) -> &'static str {
        match self {
            ClientLanguage::Java => "java",
            ClientLanguage::Go => "go",
            ClientLanguage::Python => "python",
            ClientLanguage::Rust => "rust",
            ClientLanguage::Node => "node",
            ClientLanguage::Own => "ledgermq",
            ClientLanguage::Http => "http",
            ClientLanguage::Other => "other",
        }
    }
}

/// A client's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFacts {
    /// Its language.
    pub language: ClientLanguage,
    /// Its library's version.
    pub version: String,
    /// The address that its requests come from.
    pub address: String,
    /// The same without the port.
    pub source: Option<IpAddr>,
    /// See [`Peer::is_direct`].
    pub is_direct: bool,
}

/// The time that the cluster may use, from the client's time limit.
fn budget(timeout: Option<Duration>) -> Duration {
    let left = timeout.unwrap_or(REQUEST_TIMEOUT).min(REQUEST_TIMEOUT_MAX);
    left.saturating_sub(margin(left))
}

/// The time reserved for the response: a tenth, at least [`DEADLINE_MARGIN_MIN`], but never more than half of the time limit.
fn margin(left: Duration) -> Duration {
    (left / 10).max(DEADLINE_MARGIN_MIN).min(left / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answer_is_due_before_the_client_gives_up() {
        let of = |timeout_ms: u64| budget(Some(Duration::from_millis(timeout_ms))).as_millis();
        assert_eq!(budget(None).as_millis(), 2_700);
        assert_eq!((of(500), of(100), of(3_600_000)), (400, 50, 27_000));
    }
}
