//! Users and rules in the machine of `meta`.

use machine::access::sessions::{EndedSessions, SessionEnd};
use machine::access::{Action, Effect, Role, Rule};
use machine::features::FeatureLevel;
use machine::limits::{LOGOUTS_MAX, LOGOUTS_PER_NAME_MAX, SESSION_END_KEPT_MS};
use machine::outcome::Outcome;
use machine::request::Rejection;
use machine::{AccessAction, MetaAction};

use crate::metadata::Meta;

fn create(name: &str, role: Role, first: bool) -> MetaAction {
    MetaAction::Access(AccessAction::CreateUser { name: name.into(), secret: vec![1, 2, 3], role, first })
}

fn update(name: &str, secret: &[u8], role: Option<Role>, enabled: Option<bool>) -> MetaAction {
    let secret = secret.to_vec();
    MetaAction::Access(AccessAction::UpdateUser { name: name.into(), secret, role, enabled })
}

fn delete(name: &str) -> MetaAction {
    MetaAction::Access(AccessAction::DeleteUser { name: name.into() })
}

fn rule(resource: &str, action: Action, effect: Effect) -> Rule {
    Rule {
        resource: resource.parse().expect("a resource"),
        actions: [action].into(),
        sources: Default::default(),
        effect,
    }
}

fn set(user: &str, rule: Rule) -> MetaAction {
    MetaAction::Access(AccessAction::SetRule { user: user.into(), rule })
}

fn take(user: &str, resource: &str, effect: Option<Effect>) -> MetaAction {
    let resource = resource.parse().expect("a resource");
    MetaAction::Access(AccessAction::DeleteRules { user: user.into(), resource, effect })
}

fn is_refused(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Rejected(Rejection::Invalid(_)))
}

#[test]
fn users_and_rules_survive_a_restart_and_repetitions_change_nothing() {
    let mut meta = Meta::with_groups(&[1]);
    assert_eq!(meta.act(create("admin", Role::Admin, true)), Outcome::Done);
    assert_eq!(meta.act(create("shop", Role::Normal, false)), Outcome::Done);
    let publish = rule("topic:orders", Action::Publish, Effect::Allow);
    for _ in 0..2 {
        assert_eq!(meta.act(set("shop", publish.clone())), Outcome::Done);
    }
    let users = meta.machine.catalog().users.clone();
    assert_eq!((users["shop"].rules.as_slice(), users["shop"].revision), (&[publish.clone()][..], 1));
    assert_eq!(users["shop"].created_ms, 7, "log time");
    // A rule with the same resource and effect is replaced. A rule with another effect is added.
    let subscribe = rule("topic:orders", Action::Subscribe, Effect::Allow);
    let denied = rule("topic:orders", Action::Delete, Effect::Deny);
    meta.act(set("shop", subscribe.clone()));
    meta.act(set("shop", denied.clone()));
    assert_eq!(meta.machine.catalog().users["shop"].rules, [subscribe.clone(), denied.clone()]);
    meta.reopened();
    meta.act(take("shop", "topic:orders", Some(Effect::Deny)));
    meta.act(take("shop", "topic:orders", Some(Effect::Deny)));
    assert_eq!(meta.machine.catalog().users["shop"].rules, [subscribe]);
    meta.act(take("shop", "topic:orders", None));
    assert_eq!(meta.machine.catalog().users["shop"].rules, []);
    meta.act(delete("shop"));
    meta.reopened();
    assert!(!meta.machine.catalog().users.contains_key("shop"));
}

#[test]
fn the_first_user_is_the_first_one_only() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(create("admin", Role::Admin, true));
    for late in [create("admin", Role::Admin, true), create("other", Role::Admin, true)] {
        let refused = meta.act(late);
        assert!(matches!(refused, Outcome::Rejected(Rejection::AlreadyExists { .. })), "{refused:?}");
    }
    assert_eq!(meta.machine.catalog().users.len(), 1);
}

#[test]
fn somebody_may_always_give_rights() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(create("admin", Role::Admin, true));
    meta.act(create("shop", Role::Normal, false));
    for last in [
        delete("admin"),
        update("admin", &[], Some(Role::Normal), None),
        update("admin", &[], None, Some(false)),
    ] {
        let refused = meta.act(last);
        assert!(is_refused(&refused), "{refused:?}");
    }
    // A disabled administrator does not count.
    meta.act(create("second", Role::Admin, false));
    meta.act(update("second", &[], None, Some(false)));
    assert!(is_refused(&meta.act(delete("admin"))));
    meta.act(update("second", &[], None, Some(true)));
    assert_eq!(meta.act(delete("admin")), Outcome::Done);
    assert!(is_refused(&meta.act(delete("second"))));
}

#[test]
fn what_makes_no_sense_is_refused_and_changes_nothing() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(create("shop", Role::Normal, false));
    let no_action = Rule { actions: Default::default(), ..rule("topic:a", Action::Get, Effect::Allow) };
    for odd in [
        update("nobody", &[], None, Some(true)),
        delete("nobody"),
        set("nobody", rule("*", Action::Get, Effect::Allow)),
        take("nobody", "*", None),
        set("shop", no_action),
        update("shop", &[0; 513], None, None),
        MetaAction::Access(AccessAction::CreateUser {
            name: "empty".into(),
            secret: Vec::new(),
            role: Role::Normal,
            first: false,
        }),
    ] {
        let refused = meta.act(odd);
        assert!(is_refused(&refused), "{refused:?}");
    }
    // Rejected changes leave no row.
    let users = meta.machine.catalog().users.clone();
    meta.reopened();
    assert_eq!(meta.machine.catalog().users, users);
    assert_eq!(users.len(), 1);
}

#[test]
fn ends_of_sessions_are_stored_from_their_level_on_and_survive_a_restart() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(create("shop", Role::Normal, false));
    meta.act(MetaAction::RaiseFeatureLevel(FeatureLevel(FeatureLevel::ENDED_SESSIONS.0 - 1)));
    meta.act(update("shop", &[4], None, Some(false)));
    assert_eq!(*meta.machine.catalog().ended_sessions, EndedSessions::default());

    meta.act(MetaAction::RaiseFeatureLevel(FeatureLevel::ENDED_SESSIONS));
    meta.act(update("shop", &[5], None, Some(true)));
    let version = meta.machine.catalog().version;
    meta.act(MetaAction::Access(AccessAction::EndSession { name: "oidc:eve".into(), begun_ms: 5 }));
    meta.reopened();
    let ended = meta.machine.catalog().ended_sessions.clone();
    assert_eq!(
        ended.of("shop").map(|ends| (ends.secret_version, ends.return_version)),
        Some((version, version))
    );
    assert!(ended.is_logged_out("oidc:eve", 5, 0));
    assert!(!ended.is_logged_out("oidc:eve", 4, 0) && !ended.is_logged_out("shop", 5, 0));
}

#[test]
fn no_number_of_logouts_brings_a_session_back() {
    let mut ended = EndedSessions::default();
    let log_out = |ended: &mut EndedSessions, name: &str, begun_ms| {
        ended.note(name, SessionEnd::Logout { begun_ms }, 0, 1)
    };
    log_out(&mut ended, "ada", 10);
    let last_ms = 10 + LOGOUTS_PER_NAME_MAX as u64;
    for begun_ms in 10..=last_ms {
        log_out(&mut ended, "eve", begun_ms);
    }
    assert!(ended.is_logged_out("eve", 10, 0) && ended.is_logged_out("ada", 10, 0));
    assert!(!ended.is_logged_out("ada", 9, 0) && !ended.is_logged_out("eve", last_ms + 1, 0));
    assert_eq!(
        ended.clone().note("tom", SessionEnd::Returned { version: 1 }, 11 + SESSION_END_KEPT_MS, 1),
        ["ada", "", "tom"]
    );

    for number in 0..LOGOUTS_MAX as u64 {
        log_out(&mut ended, &(number % 50).to_string(), number / 50);
    }
    assert_eq!(ended.of("ada"), None);
    assert!(ended.is_logged_out("ada", 10, 0) && ended.is_logged_out("eve", last_ms, 0));
    assert!(!ended.is_logged_out("ada", last_ms + 1, 0));
}

#[test]
fn a_clock_that_was_ahead_brings_no_session_back_and_stops_no_login() {
    let ahead_ms = |days: u64| days * 2 * SESSION_END_KEPT_MS;
    let mut ended = EndedSessions::default();
    ended.note("ada", SessionEnd::Logout { begun_ms: 10 }, 20, 2);
    ended.note("tom", SessionEnd::SecretEnded { version: 3 }, 30, 3);
    // It drops the other two entries.
    ended.note("eve", SessionEnd::Logout { begun_ms: 40 }, ahead_ms(1), 4);
    assert!(ended.of("ada").is_none() && ended.of("tom").is_none());
    assert!(
        ended.is_logged_out("ada", 10, 1)
            && ended.is_logged_out("tom", 25, 2)
            && ended.is_logged_out("eve", 40, 3)
    );
    assert!(!ended.is_logged_out("ada", 35, 3));

    ended.note("bob", SessionEnd::Logout { begun_ms: ahead_ms(2) }, ahead_ms(2), 5);
    assert!(ended.is_logged_out("eve", 40, 3));
    assert!(!ended.is_logged_out("eve", 50, 5), "a login after the clock is right again");
}
