//! Sessions of the console, and the one decision whether a session lives: `Session::user`.
//!
//! The authorizer asks it for each check of a permission, so it applies to every route, long poll and stream.

use std::borrow::Cow;
use std::sync::{PoisonError, RwLock};

use credentials::signature;
use machine::access::User;
use machine::access::sessions::{EndedSessions, SessionEnd};
use machine::catalog::Catalog;
use machine::names::ClusterId;
use raft::clock;
use ring::hmac;
use tokio::sync::Notify;

use super::person::Person;
use crate::Fault;

/// The text that the secret of a session's user signs.
const SIGNED: &[u8] = b"session";

/// A session whose cookie the HTTP port has decrypted. It may have ended.
#[derive(Clone, Debug)]
pub struct Session {
    /// Its user or person.
    pub owner: Owner,
    /// The time of the login, in milliseconds since 1970. With the owner's name it identifies the session.
    pub begun_ms: u64,
    /// The version of the catalog at the login. 0 in cookies of older versions.
    pub catalog_version: u64,
    /// The cluster of the login, if its id was known. A restored cluster has another id, and may lack the session's end.
    pub cluster: Option<ClusterId>,
    /// When it expires, in milliseconds since 1970.
    pub ends_ms: u64,
}

/// The user or person of a session.
#[derive(Clone, Debug)]
pub enum Owner {
    /// A user that logged in with its secret.
    User {
        /// Its name.
        name: String,
        /// A signature by the secret of the login.
        proof: hmac::Tag,
    },
    /// A person from an identity provider.
    Person(Person),
}

impl Owner {
    /// The user that logged in with this secret.
    pub fn user(name: String, secret: &str) -> Owner {
        Owner::User { name, proof: hmac::sign(&signature::key(secret.as_bytes()), SIGNED) }
    }

    /// The name of the user or person.
    pub fn name(&self) -> &str {
        match self {
            Owner::User { name, .. } => name,
            Owner::Person(person) => &person.name,
        }
    }
}

impl Session {
    /// Whether its logout is among these ends.
    pub(super) fn is_among(&self, ended: &EndedSessions) -> bool {
        ended.is_logged_out(self.owner.name(), self.begun_ms, self.catalog_version)
    }

    /// The user of the session, if the session lives. The user may be disabled: it may then do nothing.
    ///
    /// `verify` calls its second argument with the key of a user's current secret.
    pub(super) fn user<'c>(
        &self,
        catalog: &'c Catalog,
        logouts: &Logouts,
        verify: impl Fn(&User, &dyn Fn(&hmac::Key) -> bool) -> bool,
    ) -> Result<Cow<'c, User>, Fault> {
        let over = || Fault::Unauthorized(errors::session_over());
        let (name, ended) = (self.owner.name(), &catalog.ended_sessions);
        let is_later = |version: u64| version > self.catalog_version;
        let has_returned = |user: &str| ended.of(user).is_some_and(|ends| is_later(ends.return_version));
        if clock::now_ms() >= self.ends_ms
            || self.cluster.is_some_and(|cluster| catalog.cluster_id != Some(cluster))
            || self.is_among(ended)
            || logouts.contains(self)
        {
            return Err(over());
        }
        match &self.owner {
            Owner::User { proof, .. } => {
                // The secret may be the same again.
                let has_changed = ended.of(name).is_some_and(|ends| is_later(ends.secret_version));
                let is_by = |key: &hmac::Key| hmac::verify(key, SIGNED, proof.as_ref()).is_ok();
                let user = catalog.users.get(name).filter(|_| !has_changed && !has_returned(name));
                user.filter(|user| verify(user, &is_by)).map(Cow::Borrowed).ok_or_else(over)
            }
            // The users at the sign-in are unknown, so any user's return ends the session. A new mapping must not revive it.
            Owner::Person(person) if person.is_remapped && ended.has_return_after(self.catalog_version) => {
                Err(over())
            }
            Owner::Person(person) if person.users.iter().any(|user| has_returned(user)) => Err(over()),
            Owner::Person(person) => {
                let unknown = || Fault::Unauthorized(errors::sign_in_no_user(name));
                person.as_user(catalog).map(Cow::Owned).ok_or_else(unknown)
            }
        }
    }
}

/// The logouts at this node. They count also if `meta` has no quorum, or the feature level is too low to store them.
#[derive(Debug, Default)]
pub(super) struct Logouts {
    ended: RwLock<EndedSessions>,
    /// Notifies of each logout.
    pub(super) added: Notify,
}

impl Logouts {
    pub(super) fn add(&self, session: &Session) {
        let mut ended = self.ended.write().unwrap_or_else(PoisonError::into_inner);
        let logout = SessionEnd::Logout { begun_ms: session.begun_ms };
        ended.note(session.owner.name(), logout, clock::now_ms(), session.catalog_version + 1);
        drop(ended);
        self.added.notify_waiters();
    }

    fn contains(&self, session: &Session) -> bool {
        session.is_among(&self.ended.read().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use machine::access::Role;

    use super::*;

    #[test]
    fn a_sign_in_stays_ended_when_the_user_that_ended_it_is_no_longer_mapped() {
        let shop = User {
            name: "shop".into(),
            secret: Vec::new(),
            role: Role::Normal,
            enabled: true,
            created_ms: 0,
            revision: 0,
            rules: Vec::new(),
        };
        let mut ended = EndedSessions::default();
        ended.note("mail", SessionEnd::Returned { version: 5 }, clock::now_ms(), 5);
        let users = Arc::new([("shop".to_owned(), shop)].into());
        let catalog = Catalog { users, ended_sessions: Arc::new(ended), ..Catalog::default() };
        let lives = |catalog_version: u64, is_remapped: bool| {
            let owner =
                Owner::Person(Person { name: "oidc:eve".into(), users: vec!["shop".into()], is_remapped });
            let session = Session { owner, begun_ms: 1, catalog_version, cluster: None, ends_ms: u64::MAX };
            session.user(&catalog, &Logouts::default(), |_, _| true).is_ok()
        };
        assert!(!lives(4, true));
        assert!(lives(4, false), "the person never had that user");
        assert!(lives(5, true), "the sign-in came after the end");
    }
}
