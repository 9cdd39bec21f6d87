//! The callers of requests, as the broker needs them.

use std::borrow::Cow;
use std::sync::{Arc, Mutex, PoisonError};

use broker::caller::{ClientLanguage, Credentials, Signer};
use broker::{Caller, Fault};
use machine::access::User;

use crate::frame::Frame;
use crate::server::client::Client;

/// The caller of the last request on a connection. Most requests have the same caller, and a comparison is faster than a new one.
// A mutex is enough: it is never locked for long, and mostly by the connection's own task.
#[derive(Debug, Default)]
pub struct LastCaller(Mutex<Option<Known>>);

#[derive(Debug)]
struct Known {
    /// Whether the client had named its id.
    is_identified: bool,
    /// Only a known language is remembered: a client can send any text, and have many connections.
    language: &'static str,
    /// The user's encrypted secret. No other user has the same bytes.
    sealed: Option<Vec<u8>>,
    caller: Arc<Caller>,
}

/// The caller of a request. `user`: the user that signed it, or the error of its signature; `None` without access control.
pub fn caller(client: &Client, asked: &Frame, user: Result<Option<&User>, Fault>) -> Arc<Caller> {
    let user = match user {
        Ok(user) => user,
        Err(refused) => return new_caller(client, asked, Some(Err(refused))),
    };
    let sealed = user.map(|user| &user.secret);
    let is_identified = client.id().is_some();
    let mut last = client.last_caller.0.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = &*last
        && known.is_identified == is_identified
        && known.language == asked.language
        && known.sealed.as_ref() == sealed
    {
        return known.caller.clone();
    }
    let signer = user.map(|user| Signer { name: user.name.clone(), sealed: user.secret.clone() });
    let caller = new_caller(client, asked, signer.map(Ok));
    if let Cow::Borrowed(language) = asked.language {
        *last = Some(Known { is_identified, language, sealed: sealed.cloned(), caller: caller.clone() });
    }
    caller
}

fn new_caller(client: &Client, asked: &Frame, user: Option<Result<Signer, Fault>>) -> Arc<Caller> {
    // The id goes into logs and traces. One that is not printable is replaced by the address.
    let id = client.id().filter(|id| id.bytes().all(|byte| matches!(byte, b' '..=b'~')));
    Arc::new(Caller {
        client_id: id.unwrap_or(&client.address).to_owned(),
        language: ClientLanguage::parse(&asked.language),
        credentials: user.map(Credentials::Verified).unwrap_or_default(),
        peer: Some(client.peer.clone()),
        ..Caller::default()
    })
}
