//! Changes users and their rules: see [`machine::access`].

use machine::access::{Rule, User};
use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use machine::request::RequestError;
use machine::{AccessAction, MetaAction};
use tokio::time::Instant;

use crate::requests::Topics;
use crate::routing::Reply;
use crate::routing::submit::done;

impl<'a> Topics<'a> {
    /// Creates, changes or deletes a user or a rule. Returns when the change applies on this node. Other nodes follow
    /// within a heartbeat.
    ///
    /// # Errors
    /// [`machine::request::Rejection::AlreadyExists`]. [`machine::request::Rejection::Invalid`] if there is no such
    /// user, or it is the last administrator, or a limit is reached. An error, too, if
    /// the cluster is below the feature level [`machine::features::FeatureLevel::ACCESS`].
    #[inline(never)]
    pub fn change_access(self, action: AccessAction, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            self.router.needs(match action {
                AccessAction::EndSession { .. } => FeatureLevel::ENDED_SESSIONS,
                _ => FeatureLevel::ACCESS,
            })?;
            done(self.router.change(MetaAction::Access(action.clone()), deadline).await?)?;
            // A timeout is no error: the change is made, and another change may have replaced it already.
            self.router.until_catalog(deadline, |catalog| is_done(&action, catalog)).await;
            Ok(())
        })
    }

    /// Returns when this node's catalog has every change that `meta` had committed before the call.
    ///
    /// # Errors
    /// If no quorum of `meta` has confirmed that until the deadline.
    #[inline(never)]
    pub fn confirm_catalog(self, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            let version = self.requests.confirmed_catalog(deadline).await?.catalog.version;
            let shown = self.router.until_catalog(deadline, |catalog| catalog.version >= version).await;
            shown.map(drop).ok_or(RequestError::NoLeader { group: RaftGroupId::META })
        })
    }
}

/// Whether a catalog shows the effect of an action.
fn is_done(action: &AccessAction, catalog: &Catalog) -> bool {
    let user = |name: &str| catalog.users.get(name);
    match action {
        AccessAction::CreateUser { name, .. } => user(name).is_some(),
        AccessAction::EndSession { name, begun_ms } => {
            catalog.ended_sessions.is_logged_out(name, *begun_ms, 0)
        }
        AccessAction::DeleteUser { name } => user(name).is_none(),
        AccessAction::UpdateUser { name, secret, role, enabled } => user(name).is_none_or(|user: &User| {
            (secret.is_empty() || *secret == user.secret)
                && role.is_none_or(|role| role == user.role)
                && enabled.is_none_or(|enabled| enabled == user.enabled)
        }),
        AccessAction::SetRule { user: name, rule } => user(name).is_none_or(|user| user.rules.contains(rule)),
        AccessAction::DeleteRules { user: name, resource, effect } => user(name).is_none_or(|user| {
            let is_it = |rule: &Rule| rule.resource == *resource && effect.is_none_or(|it| it == rule.effect);
            !user.rules.iter().any(is_it)
        }),
    }
}
