//! Admits callers: the [`Authorizer`] with the current users and rules of this node's cluster.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use errors::ErrorText;
use machine::AccessAction;
use machine::access::{Action, Target, User};
use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use raft::clock;
use raft::latest::TakeLatest;
use raft::node::Node;
use tokio::time::{Instant, sleep};

use super::authorizer::{AccessControl, Authorizer, source};
use super::known_user::KnownUser;
use super::permission::RequiredPermission;
use super::session::{Logouts, Session};
use crate::caller::Credentials;
use crate::limits::{ASKED_NAME_BYTES_MAX, CLIENT_TEXT_BYTES_MAX};
use crate::{Caller, Fault};

const OUTDATED_CATALOG: &str =
    "this node has missed changes of topics, consumer groups or users: try another node";

/// Checks callers against the users and rules of the cluster.
pub struct ClusterAccess {
    node: Node,
    cluster: String,
    /// Checks permissions.
    pub authorizer: Authorizer,
}

impl ClusterAccess {
    /// `cluster`: the cluster's name, which permissions contain.
    pub fn new(node: Node, cluster: String, control: AccessControl) -> ClusterAccess {
        node.watch_catalog_age();
        ClusterAccess { node, cluster, authorizer: Authorizer::new(control) }
    }

    /// Checks that the caller has all permissions that the request requires.
    ///
    /// # Errors
    /// [`Fault::Unauthorized`], [`Fault::Forbidden`]; [`Fault::TooManyRequests`] while this node lacks the current catalog;
    /// others for names that are far too long.
    pub fn admit(&self, caller: &Caller, needs: &[RequiredPermission<'_>]) -> Result<(), Fault> {
        check_sizes(caller, needs)?;
        self.check_catalog(needs)?;
        match self.authorizer.is_closed() {
            true => self.user(&self.node.catalog(), caller, needs).map(drop),
            false => Ok(()),
        }
    }

    /// As [`ClusterAccess::admit`], and returns the client's id. With access control the id also has the user's name, so a user
    /// cannot act as a client of another user.
    pub(crate) fn admit_client<'c>(
        &self,
        caller: &'c Caller,
        needs: &[RequiredPermission<'_>],
    ) -> Result<Cow<'c, str>, Fault> {
        check_sizes(caller, needs)?;
        self.check_catalog(needs)?;
        if !self.authorizer.is_closed() {
            return Ok(Cow::Borrowed(&caller.client_id));
        }
        let catalog = self.node.catalog();
        let user = self.user(&catalog, caller, needs)?;
        let id = caller.client_id.as_str();
        Ok(user.map_or(id.into(), |user| [&user.name, id].join("/").into()))
    }

    /// A node has no users while its cluster is founded, or before it has copied the catalog. Meanwhile the node answers
    /// `TooManyRequests`, which clients retry. They would not retry `Unauthorized`.
    fn user<'c>(
        &self,
        catalog: &'c Catalog,
        caller: &Caller,
        needs: &[RequiredPermission<'_>],
    ) -> Result<Option<Cow<'c, User>>, Fault> {
        if catalog.users.is_empty() && !matches!(caller.credentials, Credentials::Missing) {
            return Err(Fault::TooManyRequests(
                "this node does not have the users of its cluster yet: try again".into(),
            ));
        }
        self.authorizer.admit(catalog, &self.cluster, caller, needs)
    }

    /// An outdated catalog may lack a setting or a revocation. It may also lack a new user, so the caller is checked after it.
    fn check_catalog(&self, needs: &[RequiredPermission<'_>]) -> Result<(), Fault> {
        match self.node.is_catalog_outdated() && !allow_outdated_catalog(needs) {
            true => Err(outdated_catalog()),
            false => Ok(()),
        }
    }

    /// The user of a caller that [`ClusterAccess::admit`] accepted. `None` without access control.
    pub fn user_of(&self, caller: &Caller) -> Option<KnownUser> {
        // No user has the empty name, so a caller without a name may do nothing.
        let name = || self.authorizer.name_of(caller).unwrap_or_default().to_owned();
        self.authorizer.is_closed().then(|| KnownUser { name: name(), source: source(caller) })
    }

    /// Whether rules can keep the caller from something: there is access control, and its user is no administrator.
    pub fn restricts(&self, caller: &Caller) -> bool {
        self.authorizer.is_closed() && {
            let catalog = self.node.catalog();
            !matches!(self.authorizer.identify(&catalog, caller), Ok(Some(user)) if user.is_acting_admin())
        }
    }

    /// Runs `work` while the caller has the permissions that the request requires. They are checked again whenever users or
    /// rules change, and when the catalog becomes outdated. A finished result is never dropped: it can hold leases.
    ///
    /// # Errors
    /// The errors of `work`, or as [`ClusterAccess::admit`].
    pub async fn while_admitted<T, E: Into<Fault>>(
        &self,
        caller: &Caller,
        needs: &[RequiredPermission<'_>],
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Fault> {
        tokio::select! {
            biased;
            done = work => done.map_err(Into::into),
            refused = self.until_refused(caller, needs) => Err(refused),
        }
    }

    /// Waits until the caller lacks a permission that the request requires, or the catalog is too old to tell.
    pub async fn until_refused(&self, caller: &Caller, needs: &[RequiredPermission<'_>]) -> Fault {
        tokio::select! {
            biased;
            fault = self.until_revoked(caller, needs) => fault,
            () = self.node.until_catalog_is_outdated(), if !allow_outdated_catalog(needs) => outdated_catalog(),
        }
    }

    /// Waits until the caller lacks a permission that the request requires.
    async fn until_revoked(&self, caller: &Caller, needs: &[RequiredPermission<'_>]) -> Fault {
        if !self.authorizer.is_closed() {
            return std::future::pending().await;
        }
        if let (Credentials::Session(session), Some(logouts)) =
            (&caller.credentials, self.authorizer.logouts())
        {
            return Box::pin(self.until_session_is_refused(caller, needs, session, logouts)).await;
        }
        let mut changes = self.node.catalog_changes();
        let mut users = changes.take_latest().users.clone();
        loop {
            // This check also covers changes since the first check.
            if let Err(fault) = self.admit(caller, needs) {
                return fault;
            }
            let other = changes.wait_for(|catalog| !Arc::ptr_eq(&catalog.users, &users));
            match other.await.map(|catalog| catalog.users.clone()) {
                Ok(changed) => users = changed,
                // The node stops, and ends the waiting work itself.
                Err(_) => std::future::pending().await,
            }
        }
    }

    /// A session also ends by a logout and by time. Other callers are many, and must not wake up for these.
    async fn until_session_is_refused(
        &self,
        caller: &Caller,
        needs: &[RequiredPermission<'_>],
        session: &Session,
        logouts: &Logouts,
    ) -> Fault {
        let mut changes = self.node.catalog_changes();
        loop {
            let logout = logouts.added.notified();
            changes.mark_unchanged();
            if let Err(fault) = self.admit(caller, needs) {
                return fault;
            }
            tokio::select! {
                Ok(()) = changes.changed() => {}
                () = logout => {}
                () = sleep(Duration::from_millis(session.ends_ms.saturating_sub(clock::now_ms()))) => {}
            }
        }
    }

    /// Ends a session. Returns whether it has ended at all nodes: below
    /// [`FeatureLevel::ENDED_SESSIONS`] only this node knows, until it stops.
    ///
    /// # Errors
    /// If `meta` has not confirmed the logout until the deadline. The session has then ended at this node.
    pub async fn log_out(&self, session: &Session, deadline: Instant) -> Result<bool, Fault> {
        let catalog = self.node.catalog();
        let Some(logouts) = self.authorizer.logouts() else { return Ok(true) };
        if session.is_among(&catalog.ended_sessions) {
            return Ok(true);
        }
        logouts.add(session);
        if catalog.feature_level < FeatureLevel::ENDED_SESSIONS {
            return Ok(false);
        }
        let action =
            AccessAction::EndSession { name: session.owner.name().to_owned(), begun_ms: session.begun_ms };
        self.node.topics().change_access(action, deadline).await?;
        Ok(true)
    }

    /// Whether the caller may perform `action` on `target`.
    pub fn may(&self, caller: &Caller, action: Action, target: Target<'_>) -> bool {
        !self.authorizer.is_closed() || self.authorizer.may(&self.node.catalog(), caller, action, target)
    }

    /// Whether the caller may perform `action` on every topic whose name begins with `prefix`.
    pub fn may_on_all_topics(&self, caller: &Caller, action: Action, prefix: &str) -> bool {
        self.authorizer.may_on_all_topics(&self.node.catalog(), caller, action, prefix)
    }
}

/// A request that names no permission can still act, for example as a client, so it needs a current catalog.
fn allow_outdated_catalog(needs: &[RequiredPermission<'_>]) -> bool {
    !needs.is_empty() && needs.iter().all(RequiredPermission::allows_outdated_catalog)
}

/// The refusal of a node whose catalog is outdated. Another node can serve the request at once.
pub fn outdated_catalog() -> Fault {
    Fault::TooManyRequests(OUTDATED_CATALOG.into())
}

/// Whether this is the refusal of [`outdated_catalog`].
pub fn is_outdated_catalog(fault: &Fault) -> bool {
    matches!(fault, Fault::TooManyRequests(text) if text.starts_with(OUTDATED_CATALOG))
}

/// Refuses long names before anything compares, logs, traces or repeats them. Every operation passes here first.
fn check_sizes(caller: &Caller, needs: &[RequiredPermission<'_>]) -> Result<(), Fault> {
    let check = |what: &str, text: &str, bytes_max: usize, fault: fn(ErrorText) -> Fault| match text.len() {
        bytes if bytes > bytes_max => Err(fault(errors::text!("{what} is too long: it has {bytes} bytes"))),
        _ => Ok(()),
    };
    check("the id of the client", &caller.client_id, CLIENT_TEXT_BYTES_MAX, Fault::BadRequest)?;
    check("the version of the client", &caller.version, CLIENT_TEXT_BYTES_MAX, Fault::BadRequest)?;
    needs.iter().try_for_each(|need| match need {
        RequiredPermission::Topic(name, _) => {
            check("the name of the topic", name, ASKED_NAME_BYTES_MAX, Fault::IllegalTopic)
        }
        RequiredPermission::Group(name, _) => {
            check("the name of the consumer group", name, ASKED_NAME_BYTES_MAX, Fault::IllegalGroup)
        }
        RequiredPermission::Cluster(_)
        | RequiredPermission::Admin
        | RequiredPermission::Listing
        | RequiredPermission::MoveLeaders => Ok(()),
    })
}
