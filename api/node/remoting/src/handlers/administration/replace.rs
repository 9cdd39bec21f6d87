//! The order in which a request changes several rules.
//!
//! Each step is a command of its own, and the request can end after any of them. So no step may allow what both the old and the
//! new rules forbid, and none should forbid what both allow. As in `ledgermq apply`, rules grow in descending precedence, and then
//! shrink in ascending precedence.

use std::cmp::Reverse;
use std::collections::HashSet;

use machine::access::{Action, Resource};
use proto::admin::AccessRule;

/// A change of one rule.
#[derive(Debug)]
pub(super) enum Step {
    Set(AccessRule),
    Remove(AccessRule),
}

/// The steps from the `held` rules to the `asked` ones. A resource in `replaced` keeps none of its old rules.
pub(super) fn steps(held: &[AccessRule], asked: &[AccessRule], replaced: &HashSet<String>) -> Vec<Step> {
    // Only the last rule for a resource and effect counts.
    let mut keys = HashSet::new();
    let mut last: Vec<&AccessRule> =
        asked.iter().rev().filter(|rule| keys.insert((rule.resource.clone(), rule.deny))).collect();
    last.reverse();

    let (mut growing, mut exchanged, mut shrinking) = (Vec::new(), Vec::new(), Vec::new());
    for old in held {
        if replaced.contains(&old.resource) && !keys.contains(&(old.resource.clone(), old.deny)) {
            shrinking.push(Step::Remove(old.clone()));
        }
    }
    let is_only_change = last.len() == 1 && shrinking.is_empty();
    for new in last {
        let set = Step::Set(new.clone());
        let old = held.iter().find(|old| old.deny == new.deny && old.resource == new.resource);
        match old.filter(|old| !covers(new, old)) {
            None => growing.push(set),
            Some(old) if covers(old, new) => shrinking.push(set),
            Some(old) if !is_only_change && new.deny => {
                growing.push(Step::Set(joined(new, old)));
                shrinking.push(set);
            }
            // One change needs no order. An allowing rule is never joined: a stalled node could write that step late, and so
            // restore a right that a repeat of the request has revoked.
            Some(_) => exchanged.push(set),
        }
    }
    growing.sort_by_cached_key(|step| Reverse(precedence(step)));
    shrinking.sort_by_cached_key(precedence);
    growing.into_iter().chain(exchanged).chain(shrinking).collect()
}

/// Of the rules that match a request, the one with the highest precedence decides.
fn precedence(step: &Step) -> impl Ord + use<> {
    let (Step::Set(rule) | Step::Remove(rule)) = step;
    (rule.resource.parse::<Resource>().ok().map(|resource| resource.rank()), rule.deny)
}

/// Whether a rule names all actions and addresses of another.
fn covers(new: &AccessRule, old: &AccessRule) -> bool {
    let has = |action: &str| new.actions.iter().any(|it| Action::of_name(it) == Action::of_name(action));
    let has_sources = !old.sources.is_empty() && further_sources(new, old).next().is_none();
    old.actions.iter().all(|action| has(action)) && (new.sources.is_empty() || has_sources)
}

/// The addresses that only the old rule names. Both lists can be long.
fn further_sources<'r>(new: &'r AccessRule, old: &'r AccessRule) -> impl Iterator<Item = &'r String> {
    let known: HashSet<&String> = new.sources.iter().collect();
    old.sources.iter().filter(move |it| !known.contains(it))
}

/// A rule with the actions and addresses of both.
fn joined(new: &AccessRule, old: &AccessRule) -> AccessRule {
    let mut rule = new.clone();
    rule.actions.extend_from_slice(&old.actions);
    if new.sources.is_empty() || old.sources.is_empty() {
        rule.sources.clear();
    } else {
        rule.sources.extend(further_sources(new, old).cloned());
    }
    rule
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(resource: &str, deny: bool, action: &str) -> AccessRule {
        let actions = vec![action.to_owned()];
        AccessRule { resource: resource.to_owned(), actions, sources: Vec::new(), deny }
    }

    fn told(step: &Step) -> String {
        let (verb, rule) = match step {
            Step::Set(rule) => ("set", rule),
            Step::Remove(rule) => ("remove", rule),
        };
        let effect = if rule.deny { "deny" } else { "allow" };
        format!("{verb} {effect} {} {}", rule.resource, rule.actions.join(","))
    }

    #[test]
    fn neither_an_only_change_nor_an_allowing_rule_is_joined() {
        let held = [rule("a", true, "subscribe"), rule("b", false, "subscribe")];
        let asked = [rule("a", true, "Pub"), rule("b", false, "Pub")];
        let found = |asked| steps(&held, asked, &HashSet::new()).iter().map(told).collect::<Vec<_>>();
        assert_eq!(found(&asked[..1]), ["set deny a Pub"]);
        assert_eq!(found(&asked[..]), ["set deny a Pub,subscribe", "set allow b Pub", "set deny a Pub"]);
    }

    #[test]
    fn within_one_rank_denials_begin_first_and_end_last() {
        let held = [
            rule("a", true, "publish"),
            rule("b", false, "publish"),
            rule("c", true, "publish"),
            rule("d", true, "publish"),
            rule("other", true, "publish"),
        ];
        let asked = [
            rule("a", false, "Sub"),
            rule("a", false, "Pub"),
            rule("b", true, "Sub"),
            rule("c", true, "Sub"),
            rule("d", true, "Pub"),
        ];
        let replaced: HashSet<String> = asked.iter().map(|rule| rule.resource.clone()).collect();
        let found: Vec<String> = steps(&held, &asked, &replaced).iter().map(told).collect();
        let expected = [
            "set deny b Sub",
            "set deny c Sub,publish",
            "set deny d Pub",
            "set allow a Pub",
            "remove allow b publish",
            "remove deny a publish",
            "set deny c Sub",
        ];
        assert_eq!(found, expected);
    }
}
