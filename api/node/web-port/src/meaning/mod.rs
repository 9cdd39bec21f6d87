//! A success means that all of the request was understood.
//!
//! Every route is behind [`understood`], which refuses a request whose head has something that the route would misread or ignore.
//! [`json`] does the same for the places where a JSON parser would guess.

pub mod json;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::{
    ACCEPT_ENCODING, AUTHORIZATION, CONTENT_ENCODING, CONTENT_RANGE, CONTENT_TYPE, HOST, IF_MATCH,
    IF_NONE_MATCH, TRANSFER_ENCODING, WARNING,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::TryStreamExt;

use crate::error::ApiError;
use crate::queue;

/// The id that a client gives itself.
pub const CLIENT_ID: HeaderName = HeaderName::from_static("x-mq-client-id");
/// Names of codings and charsets under which a body is just its bytes. Some libraries name their charset as the coding.
const PLAIN: [&str; 4] = ["identity", "none", "utf-8", "utf8"];

/// Passes a request on, unless a part of it would be misread or ignored.
pub async fn understood(request: Request, next: Next) -> Response {
    let has_body = !request.body().is_end_stream();
    if has_body && !items(request.headers(), &CONTENT_ENCODING, b',').all(is_plain) {
        let why = "this API decodes no content-encoding: send the body uncompressed";
        let error = ApiError::with(StatusCode::UNSUPPORTED_MEDIA_TYPE, why);
        return ([(ACCEPT_ENCODING, "identity")], error).into_response();
    }
    if let Err(error) = check_headers(&request).and_then(|()| check_target(request.method(), request.uri())) {
        return error.into_response();
    }
    match has_body && has_other_charset(request.headers()) && !queue::takes_bytes(request.uri().path()) {
        true => as_utf8(request, next).await,
        false => next.run(request).await,
    }
}

fn check_headers(request: &Request) -> Result<(), ApiError> {
    let headers = request.headers();
    // The server undoes one `chunked`, and passes the result of other codings on as if it were the body.
    let codings = items(headers, &TRANSFER_ENCODING, b',').filter(|coding| !is_plain(coding));
    if codings.enumerate().any(|(at, coding)| at > 0 || !coding.eq_ignore_ascii_case(b"chunked")) {
        return Err(tonic::Status::unimplemented("the only known transfer-encoding is chunked").into());
    }
    for name in [HOST, AUTHORIZATION, CLIENT_ID] {
        if headers.get_all(&name).iter().any(|value| Some(value) != headers.get(&name)) {
            return Err(queue::invalid(format!("the header {name} is given twice")));
        }
    }
    if headers.get(CLIENT_ID).is_some_and(|id| str::from_utf8(id.as_bytes()).is_err()) {
        return Err(queue::invalid(format!("the header {CLIENT_ID} is not UTF-8")));
    }
    if request.method().is_safe() {
        return Ok(());
    }
    if headers.contains_key(CONTENT_RANGE) {
        return Err(queue::invalid(
            "this API does not join parts: send the whole body, without content-range",
        ));
    }
    // The client wants the change only on a condition that nothing here can check (RFC 9110, section 13.1).
    let names_tag = headers.get_all(IF_MATCH).iter().any(|tag| tag != "*");
    if names_tag || headers.get_all(IF_NONE_MATCH).iter().any(|tag| tag == "*") {
        let why = "this API has no entity tags: leave out if-match and if-none-match";
        return Err(tonic::Status::failed_precondition(why).into());
    }
    Ok(())
}

fn check_target(method: &Method, uri: &Uri) -> Result<(), ApiError> {
    let (path, query) = (uri.path(), uri.query().unwrap_or_default());
    // The parser of queries replaces other bytes with U+FFFD, so different ids would become equal.
    if !is_utf8(path) || !is_utf8(query) {
        return Err(queue::invalid(
            "the path or the query is not UTF-8: convert it before you percent-encode it",
        ));
    }
    // Libraries add a parameter to a read to get past caches, or to resume events. There `NAME` means `NAME=`.
    if query.is_empty() || method.is_safe() {
        return Ok(());
    }
    if path == crate::OPENAPI || path == crate::EVENTS || path.starts_with("/session") {
        return Err(queue::invalid("this call has no query parameters"));
    }
    match query.split('&').any(|parameter| !parameter.is_empty() && !parameter.contains('=')) {
        true => Err(queue::invalid("a parameter has no value: write NAME=VALUE, such as preview=true")),
        false => Ok(()),
    }
}

/// Whether a text is UTF-8 after percent-decoding. A `%` without two hexadecimal digits stands for itself.
fn is_utf8(encoded: &str) -> bool {
    if !encoded.contains('%') {
        return true;
    }
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let (mut bytes, mut rest) = (Vec::with_capacity(encoded.len()), encoded.as_bytes());
    while let [first, after @ ..] = rest {
        rest = after;
        if let (b'%', [high, low, after @ ..]) = (*first, rest)
            && let Some((high, low)) = digit(high).zip(digit(low))
        {
            bytes.push((high * 16 + low) as u8);
            rest = after;
        } else {
            bytes.push(*first);
        }
    }
    str::from_utf8(&bytes).is_ok()
}

/// The parts of all headers of a name, without empty ones.
fn items<'h>(
    headers: &'h HeaderMap,
    name: &HeaderName,
    separator: u8,
) -> impl Iterator<Item = &'h [u8]> + use<'h> {
    let values = headers.get_all(name).into_iter();
    let parts = values.flat_map(move |value| value.as_bytes().split(move |byte| *byte == separator));
    parts.map(<[u8]>::trim_ascii).filter(|part| !part.is_empty())
}

fn is_plain(name: &[u8]) -> bool {
    PLAIN.iter().any(|plain| name.eq_ignore_ascii_case(plain.as_bytes()))
}

fn has_other_charset(headers: &HeaderMap) -> bool {
    items(headers, &CONTENT_TYPE, b';').filter_map(|it| it.split_at_checked("charset=".len())).any(
        |(name, value)| {
            let unquoted = value.strip_prefix(b"\"").and_then(|value| value.strip_suffix(b"\""));
            name.eq_ignore_ascii_case(b"charset=") && !is_plain(unquoted.unwrap_or(value))
        },
    )
}

/// Runs a request whose JSON is said not to be UTF-8. Some libraries say ISO-8859-1 by default, whatever they send. JSON is always
/// UTF-8 (RFC 8259), and its parser refuses other bytes. Beyond ASCII the label may still be right, so the answer names the guess.
async fn as_utf8(request: Request, next: Next) -> Response {
    let has_other = Arc::new(AtomicBool::new(false));
    let found = has_other.clone();
    let request = request.map(|body| {
        Body::from_stream(body.into_data_stream().inspect_ok(move |bytes| {
            found.fetch_or(!bytes.is_ascii(), Ordering::Relaxed);
        }))
    });
    let mut response = next.run(request).await;
    if has_other.load(Ordering::Relaxed) {
        let warning = "299 - \"the JSON is read as UTF-8, although its content-type names another charset\"";
        response.headers_mut().append(WARNING, HeaderValue::from_static(warning));
    }
    response
}
