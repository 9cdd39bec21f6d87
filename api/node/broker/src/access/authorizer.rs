//! The authorizer: identifies the caller of each request and checks its permissions.
//!
//! Users and rules come from the current catalog, so a change applies from the next request on. The authorizer itself keeps
//! only decrypted secrets, and each connection keeps the headers that it verified last. Both are valid while the catalog has
//! the same encrypted secret.
//!
//! Refused requests and changes of users and rules are written to the audit log: the log target `audit`.

use std::borrow::Cow;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use credentials::certificate;
use credentials::secrets_key::{SecretsKey, SecretsKeyError};
use credentials::signature::{self, Signature};
use errors::ErrorText;
use machine::access::{Action, Asked, Decision, Target, User, Users};
use machine::catalog::Catalog;
use ring::hmac;

use super::permission::RequiredPermission;
use super::session::Logouts;
use crate::caller::Credentials;
use crate::connections::proof::Signed;
use crate::{Caller, Fault};

/// Whether access is controlled, and with which key.
#[derive(Clone, Debug, Default)]
pub enum AccessControl {
    /// No access control, and no users.
    #[default]
    Off,
    /// No access control yet, but users and rules can be created. This prepares a cluster for [`AccessControl::On`].
    Prepared(Arc<SecretsKey>),
    /// Every request needs a known user with the required permissions.
    On(Arc<SecretsKey>),
}

/// Checks the requests to this node.
pub struct Authorizer {
    key: Option<Arc<SecretsKey>>,
    closed: Option<Closed>,
}

/// The state for [`AccessControl::On`].
struct Closed {
    key: Arc<SecretsKey>,
    /// By user: the encrypted secret, and the signing key made from the decrypted one.
    opened: RwLock<HashMap<String, (Vec<u8>, hmac::Key)>>,
    /// The users of the last [`Authorizer::check_key`], and whether the key fits them. A wrong key costs a decryption for each user.
    checked: Mutex<Option<(Users, bool)>>,
    logouts: Logouts,
}

impl Authorizer {
    /// Creates the authorizer. It decrypts the secrets of the catalog's users with the key in `control`.
    pub fn new(control: AccessControl) -> Authorizer {
        match control {
            AccessControl::Off => Authorizer { key: None, closed: None },
            AccessControl::Prepared(key) => Authorizer { key: Some(key), closed: None },
            AccessControl::On(key) => {
                let closed = Closed {
                    key: key.clone(),
                    opened: RwLock::default(),
                    checked: Mutex::default(),
                    logouts: Logouts::default(),
                };
                Authorizer { key: Some(key), closed: Some(closed) }
            }
        }
    }

    /// The key that encrypts secrets; `None` with [`AccessControl::Off`].
    pub fn key(&self) -> Option<&SecretsKey> {
        self.key.as_deref()
    }

    /// Whether access is controlled.
    pub fn is_closed(&self) -> bool {
        self.closed.is_some()
    }

    /// Checks that a signed request can pass at all. A node that fails this check is not ready, so a rolling update stops at it.
    /// Without access control every key passes: that is how the users get new secrets after the key was lost.
    ///
    /// # Errors
    /// [`SecretsKeyError::Opened`] if there are users, and the key decrypts none of their secrets.
    pub fn check_key(&self, catalog: &Catalog) -> Result<(), SecretsKeyError> {
        let Some(closed) = &self.closed else { return Ok(()) };
        let users = &catalog.users;
        let mut checked = closed.checked.lock().unwrap_or_else(PoisonError::into_inner);
        let known = checked.as_ref().filter(|(last, _)| Arc::ptr_eq(last, users)).map(|(_, fits)| *fits);
        let opens = |user: &User| closed.key.open(&user.name, &user.secret).is_ok();
        let fits = known.unwrap_or_else(|| users.is_empty() || users.values().any(opens));
        *checked = Some((users.clone(), fits));
        if fits { Ok(()) } else { Err(SecretsKeyError::Opened) }
    }

    /// Returns the calling user if it has all permissions that the request needs on this cluster. Without access control every
    /// request passes, and no user is returned.
    ///
    /// # Errors
    /// [`Fault::Unauthorized`] if the caller is not a known user, [`Fault::Forbidden`] if the user lacks a permission.
    pub fn admit<'c>(
        &self,
        catalog: &'c Catalog,
        cluster: &str,
        caller: &Caller,
        demands: &[RequiredPermission<'_>],
    ) -> Result<Option<Cow<'c, User>>, Fault> {
        let Some(user) = self.identify(catalog, caller)? else { return Ok(None) };
        let source = source(caller);

        let unmet = demands.iter().find_map(|demand| meets(&user, demand, cluster, source).err());
        // A disabled user may not even do what needs no permission.
        let disabled = || (!user.enabled).then(|| errors::text!("user {} is disabled", user.name));
        let Some(reason) = unmet.or_else(disabled) else { return Ok(Some(user)) };
        log_refusal(caller, |suppressed| {
            tracing::warn!(target: "audit", user = user.name, %source, reason = &*reason, suppressed, "refused");
        });
        Err(Fault::Forbidden(reason))
    }

    /// Returns the calling user, which may be disabled. `None` without access control.
    ///
    /// # Errors
    /// [`Fault::Unauthorized`] if the caller is not a known user.
    pub fn identify<'c>(
        &self,
        catalog: &'c Catalog,
        caller: &Caller,
    ) -> Result<Option<Cow<'c, User>>, Fault> {
        let Some(closed) = &self.closed else { return Ok(None) };
        closed.who(catalog, caller).map(Some).inspect_err(|fault| {
            let source = source(caller);
            log_refusal(caller, |suppressed| {
                tracing::warn!(target: "audit", %source, reason = %fault, suppressed, "refused: unknown caller");
            });
        })
    }

    /// Whether the caller is an enabled user. Unlike [`Authorizer::identify`] it logs no refusal.
    pub fn knows(&self, catalog: &Catalog, caller: &Caller) -> bool {
        self.closed.as_ref().is_some_and(|closed| closed.who(catalog, caller).is_ok_and(|user| user.enabled))
    }

    /// The logouts that only this node knows. `None` without access control.
    pub(super) fn logouts(&self) -> Option<&Logouts> {
        self.closed.as_ref().map(|closed| &closed.logouts)
    }

    /// The user whose secret signed `content` with HMAC-SHA1: so the older protocol signs a request. `None` without access
    /// control.
    ///
    /// # Errors
    /// [`Fault::Unauthorized`].
    pub fn signer<'c>(
        &self,
        catalog: &'c Catalog,
        access_key: &str,
        content: &[u8],
        signature: &[u8],
    ) -> Result<Option<&'c User>, Fault> {
        let Some(closed) = &self.closed else { return Ok(None) };
        let is_by = |key: &hmac::Key| hmac::verify(key, content, signature).is_ok();
        let Some(user) = catalog.users.get(access_key) else {
            // The response must take as long as for an existing user.
            std::hint::black_box(is_by(&signature::key(&[0; 32])));
            return Err(unknown_signer());
        };
        match closed.verify(user, is_by) {
            true => Ok(Some(user)),
            false => Err(unknown_signer()),
        }
    }

    /// The user name of a caller that [`Authorizer::admit`] accepted.
    pub fn name_of<'c>(&self, caller: &'c Caller) -> Option<&'c str> {
        let header = match &caller.credentials {
            Credentials::Missing => return None,
            Credentials::Verified(signer) => return signer.as_ref().ok().map(|signer| signer.name.as_str()),
            Credentials::Session(session) => return Some(session.owner.name()),
            Credentials::Claimed { authorization, .. } => authorization,
        };
        let signed = || Signature::parse(header).ok().map(|signature| signature.access_key);
        certificate::claimed(header).or_else(signed)
    }

    /// Whether the caller may perform `action` on `target`. Lists use it to show only permitted entries.
    pub fn may(&self, catalog: &Catalog, caller: &Caller, action: Action, target: Target<'_>) -> bool {
        let Some(closed) = &self.closed else { return true };
        let asked = Asked { action, target, source: source(caller) };
        closed.who(catalog, caller).is_ok_and(|user| user.may(asked).is_allowed())
    }

    /// Whether the caller may perform `action` on every topic whose name begins with `prefix`.
    pub fn may_on_all_topics(
        &self,
        catalog: &Catalog,
        caller: &Caller,
        action: Action,
        prefix: &str,
    ) -> bool {
        let Some(closed) = &self.closed else { return true };
        closed.who(catalog, caller).is_ok_and(|user| user.may_on_all_topics(action, prefix, source(caller)))
    }
}

/// Whether `sealed` is the user's secret. Each encryption of the same secret has other bytes.
pub fn has_secret(user: &User, sealed: &[u8], key: &SecretsKey) -> bool {
    let open = |sealed: &[u8]| key.open(&user.name, sealed).ok();
    user.secret == sealed || open(sealed).is_some_and(|secret| open(&user.secret) == Some(secret))
}

/// Logs a refusal. A caller with many refusals gets only some lines; each line then has the number of suppressed ones.
fn log_refusal(caller: &Caller, tell: impl FnOnce(Option<u64>)) {
    match caller.peer().map(|peer| peer.holder.may_log()) {
        Some(None) => {}
        Some(Some(suppressed)) => tell((suppressed > 0).then_some(suppressed)),
        None => tell(None),
    }
}

/// The same text for an unknown user and a wrong secret: callers must not find out which users exist.
fn unknown_signer() -> Fault {
    Fault::Unauthorized("unknown access key, or the signature does not match its secret".into())
}

pub(super) fn source(caller: &Caller) -> IpAddr {
    caller.source().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
}

/// Checks one permission of a user. The error is the reason for a refusal.
fn meets(
    user: &User,
    demand: &RequiredPermission<'_>,
    cluster: &str,
    source: IpAddr,
) -> Result<(), ErrorText> {
    let name = &user.name;
    let Some((actions, target)) = demand.parts(cluster) else {
        return match user.is_acting_admin() {
            true => Ok(()),
            false => Err(errors::not_administrator(name)),
        };
    };
    let decided = |action: &Action| user.may(Asked { action: *action, target, source });
    let mut decisions = actions.iter().map(|action| (action, decided(action)));
    let Some((action, first)) = decisions.next() else { return Ok(()) };
    if first.is_allowed() || decisions.any(|(_, decision)| decision.is_allowed()) {
        return Ok(());
    }
    // Producers and consumers make the same request for a route, so the refusal must fit both.
    let is_for_both = *action == Action::Publish && actions.contains(&Action::Subscribe);
    let action = if is_for_both { "subscribe or publish" } else { action.name() };
    let is_for_other_sources =
        |it: &Action| matches!(decided(it), Decision::NoRule) && user.has_allowing_rule(*it, target);
    match first {
        Decision::Admin => Ok(()),
        Decision::Disabled => {
            Err(errors::text!("user {name} may not {action} {target}: the user is disabled"))
        }
        Decision::NoRule if actions.iter().any(is_for_other_sources) => {
            let hint = format!("The sources of its rule exclude the client's address, {source}");
            Err(errors::not_allowed(name, action, target).followed_by(&hint))
        }
        Decision::NoRule => Err(errors::not_allowed(name, action, target)),
        Decision::ByRule(rule) => Err(errors::not_allowed_by(name, action, target, &rule.resource)),
    }
}

impl Closed {
    fn who<'c>(&self, catalog: &'c Catalog, caller: &Caller) -> Result<Cow<'c, User>, Fault> {
        let refused = |why: &str| Fault::Unauthorized(why.into());
        let (header, date_time) = match &caller.credentials {
            Credentials::Missing => return Err(refused("the request is not signed")),
            Credentials::Verified(Ok(signer)) => {
                let user = catalog.users.get(&signer.name);
                let user = user.filter(|user| has_secret(user, &signer.sealed, &self.key));
                return user.map(Cow::Borrowed).ok_or_else(unknown_signer);
            }
            Credentials::Session(session) => {
                return session.user(catalog, &self.logouts, |user, is_by| self.verify(user, is_by));
            }
            Credentials::Verified(Err(fault)) => return Err(fault.clone()),
            Credentials::Claimed { authorization, date_time } => (authorization, date_time.as_ref()),
        };
        let proof = caller.peer().map(|peer| &*peer.proof);
        let headers =
            date_time.map(|date| Signed { authorization: header.as_bytes(), date_time: date.as_bytes() });
        let known = proof.zip(headers).and_then(|(proof, headers)| proof.user_of(&catalog.users, headers));
        if let Some(user) = known {
            return Ok(Cow::Borrowed(user));
        }

        if let Some(name) = certificate::claimed(header) {
            let shown = caller.peer().and_then(|peer| peer.certificate.as_deref());
            let is_shown = shown.is_some_and(|certificate| certificate::is_of(certificate, name));
            let user = catalog.users.get(name).filter(|_| is_shown).map(Cow::Borrowed);
            return user.ok_or_else(|| refused("the connection has no client certificate for this user"));
        }
        let signature = Signature::parse(header).map_err(|malformed| refused(&malformed.to_string()))?;
        let date_time = date_time.ok_or_else(|| refused("the header x-mq-date-time is missing"))?;
        let Some(user) = catalog.users.get(signature.access_key) else {
            // Verify anyway: the response must take as long as for an existing user.
            let nobody = signature::key(&[0; 32]);
            std::hint::black_box(signature.is_by(&nobody, date_time.as_bytes()));
            return Err(unknown_signer());
        };
        if !self.verify(user, |key| signature.is_by(key, date_time.as_bytes())) {
            return Err(unknown_signer());
        }
        if let (Some(proof), Some(headers)) = (proof, headers) {
            proof.keep(headers, user);
        }
        Ok(Cow::Borrowed(user))
    }

    /// Whether the secret of a user made a signature. `is_by` compares the signature with a key.
    fn verify(&self, user: &User, is_by: impl Fn(&hmac::Key) -> bool) -> bool {
        let opened = self.opened.read().unwrap_or_else(PoisonError::into_inner);
        if let Some((sealed, key)) = opened.get(&user.name)
            && *sealed == user.secret
        {
            return is_by(key);
        }
        drop(opened);
        let secret = match self.key.open(&user.name, &user.secret) {
            Ok(secret) => secret,
            Err(error) => {
                tracing::error!(user = user.name, %error, "cannot decrypt the secret of a user: refusing its requests");
                return false;
            }
        };
        let key = signature::key(&secret);
        let is_theirs = is_by(&key);
        let mut opened = self.opened.write().unwrap_or_else(PoisonError::into_inner);
        opened.insert(user.name.clone(), (user.secret.clone(), key));
        is_theirs
    }
}

#[cfg(test)]
mod tests {
    use credentials::signature::sign;
    use machine::access::{Effect, Role, Rule};

    use super::*;
    use crate::caller::Signer;

    const DATE: &str = "2026-11-29T12:00:00Z";

    fn catalog(key: &SecretsKey) -> Catalog {
        let allow = Rule {
            resource: "topic:orders".parse().unwrap(),
            actions: [Action::Publish].into(),
            sources: Default::default(),
            effect: Effect::Allow,
        };
        let user = |name: &str, rules| User {
            name: name.into(),
            secret: key.seal(name, b"secret").unwrap(),
            role: Role::Normal,
            enabled: true,
            created_ms: 0,
            revision: 0,
            rules,
        };
        let users = [user("shop", vec![allow]), user("other", vec![])];
        Catalog { users: Arc::new(users.map(|user| (user.name.clone(), user)).into()), ..Catalog::default() }
    }

    fn caller(authorization: Option<&str>, date_time: &str) -> Caller {
        let claimed = |text: &str| Credentials::Claimed {
            authorization: text.into(),
            date_time: Some(date_time.into()),
        };
        Caller { credentials: authorization.map(claimed).unwrap_or_default(), ..Caller::default() }
    }

    #[test]
    fn a_denial_of_another_action_is_not_blamed_on_the_sources() {
        let mut user = catalog(&SecretsKey::of_bytes(&[7; 32])).users["shop"].clone();
        let allow = Rule { actions: [Action::Subscribe].into(), ..user.rules[0].clone() };
        user.rules = vec![allow.clone(), Rule { effect: Effect::Deny, ..allow }];
        let demand = RequiredPermission::Topic("orders".into(), &[Action::Publish, Action::Subscribe]);
        let refusal = meets(&user, &demand, "test", Ipv4Addr::LOCALHOST.into()).unwrap_err().to_string();
        assert!(refusal.contains("may not") && !refusal.contains("sources"), "{refusal}");
    }

    #[test]
    fn a_verified_signature_counts_only_while_its_secret_does() {
        let key = Arc::new(SecretsKey::of_bytes(&[7; 32]));
        let mut catalog = catalog(&key);
        let authorizer = Authorizer::new(AccessControl::On(key.clone()));
        let signer = Signer { name: "shop".into(), sealed: catalog.users["shop"].secret.clone() };
        let caller = Caller { credentials: Credentials::Verified(Ok(signer)), ..Caller::default() };
        assert!(authorizer.knows(&catalog, &caller));
        for (secret, counts) in [("secret", true), ("new", false)] {
            let sealed = key.seal("shop", secret.as_bytes()).unwrap();
            Arc::make_mut(&mut catalog.users).get_mut("shop").unwrap().secret = sealed;
            assert_eq!(authorizer.admit(&catalog, "test", &caller, &[]).is_ok(), counts, "{secret}");
        }
    }

    #[test]
    fn who_is_known_may_do_what_rules_allow_and_nobody_else_anything() {
        let key = SecretsKey::of_bytes(&[7; 32]);
        let mut catalog = catalog(&key);
        let authorizer = Authorizer::new(AccessControl::On(Arc::new(key)));
        let publish =
            |authorizer: &Authorizer, catalog: &Catalog, caller: &Caller, topic: &str| -> Result<(), Fault> {
                authorizer
                    .admit(
                        catalog,
                        "test",
                        caller,
                        &[crate::access::permission::topic(topic, &[Action::Publish])],
                    )
                    .map(drop)
            };
        let signed =
            |user: &str, secret: &[u8], at: &str| caller(Some(&sign(user, secret, DATE.as_bytes())), at);
        let shop = signed("shop", b"secret", DATE);
        assert_eq!(publish(&authorizer, &catalog, &shop, "orders"), Ok(()));
        assert_eq!(publish(&authorizer, &catalog, &shop, "orders"), Ok(()), "with the cached key");
        for (caller, topic) in [(&shop, "other"), (&signed("other", b"secret", DATE), "orders")] {
            assert!(matches!(publish(&authorizer, &catalog, caller, topic), Err(Fault::Forbidden(_))));
        }
        for nobody in [
            caller(None, DATE),
            caller(Some("Bearer x"), DATE),
            signed("nobody", b"secret", DATE),
            signed("shop", b"wrong", DATE),
            signed("", b"", DATE),
            signed("shop", b"secret", "2026-11-29T12:00:01Z"),
        ] {
            let refused = publish(&authorizer, &catalog, &nobody, "orders");
            assert!(matches!(refused, Err(Fault::Unauthorized(_))), "{refused:?}");
            assert_eq!(publish(&Authorizer::new(AccessControl::Off), &catalog, &nobody, "orders"), Ok(()));
        }

        // A new secret applies from the next request on.
        let sealed = SecretsKey::of_bytes(&[7; 32]).seal("shop", b"new").unwrap();
        Arc::make_mut(&mut catalog.users).get_mut("shop").unwrap().secret = sealed;
        assert!(publish(&authorizer, &catalog, &shop, "orders").is_err());
        assert_eq!(publish(&authorizer, &catalog, &signed("shop", b"new", DATE), "orders"), Ok(()));
        Arc::make_mut(&mut catalog.users).get_mut("shop").unwrap().enabled = false;
        let disabled = publish(&authorizer, &catalog, &signed("shop", b"new", DATE), "orders");
        assert!(matches!(disabled, Err(Fault::Forbidden(_))), "{disabled:?}");
    }
}
