//! The caller of a request and its deadline, read from the headers.

use std::net::IpAddr;
use std::time::Duration;

use raft::spans::SpanContext;
use tokio::time::Instant;
use tonic::codegen::http::{HeaderMap, HeaderName};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Extensions, Request};
use wire::{READ_HEADER, REMARKS_HEADER};

use crate::convert::status::{ClientLanguage, Fault};
use crate::limits::{DEADLINE_MARGIN_MIN, REQUEST_TIMEOUT, REQUEST_TIMEOUT_MAX};
use crate::port::Peer;

// Almost every call reads these headers. To parse their names each time would take longer than to find them.
static CLIENT_ID: HeaderName = HeaderName::from_static("x-mq-client-id");
static LANGUAGE: HeaderName = HeaderName::from_static("x-mq-language");
static NAMESPACE: HeaderName = HeaderName::from_static("x-mq-namespace");
static REMARKS: HeaderName = HeaderName::from_static(REMARKS_HEADER);
static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The user of a request whose signature is not in its headers, or why the signature is refused.
#[derive(Clone, Debug)]
struct Signer(Result<String, Fault>);

/// The headers of a request, parsed when they are needed.
#[derive(Debug)]
pub struct Caller {
    headers: MetadataMap,
    extensions: Extensions,
    language: ClientLanguage,
}

impl Caller {
    fn new(headers: MetadataMap, extensions: Extensions) -> Caller {
        let mut caller = Caller { headers, extensions, language: ClientLanguage::default() };
        caller.language = caller.known(&LANGUAGE).map(ClientLanguage::parse).unwrap_or_default();
        caller
    }

    /// Splits a request into its caller and its body.
    pub fn of<T>(request: Request<T>) -> (Caller, T) {
        let (headers, extensions, body) = request.into_parts();
        (Caller::new(headers, extensions), body)
    }

    /// The caller of an HTTP request.
    pub fn over_http(headers: HeaderMap, peer: Peer) -> Caller {
        let mut extensions = Extensions::new();
        extensions.insert(peer);
        Caller::new(MetadataMap::from_headers(headers), extensions)
    }

    /// A request of this caller to a service of this node.
    pub fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.headers.clone(), self.extensions.clone(), message)
    }

    /// Sets the user of a request whose signature is not in its headers, or why the signature is refused.
    pub fn signed_by(mut self, user: Result<String, Fault>) -> Caller {
        self.extensions.insert(Signer(user));
        self
    }

    /// What [`Caller::signed_by`] has set.
    pub(crate) fn signer(&self) -> Option<&Result<String, Fault>> {
        self.extensions.get::<Signer>().map(|signer| &signer.0)
    }

    /// The value of a header, if it is text.
    pub(crate) fn header(&self, name: &'static str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// As [`Caller::header`], for a name that is parsed already.
    fn known(&self, name: &HeaderName) -> Option<&str> {
        let headers: &HeaderMap = self.headers.as_ref();
        headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// The value of a header, text or not.
    pub(crate) fn bytes(&self, name: &'static str) -> Option<&[u8]> {
        self.headers.get(name).map(MetadataValue::as_encoded_bytes)
    }

    /// The client's id.
    ///
    /// # Errors
    /// [`Fault::ClientIdRequired`] when the header is missing or empty.
    pub fn client_id(&self) -> Result<&str, Fault> {
        self.known(&CLIENT_ID).filter(|id| !id.is_empty()).ok_or(Fault::ClientIdRequired)
    }

    /// The language of the client.
    pub fn language(&self) -> ClientLanguage {
        self.language
    }

    /// The namespace of resources that have none; may be empty.
    pub fn namespace(&self) -> &str {
        self.known(&NAMESPACE).unwrap_or_default()
    }

    /// The same caller, for requests whose names are complete: its namespace does not apply to them.
    pub fn with_full_names(mut self) -> Caller {
        self.headers.remove(NAMESPACE.as_str());
        self
    }

    /// Whether a read may come from this node's own replica instead of the leader's.
    pub fn reads_replica(&self) -> bool {
        self.header(READ_HEADER).is_some_and(|value| value.eq_ignore_ascii_case("replica"))
    }

    /// Whether the client shows the text of a successful status to people.
    pub fn wants_remarks(&self) -> bool {
        self.known(&REMARKS).is_some()
    }

    /// The client's trace span for this request, if the headers have one.
    pub fn traceparent(&self) -> Option<SpanContext> {
        self.header("traceparent").and_then(SpanContext::parse)
    }

    /// The client's time limit for this request, if the headers have one.
    pub fn timeout(&self) -> Option<Duration> {
        self.known(&TIMEOUT).and_then(parse_timeout)
    }

    /// The deadline for the cluster's response, early enough for the response to reach the client in time.
    pub fn deadline(&self) -> Instant {
        Instant::now() + budget(self.timeout())
    }

    /// The address that it calls from.
    pub fn source(&self) -> Option<IpAddr> {
        self.peer().map(|peer| peer.address().ip().to_canonical())
    }

    /// The other end of the connection.
    pub fn peer(&self) -> Option<&Peer> {
        self.extensions.get::<Peer>()
    }

    /// The client's description of itself in the headers.
    pub fn facts(&self) -> ClientFacts {
        ClientFacts {
            language: self.language(),
            version: self.header("x-mq-client-version").unwrap_or_default().to_owned(),
            address: self.peer().map(|peer| peer.address().to_string()).unwrap_or_default(),
            is_direct: self.peer().is_some_and(Peer::is_direct),
        }
    }
}

/// A client's description of itself, from its headers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFacts {
    /// Its language.
    pub language: ClientLanguage,
    /// Its library's version.
    pub version: String,
    /// The address that its requests come from.
    pub address: String,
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

/// Reads `grpc-timeout`: up to eight digits and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(count * 3_600),
        "M" => Duration::from_secs(count * 60),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(headers: &[(&'static str, &str)]) -> Caller {
        let mut request = Request::new(());
        for (name, value) in headers {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        Caller::of(request).0
    }

    #[test]
    fn timeouts_are_read_in_every_unit() {
        let of = |text| parse_timeout(text).map(|timeout| timeout.as_nanos());
        assert_eq!(of("3S"), Some(3_000_000_000));
        assert_eq!(of("2999925u"), Some(2_999_925_000));
        assert_eq!(of("1M"), Some(60_000_000_000));
        assert_eq!(of("99999999H"), Some(99_999_999 * 3_600 * 1_000_000_000));
        for bad in ["", "S", "3", "3s", "-3S", "123456789S", "3é"] {
            assert_eq!(of(bad), None, "{bad}");
        }
    }

    #[test]
    fn the_answer_is_due_before_the_client_gives_up() {
        let of = |timeout_ms: u64| budget(Some(Duration::from_millis(timeout_ms))).as_millis();
        assert_eq!(budget(None).as_millis(), 2_700);
        assert_eq!((of(500), of(100), of(3_600_000)), (400, 50, 27_000));
    }

    #[test]
    fn headers_say_who_calls() {
        let named = caller(&[("x-mq-client-id", "c"), ("x-mq-language", "HTTP"), ("x-mq-namespace", "shop")]);
        assert_eq!(named.client_id(), Ok("c"));
        assert_eq!((named.language(), named.namespace()), (ClientLanguage::Node, "shop"));
        assert_eq!(caller(&[]).client_id(), Err(Fault::ClientIdRequired));
        assert_eq!(caller(&[("x-mq-client-id", "")]).client_id(), Err(Fault::ClientIdRequired));
    }
}
