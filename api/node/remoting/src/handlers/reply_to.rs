//! The return address of a request message, in its property `REPLY_TO_CLIENT`. Clients copy it into the reply.
//!
//! The asker sends its client id there, and its node adds a stamp of the user. So a message that has a stamp already is a
//! forwarded copy, and a user who repeats the client id and the correlation id gets another address.

use broker::access::known_user::KnownUser;
use machine::hash::hash64;

use crate::message::{names, properties};

/// The text between the client id and the stamp.
const STAMPED_BY: &str = "#asker=";

/// A return address.
#[derive(Clone, Copy, Debug)]
pub struct ReplyTo<'a> {
    /// The client that has asked.
    pub client_id: &'a str,
    /// `None` in a new request message, and in one that was stored below the feature level of stamps.
    pub stamp: Option<&'a str>,
}

impl<'a> ReplyTo<'a> {
    /// The return address in the properties of a request message or of a reply.
    pub fn of(properties: &'a str) -> Option<ReplyTo<'a>> {
        let address = properties::get(properties, names::REPLY_TO)?;
        Some(match address.rsplit_once(STAMPED_BY) {
            Some((client_id, stamp)) => ReplyTo { client_id, stamp: Some(stamp) },
            None => ReplyTo { client_id: address, stamp: None },
        })
    }

    /// Whether a client of this user may get the reply.
    pub fn admits(&self, user: &KnownUser) -> bool {
        self.stamp.is_none_or(|stamp| stamp == stamp_of(Some(user)))
    }
}

/// The properties of a new request message, with the stamp of its user.
pub fn stamped(properties: &str, user: Option<&KnownUser>) -> String {
    let mut text = String::new();
    for (name, value) in properties::entries(properties) {
        let address = (name == names::REPLY_TO).then(|| format!("{value}{STAMPED_BY}{}", stamp_of(user)));
        properties::put(&mut text, name, address.as_deref().unwrap_or(value), usize::MAX);
    }
    text
}

/// A hash, because all consumers can read it. It is the same on every node, so that a repeated send is recognized. It need not be
/// secret: it is compared with the user that has signed a request.
fn stamp_of(user: Option<&KnownUser>) -> String {
    format!("{:x}", user.map_or(0, |user| hash64(user.name.as_bytes())))
}
