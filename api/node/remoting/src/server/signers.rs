//! The secrets that have signed requests on a connection. Long polls, transaction checks, replies and memberships outlast their
//! request and know only the name of its user. So the connection ends when that name has another secret.
//!
//! A deleted or disabled user does not end the connection: each of its requests is refused, with the reason.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use broker::Broker;
use broker::access::authorizer::has_secret;
use credentials::secrets_key::SecretsKey;
use machine::access::{User, Users};

use crate::limits::DELETED_SIGNERS_MAX;

/// The names of the users that have signed, by their encrypted secret. Each user of the catalog has one entry at most, once a
/// change is checked.
// A mutex is enough: only the connection's own task locks it.
#[derive(Debug, Default)]
pub struct Signers(Mutex<BTreeMap<Vec<u8>, String>>);

impl Signers {
    /// Notes the user of a verified signature. The task that polls [`Signers::until_outdated`] must verify and note in one step:
    /// otherwise a change between the two would never be checked.
    pub fn note(&self, user: &User) {
        let mut signers = self.lock();
        if !signers.contains_key(&user.secret) {
            signers.insert(user.secret.clone(), user.name.clone());
        }
    }

    /// Waits until the connection has to end.
    pub async fn until_outdated(&self, broker: &Broker) {
        let authorizer = &broker.access.authorizer;
        let Some(key) = authorizer.key().filter(|_| authorizer.is_closed()) else { return pending().await };
        let mut changes = broker.facts.catalog_changes();
        loop {
            let users = broker.facts.catalog().users.clone();
            if !self.follow(&users, key) {
                return;
            }
            let has_stopped = changes.wait_for(|catalog| !Arc::ptr_eq(&catalog.users, &users)).await.is_err();
            if has_stopped {
                // A stopping node ends its connections itself.
                return pending().await;
            }
        }
    }

    /// Follows a change of the users. Returns whether the connection may stay.
    fn follow(&self, users: &Users, key: &SecretsKey) -> bool {
        let (mut signers, mut deleted) = (self.lock(), 0);
        for (sealed, name) in std::mem::take(&mut *signers) {
            let current = match users.get(&name) {
                Some(user) if has_secret(user, &sealed, key) => user.secret.clone(),
                Some(_) => return false,
                // The name may return with another secret.
                None => {
                    deleted += 1;
                    sealed
                }
            };
            signers.insert(current, name);
        }
        deleted <= DELETED_SIGNERS_MAX
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
