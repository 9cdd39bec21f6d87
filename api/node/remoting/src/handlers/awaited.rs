//! The request messages of a connection whose replies may still come. With access control a reply goes only to the connection that
//! has sent the request, and only from a user that may read it: anyone can name a client id.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use broker::access::known_user::KnownUser;
use machine::hash::hash64;
use machine::names::TopicId;

use crate::limits::AWAITED_REPLIES_MAX;
use crate::message::{names, properties};

/// The topic and the sender of a request message.
type Origin = (TopicId, Arc<KnownUser>);

/// The latest request messages.
// A mutex is enough: it is locked once for each request message and each reply.
#[derive(Debug, Default)]
pub struct AwaitedReplies(Mutex<Latest>);

#[derive(Debug, Default)]
struct Latest {
    /// Their origins, by a hash of their correlation id: the newer ones, and the older ones.
    both: [HashMap<u64, Origin>; 2],
    /// The last sender. Its request messages share one copy.
    sender: Option<Arc<KnownUser>>,
}

impl AwaitedReplies {
    /// Notes a request message with these properties.
    pub fn note(&self, properties: &str, topic: TopicId, user: &KnownUser) {
        let mut latest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let same = latest.sender.take().filter(|sender| **sender == *user);
        let sender = same.unwrap_or_else(|| Arc::new(user.clone()));
        latest.sender = Some(sender.clone());
        let [newer, older] = &mut latest.both;
        if newer.len() >= AWAITED_REPLIES_MAX {
            *older = std::mem::take(newer);
        }
        newer.insert(key(properties), (topic, sender));
    }

    /// The topic and the sender of the request message that a reply with these properties answers.
    pub fn request_of(&self, properties: &str) -> Option<Origin> {
        let key = key(properties);
        let latest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        latest.both.iter().find_map(|requests| requests.get(&key).cloned())
    }
}

fn key(properties: &str) -> u64 {
    hash64(properties::get(properties, names::CORRELATION_ID).unwrap_or_default().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_requests_are_remembered() {
        let awaited = AwaitedReplies::default();
        let request = |number: usize| format!("CORRELATION_ID\u{1}{number}\u{2}");
        let user = KnownUser { name: "shop".into(), source: [127, 0, 0, 1].into() };
        for number in 0..=2 * AWAITED_REPLIES_MAX {
            awaited.note(&request(number), TopicId(7), &user);
        }
        assert_eq!(awaited.request_of(&request(AWAITED_REPLIES_MAX)), Some((TopicId(7), Arc::new(user))));
        assert_eq!(awaited.request_of(&request(AWAITED_REPLIES_MAX - 1)), None);
    }
}
