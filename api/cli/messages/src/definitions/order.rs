//! The order of the steps. A run can end after any call, so a user must never have more than its old rights or its new rights.
//!
//! A user first loses the rights that the definitions take away, then gets its new secret, and only then gains rights.

use machine::access::{Effect, Rule};

use super::model::User;
use super::plan::Inputs;
use super::step::{Step, Work};

/// The phases of a run, in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// A node without a key for secrets refuses users. It cannot be asked, so that refusal comes before any change.
    NewUsers,
    NarrowerRules,
    SecretsOfAdministrators,
    /// They come before the demotions, so that there is an administrator at all times.
    Promotions,
    Demotions,
    OtherSecrets,
    WiderRights,
    Groups,
    /// The sort is stable, so subscriptions stay behind the topics.
    Topics,
    /// From here on, nothing is deleted unless all other steps have succeeded.
    DeletedDenialsAndUsers,
    DeletedGroups,
    DeletedTopics,
    /// The calls after this one would be signed with the old secret.
    OwnSecret,
}

/// Sorts the steps. If a rule both gains and loses something, the first step of its user takes that loss away in advance.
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
    let only_narrows = |new: &Rule| {
        old_rule(name, new, inputs).is_some_and(|old| narrower_than_both(old, new).as_ref() == Some(new))
    };
    match &step.work {
        Work::CreateUser { .. } => Phase::NewUsers,
        Work::CreateRule(rule) if rule.effect == Effect::Deny => Phase::NarrowerRules,
        Work::DeleteRule(rule) if rule.effect == Effect::Allow => Phase::NarrowerRules,
        Work::UpdateRule(rule) if only_narrows(rule) => Phase::NarrowerRules,
        Work::SetSecret(_) if inputs.caller == Some(name) => Phase::OwnSecret,
        Work::SetSecret(_) if will_administer => Phase::SecretsOfAdministrators,
        Work::SetSecret(_) => Phase::OtherSecrets,
        Work::UpdateUser(_) if will_administer => Phase::Promotions,
        Work::UpdateUser(_) if was_enabled => Phase::Demotions,
        Work::UpdateUser(_) | Work::CreateRule(_) | Work::UpdateRule(_) => Phase::WiderRights,
        Work::CreateGroup(_) | Work::UpdateGroup { .. } => Phase::Groups,
        Work::CreateTopic(_) | Work::UpdateTopic { .. } | Work::Subscribe(_) => Phase::Topics,
        Work::DeleteRule(_) | Work::DeleteUser => Phase::DeletedDenialsAndUsers,
        Work::DeleteGroup => Phase::DeletedGroups,
        Work::DeleteTopic => Phase::DeletedTopics,
    }
}

/// The change that narrows a rule before its step widens it. `None` if the step does only one of the two.
fn interim(step: &Step, inputs: &Inputs<'_>) -> Option<Work> {
    let Work::UpdateRule(new) = &step.work else { return None };
    let old = old_rule(&step.name, new, inputs)?;
    match narrower_than_both(old, new) {
        Some(rule) if rule == *old || rule == *new => None,
        Some(rule) => Some(Work::UpdateRule(rule)),
        None => Some(Work::DeleteRule(old.clone())),
    }
}

fn old_rule<'a>(user: &str, new: &Rule, inputs: &Inputs<'a>) -> Option<&'a Rule> {
    inputs.cluster.has.users.get(user)?.rules.get(&(new.resource.clone(), new.effect))
}

/// A rule that grants no more than either version does. `None` if two allowances have nothing in common.
fn narrower_than_both(old: &Rule, new: &Rule) -> Option<Rule> {
    let mut rule = new.clone();
    // A rule without sources applies to all addresses.
    match new.effect {
        Effect::Deny => {
            rule.actions = &old.actions | &new.actions;
            match old.sources.is_empty() || new.sources.is_empty() {
                true => rule.sources.clear(),
                false => rule.sources = &old.sources | &new.sources,
            }
        }
        Effect::Allow => {
            rule.actions = &old.actions & &new.actions;
            if new.sources.is_empty() {
                rule.sources.clone_from(&old.sources);
            } else if !old.sources.is_empty() {
                rule.sources = &old.sources & &new.sources;
                if rule.sources.is_empty() {
                    return None;
                }
            }
        }
    }
    (!rule.actions.is_empty()).then_some(rule)
}
