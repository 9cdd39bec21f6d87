//! The order of the steps. A run can end after any call, so a user must keep the rights that both its old and its new definition
//! grant, must never have a right that neither grants, and its old secret gets no new right. If a rule changes both its
//! actions and its sources, the order errs towards denying: see [`joined`]. So it does around a deletion: see [`guards_pruned`].
//!
//! The matching rule with the highest precedence decides a request. Rules grow in descending precedence, and then shrink in ascending
//! precedence. So the deciding rule is always that of the old definition or that of the new one.

use std::cmp::Reverse;

use machine::access::{Effect, Kind, Pattern, Rank, Resource, Rule};
use proto::admin::TopicType;

use super::model::User;
use super::plan::Inputs;
use super::step::{Step, Work};
use crate::group::From as Start;

/// The phases of a run, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// A node without a key for secrets refuses users. It cannot be asked, so that refusal comes before any change.
    NewUsers,
    SecretsOfAdministrators,
    /// They come before other users lose the role, so that there is an administrator at all times.
    Promotions,
    DisabledUsers,
    OtherSecrets,
    WiderRules(Reverse<(Rank, Effect)>),
    /// Allowances whose two versions do not fit into one rule. All other rules have both of their versions now.
    ReplacedAllowances,
    Groups,
    /// The sort is stable, so subscriptions stay behind the topics.
    Topics,
    /// Subscriptions that skip messages. The subscriptions from the first message exist by now, and keep those messages.
    LaterStarts,
    /// See [`awaits_subscriber`].
    TopicsAfterSubscribers,
    /// Narrower and deleted rules. Nothing is deleted unless all steps up to here have succeeded.
    NarrowerRules((Rank, Effect)),
    /// Users that are demoted, enabled or deleted. The new secret of a demoted user follows, so that it never has the role.
    LastOfUsers,
    /// Consumers act at once, so the topics, the other subscriptions and the rights must be final.
    ResumedGroups,
    DeletedGroups,
    DeletedTopics,
    /// See [`guards_pruned`].
    DenialsOfDeleted,
    /// The calls after this one would be signed with the old secret.
    OwnSecret,
}

/// Sorts the steps. If a rule both gains and loses something, an earlier step of its user widens it in advance.
pub fn arrange(steps: &mut [Step], inputs: &Inputs<'_>) {
    let pruned: Vec<Resource> = steps.iter().filter_map(pruned_by).collect();
    steps.sort_by_cached_key(|step| phase(step, inputs, &pruned));
    let mut widened: Vec<(String, Rule)> =
        steps.iter().filter_map(|step| Some((step.name.clone(), interim(step, steps, inputs)?))).collect();
    widened.sort_by_key(|(_, rule)| wider(rule));
    for (name, rule) in widened {
        let next = steps.iter_mut().find(|step| {
            step.name == name && step.work.rule().is_some() && phase(step, inputs, &pruned) >= wider(&rule)
        });
        next.expect("a later step narrows the rule").interim.push(Work::UpdateRule(rule));
    }
}

fn wider(rule: &Rule) -> Phase {
    Phase::WiderRules(Reverse((rule.resource.rank(), rule.effect)))
}

fn narrower(rule: &Rule) -> Phase {
    Phase::NarrowerRules((rule.resource.rank(), rule.effect))
}

fn phase(step: &Step, inputs: &Inputs<'_>, pruned: &[Resource]) -> Phase {
    let name = step.name.as_str();
    let administers = inputs.cluster.has.users.get(name).is_some_and(User::is_acting_admin);
    let will_administer = inputs.wanted.users.get(name).is_some_and(User::is_acting_admin);
    match &step.work {
        Work::CreateUser { .. } => Phase::NewUsers,
        Work::CreateRule(rule) => wider(rule),
        Work::UpdateRule(new) => match old_rule(name, new, inputs).and_then(|old| joined(old, new)) {
            Some(both) if both == *new => wider(new),
            Some(_) => narrower(new),
            None => Phase::ReplacedAllowances,
        },
        Work::DeleteRule(rule) if guards_pruned(rule, pruned) => Phase::DenialsOfDeleted,
        Work::DeleteRule(rule) => narrower(rule),
        Work::SetSecret(_) if inputs.caller == Some(name) => Phase::OwnSecret,
        Work::SetSecret(_) if will_administer => Phase::SecretsOfAdministrators,
        Work::SetSecret(_) if administers => Phase::LastOfUsers,
        Work::SetSecret(_) => Phase::OtherSecrets,
        Work::UpdateUser(_) if will_administer => Phase::Promotions,
        Work::UpdateUser(user) if !user.is_enabled() => Phase::DisabledUsers,
        Work::UpdateGroup { before, after } if before.paused == Some(true) && after.paused == Some(false) => {
            Phase::ResumedGroups
        }
        Work::CreateGroup(_) | Work::UpdateGroup { .. } => Phase::Groups,
        Work::UpdateTopic { .. } if awaits_subscriber(step, inputs) => Phase::TopicsAfterSubscribers,
        Work::Subscribe(_) if starts_later(name, inputs) => Phase::LaterStarts,
        Work::CreateTopic(_) | Work::UpdateTopic { .. } | Work::Subscribe(_) => Phase::Topics,
        Work::UpdateUser(_) | Work::DeleteUser => Phase::LastOfUsers,
        Work::DeleteGroup => Phase::DeletedGroups,
        Work::DeleteTopic => Phase::DeletedTopics,
    }
}

/// Whether a rule is a denial that covers a topic or a consumer group that the run prunes. The denial must outlast the messages. A
/// denial that stays longer grants nothing, but it also denies the exceptions to it that the run has already removed.
fn guards_pruned(rule: &Rule, pruned: &[Resource]) -> bool {
    rule.effect == Effect::Deny && pruned.iter().any(|subject| rule.resource.may_overlap(subject))
}

/// The topic or the consumer group that a step deletes.
fn pruned_by(step: &Step) -> Option<Resource> {
    let kind = match step.work {
        Work::DeleteTopic => Kind::Topic,
        Work::DeleteGroup => Kind::Group,
        _ => return None,
    };
    Some(Resource::Named(kind, Pattern::Literal(step.name.clone())))
}

fn starts_later(group: &str, inputs: &Inputs<'_>) -> bool {
    inputs.wanted.groups.get(group).is_some_and(|it| it.from != Start::First)
}

/// Whether an update lets a topic delete acknowledged messages sooner, although one of its subscribers is still missing.
/// Until that subscription exists, a message counts as acknowledged without it.
fn awaits_subscriber(step: &Step, inputs: &Inputs<'_>) -> bool {
    let Work::UpdateTopic { before, after } = &step.work else { return false };
    let mut missing = inputs.wanted.subscriptions.difference(&inputs.cluster.has.subscriptions);
    after.settings.keeps_unacknowledged()
        && !step.losses.is_empty()
        && before.kind != TopicType::Lite
        && missing.any(|(_, topic)| *topic == step.name)
}

/// The wider rule that must exist before a step narrows it. `None` if the step does only one of the two, or if no other changed rule of
/// its user can decide the same request: then one call does everything.
fn interim(step: &Step, all: &[Step], inputs: &Inputs<'_>) -> Option<Rule> {
    let Work::UpdateRule(new) = &step.work else { return None };
    let old = old_rule(&step.name, new, inputs)?;
    let both = joined(old, new).filter(|both| both != old && both != new)?;
    let rules = all.iter().filter(|other| other.name == step.name).filter_map(|other| other.work.rule());
    let changed = rules.filter(|rule| rule.resource.may_overlap(&new.resource));
    (changed.count() > 1).then_some(both)
}

fn old_rule<'a>(user: &str, new: &Rule, inputs: &Inputs<'a>) -> Option<&'a Rule> {
    inputs.cluster.has.users.get(user)?.rules.get(&(new.resource.clone(), new.effect))
}

/// A rule that matches all that either version does. It can match more, if the actions and the sources both change: the old actions
/// from the new sources. That is safe only for a denial, so an allowance is `None` then.
fn joined(old: &Rule, new: &Rule) -> Option<Rule> {
    let mut rule = new.clone();
    rule.actions = &old.actions | &new.actions;
    // A rule without sources applies to all addresses.
    match old.sources.is_empty() || new.sources.is_empty() {
        true => rule.sources.clear(),
        false => rule.sources = &old.sources | &new.sources,
    }
    let is_exact = old.actions == new.actions || old.sources == new.sources || rule == *old || rule == *new;
    (is_exact || rule.effect == Effect::Deny).then_some(rule)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::definitions::cluster::Cluster;
    use crate::definitions::files::Joined;
    use crate::definitions::plan::{Plan, Prunable};
    use crate::definitions::secrets::Secrets;

    fn titles(old: &str, new: &str) -> Vec<String> {
        steps(old, new).iter().map(Step::title).collect()
    }

    /// The steps from one file to another, with `--prune`.
    fn steps(old: &str, new: &str) -> Vec<Step> {
        let [has, wanted] = [old, new].map(|content| {
            let mut joined = Joined::default();
            joined.add("test", Path::new(""), content);
            joined.finish().unwrap()
        });
        let (wanted, cluster, secrets) = (&wanted, &Cluster { has, ..Cluster::default() }, &Secrets::new());
        let prune = &[Prunable::Topics, Prunable::Groups, Prunable::Rules];
        let inputs = Inputs { wanted, cluster, secrets, prune, caller: None, default_retention_ms: None };
        Plan::new(&inputs).steps
    }

    #[test]
    fn a_denial_is_widened_only_beside_a_change_for_the_same_topic() {
        let denial = |action: &str, source: &str| {
            format!(
                "{{ resource = 'topic:pay', actions = ['{action}'], sources = ['{source}'], deny = true }}"
            )
        };
        let old = format!("[users.u]\nrules = [{}]", denial("publish", "10.0.0.1"));
        for (other, is_widened) in [("group:x", false), ("topic:other", false), ("topic:p*", true)] {
            let rules =
                format!("{}, {{ resource = '{other}', actions = ['get'] }}", denial("subscribe", "10.0.0.2"));
            let steps = steps(&old, &format!("[users.u]\nrules = [{rules}]"));
            assert_eq!(steps.iter().any(|step| !step.interim.is_empty()), is_widened, "{other}");
        }
    }

    #[test]
    fn a_consumer_group_is_resumed_after_topics_and_subscriptions() {
        let old = "topics.t.ttl = '1h'\ngroups.a.paused = true\ngroups.b = {}";
        let new = "topics.t = {}\ngroups.a.paused = false\ngroups.b.subscriptions = ['t']";
        assert_eq!(titles(old, new), ["topic t", "subscription of consumer group b", "consumer group a"]);
    }

    #[test]
    fn a_denial_outlasts_its_pruned_subject() {
        for (kind, title) in [("topic", "topic x"), ("group", "consumer group x")] {
            let old = format!(
                "[{kind}s.x]\n[users.u]\nrules = [{{ resource = '{kind}:x', actions = ['get'], deny = true }}]"
            );
            let denial = format!("rule of user u that denies {kind}:x");
            assert_eq!(titles(&old, "[users.u]"), [title, denial.as_str()]);
        }
    }

    #[test]
    fn a_denial_outlasts_every_pruned_subject_that_it_covers() {
        for (kind, resource, outlasts) in [
            ("topic", "topic:shop*", true),
            ("topic", "topic:*", true),
            ("topic", "namespace:shop", true),
            ("topic", "*", true),
            ("group", "namespace:s*", true),
            ("topic", "topic:other*", false),
            ("topic", "namespace:other", false),
            ("topic", "group:*", false),
        ] {
            let old = format!(
                "[{kind}s.'shop%x']\n[users.u]\nrules = [{{ resource = '{resource}', actions = ['get'], deny = true }}]"
            );
            let found = steps(&old, "[users.u]");
            assert_eq!(found.len(), 2);
            assert_eq!(matches!(found[1].work, Work::DeleteRule(_)), outlasts, "{kind} {resource}");
        }
    }

    #[test]
    fn the_earliest_start_is_subscribed_first() {
        let old = "[topics.t]\n[groups.a]\nfrom = 'last'\n[groups.z]\nfrom = '2020-01-01T00:00:00Z'";
        let new = old.replace("from", "subscriptions = ['t']\nfrom");
        assert_eq!(
            titles(old, &new),
            ["subscription of consumer group z", "subscription of consumer group a"]
        );
    }
}
