//! The order of the steps. A run can end after any call, so a user must never have a right that neither its old nor its new
//! definition grants, and its old secret gets no new right.
//!
//! Denials grow first and shrink last. In between, new allowances come before old ones are deleted, so that clients keep working.

use machine::access::{Effect, Rule};

use super::model::User;
use super::plan::Inputs;
use super::step::{Step, Work};

/// The phases of a run, in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// A node without a key for secrets refuses users. It cannot be asked, so that refusal comes before any change.
    NewUsers,
    WiderDenials,
    SecretsOfAdministrators,
    /// They come before the demotions, so that there is an administrator at all times.
    Promotions,
    Demotions,
    OtherSecrets,
    Allowances,
    Groups,
    /// The sort is stable, so subscriptions stay behind the topics.
    Topics,
    /// From here on, nothing is deleted unless all other steps have succeeded.
    DeletedAllowances,
    /// Narrower and deleted denials, and users that are enabled or deleted.
    LastOfUsers,
    DeletedGroups,
    DeletedTopics,
    /// The calls after this one would be signed with the old secret.
    OwnSecret,
}

/// Sorts the steps. If a denial both gains and loses something, the first step of its user widens it in advance.
pub fn arrange(steps: &mut [Step], inputs: &Inputs<'_>) {
    steps.sort_by_key(|step| phase(step, inputs));
    for index in 0..steps.len() {
        let Some(work) = interim(&steps[index], inputs) else { continue };
        let first = steps.iter().position(|step| step.name == steps[index].name).unwrap_or(index);
        steps[first].interim.push(work);
    }
}

fn phase(step: &Step, inputs: &Inputs<'_>) -> Phase {
    let name = step.name.as_str();
    let was_enabled = inputs.cluster.has.users.get(name).is_some_and(User::is_enabled);
    let will_administer = inputs.wanted.users.get(name).is_some_and(User::is_acting_admin);
    let only_widens = |new: &Rule| old_rule(name, new, inputs).is_some_and(|old| joined(old, new) == *new);
    match &step.work {
        Work::CreateUser { .. } => Phase::NewUsers,
        Work::CreateRule(rule) | Work::UpdateRule(rule) if rule.effect == Effect::Allow => Phase::Allowances,
        Work::CreateRule(_) => Phase::WiderDenials,
        Work::UpdateRule(rule) if only_widens(rule) => Phase::WiderDenials,
        Work::SetSecret(_) if inputs.caller == Some(name) => Phase::OwnSecret,
        Work::SetSecret(_) if will_administer => Phase::SecretsOfAdministrators,
        Work::SetSecret(_) => Phase::OtherSecrets,
        Work::UpdateUser(_) if will_administer => Phase::Promotions,
        Work::UpdateUser(user) if was_enabled || !user.is_enabled() => Phase::Demotions,
        Work::CreateGroup(_) | Work::UpdateGroup { .. } => Phase::Groups,
        Work::CreateTopic(_) | Work::UpdateTopic { .. } | Work::Subscribe(_) => Phase::Topics,
        Work::DeleteRule(rule) if rule.effect == Effect::Allow => Phase::DeletedAllowances,
        Work::UpdateRule(_) | Work::DeleteRule(_) | Work::UpdateUser(_) | Work::DeleteUser => {
            Phase::LastOfUsers
        }
        Work::DeleteGroup => Phase::DeletedGroups,
        Work::DeleteTopic => Phase::DeletedTopics,
    }
}

/// The change that widens a denial before its step narrows it. `None` if the step does only one of the two.
fn interim(step: &Step, inputs: &Inputs<'_>) -> Option<Work> {
    let Work::UpdateRule(new) = &step.work else { return None };
    let old = old_rule(&step.name, new, inputs).filter(|old| old.effect == Effect::Deny)?;
    let both = joined(old, new);
    (both != *old && both != *new).then_some(Work::UpdateRule(both))
}

fn old_rule<'a>(user: &str, new: &Rule, inputs: &Inputs<'a>) -> Option<&'a Rule> {
    inputs.cluster.has.users.get(user)?.rules.get(&(new.resource.clone(), new.effect))
}

/// A denial that forbids all that either version does.
fn joined(old: &Rule, new: &Rule) -> Rule {
    let mut rule = new.clone();
    rule.actions = &old.actions | &new.actions;
    // A rule without sources applies to all addresses.
    match old.sources.is_empty() || new.sources.is_empty() {
        true => rule.sources.clear(),
        false => rule.sources = &old.sources | &new.sources,
    }
    rule
}
