//! Compares definitions with a cluster, and lists the steps from one to the other. No I/O.

use clap::ValueEnum;
use machine::access::Rule;
use machine::catalog::DEAD_LETTERS_PREFIX;
use machine::mirrors::matches;
use machine::rules::names;
use machine::settings::TopicSettings;
use proto::admin::TopicType;

use super::cluster::Cluster;
use super::model::{Definitions, Difference, Group, Topic, User, Values, differences, rule_values};
use super::secrets::Secrets;
use super::step::{Step, Work};
use super::{check, loss, order, size_limit, subscriptions};

/// What `--prune` may delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Prunable {
    Topics,
    Groups,
    Users,
    Rules,
}

/// Everything that a plan depends on.
pub struct Inputs<'a> {
    pub wanted: &'a Definitions,
    pub cluster: &'a Cluster,
    /// The secrets that the cluster does not have yet.
    pub secrets: &'a Secrets,
    pub prune: &'a [Prunable],
    /// The user who runs the command.
    pub caller: Option<&'a str>,
    pub default_retention_ms: Option<u64>,
}

/// The steps in the order in which they run, and warnings about the differences that remain.
#[derive(Default)]
pub struct Plan {
    pub steps: Vec<Step>,
    pub warnings: Vec<String>,
    /// A sentence for each thing that was not compared, so that more steps may be needed.
    pub unknown: Vec<String>,
    /// The title of each step with losses, and the time at which its subject was created. A confirmation covers exactly these.
    pub at_stake: Vec<(String, Option<i64>)>,
}

impl Plan {
    pub fn new(inputs: &Inputs<'_>) -> Plan {
        let (mut plan, wanted) = (Plan::default(), inputs.wanted);
        wanted.users.iter().for_each(|(name, user)| plan.user(inputs, name, user));
        wanted.groups.iter().for_each(|(name, group)| plan.group(inputs, name, group));
        wanted.topics.iter().for_each(|(name, topic)| plan.topic(inputs, name, topic));
        subscriptions::plan(&mut plan, inputs);
        plan.prune(inputs);
        plan.keep_an_administrator(inputs);
        order::arrange(&mut plan.steps, inputs);
        plan
    }

    fn add(&mut self, name: &str, work: Work, differences: Vec<Difference>) -> &mut Step {
        let step = Step {
            name: name.to_owned(),
            work,
            interim: Vec::new(),
            differences,
            losses: Vec::new(),
            obstacles: Vec::new(),
        };
        self.steps.push(step);
        self.steps.last_mut().expect("just added")
    }

    fn topic(&mut self, inputs: &Inputs<'_>, name: &str, topic: &Topic) {
        let cluster = inputs.cluster;
        if let Some(mirror) = cluster.mirror_of(name) {
            return self
                .warnings
                .push(format!("topic {name} is a copy of mirror {mirror}, and is left as it is"));
        }
        self.warnings.extend(size_limit::without_effect(name, topic));
        if let Some(group) = names::owner(name)
            && !inputs.wanted.groups.contains_key(group)
            && cluster.lacks_group(group)
        {
            self.warnings.push(format!(
                "topic {name} belongs to consumer group {group}, which is neither in the definitions nor in the cluster"
            ));
        }
        // A new consumer group brings the topic of its dead letters along.
        let comes =
            name.strip_prefix(DEAD_LETTERS_PREFIX).is_some_and(|it| inputs.wanted.groups.contains_key(it));
        let coming = Topic { kind: TopicType::Normal, queues: None, settings: TopicSettings::default() };
        let Some(before) = cluster.has.topics.get(name).or(comes.then_some(&coming)) else {
            if let Some(mirror) = cluster.mirror(|mirror| matches(&mirror.topics, name)) {
                self.warnings
                    .push(format!("once topic {name} is created here, mirror {mirror} cannot copy it"));
            }
            self.add(name, Work::CreateTopic(Box::new(topic.clone())), all(&topic.values()));
            return;
        };
        if before.settings.is_read_only() && topic.settings.read_only.is_none() {
            self.warnings.push(format!("topic {name} stays read-only: write read_only = false to end that"));
        }
        let after = topic.over(before);
        let changes = differences(&before.values(), &after.values());
        if changes.is_empty() {
            return;
        }
        if before.kind != after.kind {
            self.warnings.push(format!(
                "topic {name} gets another type: it refuses messages that do not fit that type"
            ));
        }
        if after.kind == TopicType::Fifo && after.queues > before.queues {
            self.warnings
                .push(format!("message groups use the new queues only after `ledgermq topic spread {name}`"));
        }
        self.warnings.extend(size_limit::side_effect(name, before, &after));
        let obstacles = check::topic_change(name, before, &after);
        let losses = match cluster.has.topics.contains_key(name) {
            true => loss::of(before, &after, inputs.default_retention_ms),
            false => Vec::new(),
        };
        let step = self.add(
            name,
            Work::UpdateTopic { before: Box::new(before.clone()), after: Box::new(after) },
            changes,
        );
        (step.losses, step.obstacles) = (losses, obstacles);
    }

    fn group(&mut self, inputs: &Inputs<'_>, name: &str, group: &Group) {
        let Some(before) = inputs.cluster.has.groups.get(name) else {
            self.add(name, Work::CreateGroup(group.clone()), all(&group.values()));
            return;
        };
        if before.paused == Some(true) && group.paused.is_none() {
            self.warnings
                .push(format!("consumer group {name} stays paused: write paused = false to resume it"));
        }
        let after = group.over(before);
        let changes = differences(&before.values(), &after.values());
        if !changes.is_empty() {
            if let Some(mirror) = inputs.cluster.mirror(|mirror| matches(&mirror.groups, name)) {
                self.warnings.push(format!(
                    "mirror {mirror} copies consumer group {name}: after a change here, its settings can stop following the source"
                ));
            }
            let obstacles = check::group_change(name, before, &after);
            self.add(name, Work::UpdateGroup { before: before.clone(), after }, changes).obstacles =
                obstacles;
        }
    }

    fn user(&mut self, inputs: &Inputs<'_>, name: &str, user: &User) {
        let secret = inputs.secrets.get(name).cloned();
        let source =
            user.secret.as_ref().map(|source| ("secret".to_owned(), format!("from {source}").into()));
        let source = all(&source.into_iter().collect());
        let Some(before) = inputs.cluster.has.users.get(name) else {
            if user.secret.is_none() {
                self.warnings.push(format!(
                    "user {name} gets a random secret, which is not shown: name one with secret_file or secret_env, or run \
                     `ledgermq user update {name} --new-secret`"
                ));
            }
            self.add(
                name,
                Work::CreateUser { user: user.clone(), secret },
                [all(&user.values()), source].concat(),
            );
            return self.rules(inputs, name, &User::default(), user);
        };
        if !before.is_enabled() && user.enabled.is_none() {
            self.warnings.push(format!("user {name} stays disabled: write enabled = true to enable it"));
        }
        let after = user.over(before);
        let changes = differences(&before.values(), &after.values());
        if !changes.is_empty() {
            let locks_out =
                inputs.caller == Some(name) && before.is_acting_admin() && !after.is_acting_admin();
            let why = format!(
                "user {name} runs this command, and would lose its rights: run it as another administrator"
            );
            self.add(name, Work::UpdateUser(user.clone()), changes)
                .obstacles
                .extend(locks_out.then_some(why));
        }
        if let Some(secret) = secret {
            self.add(name, Work::SetSecret(secret), source);
        }
        self.rules(inputs, name, before, user);
    }

    fn rules(&mut self, inputs: &Inputs<'_>, name: &str, before: &User, after: &User) {
        // The title of a step has the resource and the effect.
        let values = |rule: &Rule| -> Values {
            rule_values(rule).into_iter().filter(|(key, _)| key != "resource" && key != "deny").collect()
        };
        for (key, rule) in &after.rules {
            match before.rules.get(key) {
                None => _ = self.add(name, Work::CreateRule(rule.clone()), all(&values(rule))),
                Some(old) if old == rule => {}
                Some(old) => {
                    _ = self.add(
                        name,
                        Work::UpdateRule(rule.clone()),
                        differences(&values(old), &values(rule)),
                    )
                }
            }
        }
        for (_, rule) in before.rules.iter().filter(|(key, _)| !after.rules.contains_key(key)) {
            if inputs.prune.contains(&Prunable::Rules) {
                self.delete(name, Work::DeleteRule(rule.clone()), "the rule");
            } else {
                let resource = &rule.resource;
                self.warnings.push(format!(
                    "user {name} keeps a rule for {resource} that the definitions lack: --prune=rules deletes it"
                ));
            }
        }
    }

    fn prune(&mut self, inputs: &Inputs<'_>) {
        let Inputs { wanted, cluster, prune, caller, .. } = inputs;
        for name in cluster.has.users.keys().filter(|name| !wanted.users.contains_key(*name)) {
            if prune.contains(&Prunable::Users) && *caller != Some(name.as_str()) {
                self.delete(name, Work::DeleteUser, "the user and its rules");
            }
        }
        for name in cluster.has.groups.keys().filter(|name| !wanted.groups.contains_key(*name)) {
            let is_copied = cluster.mirror(|mirror| matches(&mirror.groups, name)).is_some();
            if prune.contains(&Prunable::Groups) && !is_copied {
                let own = wanted.topics.keys().find(|topic| names::owner(topic) == Some(name.as_str()));
                let why = own.map(|topic| {
                    format!(
                        "topic {topic} is defined, and belongs to consumer group {name}: define both, or none"
                    )
                });
                let step = self.delete(name, Work::DeleteGroup, "its progress, retries and dead letters");
                step.obstacles.extend(why);
            }
        }
        for (name, topic) in cluster.has.topics.iter().filter(|(name, _)| !wanted.topics.contains_key(*name))
        {
            if !prune.contains(&Prunable::Topics) || cluster.mirror_of(name).is_some() {
                continue;
            }
            let stays = |group: &str| wanted.groups.contains_key(group) || !prune.contains(&Prunable::Groups);
            match names::owner(name) {
                None => _ = self.delete(name, Work::DeleteTopic, "the topic and its messages"),
                Some(group) if stays(group) && !topic.settings.is_empty() => self.warnings.push(format!(
                    "topic {name} keeps settings that the definitions lack: define it without keys to reset them"
                )),
                Some(_) => {}
            }
        }
    }

    fn delete(&mut self, name: &str, work: Work, loss: &str) -> &mut Step {
        let step = self.add(name, work, Vec::new());
        step.losses.push(loss.to_owned());
        step
    }

    /// The broker keeps one administrator, even while access control is off and the command has no user.
    fn keep_an_administrator(&mut self, inputs: &Inputs<'_>) {
        let (has, wanted) = (&inputs.cluster.has.users, &inputs.wanted.users);
        let is_admin = |name: &String| has.get(name).is_some_and(User::is_acting_admin);
        let stays = |name: &String| match (wanted.get(name), has.get(name)) {
            (Some(user), Some(before)) => user.over(before).is_acting_admin(),
            (Some(user), None) => user.is_acting_admin(),
            (None, _) => {
                is_admin(name)
                    && (!inputs.prune.contains(&Prunable::Users) || inputs.caller == Some(name.as_str()))
            }
        };
        if has.keys().chain(wanted.keys()).any(stays) {
            return;
        }
        let ends = |step: &&mut Step| {
            matches!(step.work, Work::UpdateUser(_) | Work::DeleteUser) && is_admin(&step.name)
        };
        if let Some(step) = self.steps.iter_mut().rfind(ends).filter(|step| step.obstacles.is_empty()) {
            step.obstacles.push(errors::last_administrator(&step.name).to_string());
        }
    }
}

/// The settings of something new.
fn all(values: &Values) -> Vec<Difference> {
    differences(&Values::new(), values)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use machine::access::{self, Action, Asked, Role, Target};
    use proto::admin;

    use super::*;
    use crate::definitions::files::Joined;

    const ALL: [Prunable; 4] = [Prunable::Topics, Prunable::Groups, Prunable::Users, Prunable::Rules];

    fn defined(content: &str) -> Definitions {
        let mut joined = Joined::default();
        joined.add("test", Path::new(""), content);
        joined.finish().unwrap()
    }

    /// A line for each step, with its obstacles.
    fn steps(cluster: &Cluster, wanted: &str, prune: &[Prunable], caller: Option<&str>) -> Vec<String> {
        let (wanted, secrets) = (&defined(wanted), &Secrets::new());
        let plan = Plan::new(&Inputs { wanted, cluster, secrets, prune, caller, default_retention_ms: None });
        let line =
            |step: &Step| format!("{:?} {} {}", step.work.names().0, step.title(), step.obstacles.join("; "));
        plan.steps.iter().map(|step| line(step).trim_end().to_owned()).collect()
    }

    #[test]
    fn prune_spares_system_topics_copies_and_the_caller() {
        let has = defined(
            "topics = { old = {}, copied = {}, promoted = {}, '%DLQ%g' = {}, '%RETRY%g' = {} }
             groups = { g = {}, mirrored = {} }
             users = { me = { admin = true }, other = {} }",
        );
        let copy = |topic: &str, state: &str| admin::MirroredTopic {
            topic: topic.into(),
            state: state.into(),
            ..Default::default()
        };
        let copies = vec![copy("copied", "copying"), copy("promoted", "promoted")];
        let mirror = admin::Mirror { copies, groups: vec!["mirror*".into()], ..Default::default() };
        let cluster = Cluster { has, mirrors: Some(vec![mirror]), ..Cluster::default() };
        let expected =
            ["Delete user other", "Delete consumer group g", "Delete topic old", "Delete topic promoted"];
        assert_eq!(steps(&cluster, "[topics.copied]\nttl = '1h'", &ALL, Some("me")), expected);
        assert_eq!(steps(&cluster, "[topics]", &[Prunable::Users], Some("me")), expected[..1]);
        assert_eq!(steps(&cluster, "[topics]", &[], Some("me")), [""; 0]);
    }

    #[test]
    fn no_right_comes_or_goes_for_a_moment() {
        let rules = |name: &str| {
            format!(
                "[users.u]\nrules = [{{ resource = '{name}:*', actions = ['get'] }}, \
                 {{ resource = '{name}:x', actions = ['get'], deny = true }}]"
            )
        };
        let cluster = Cluster { has: defined(&rules("topic")), mirrors: None, ..Cluster::default() };
        let expected = [
            "Create rule of user u that denies group:x",
            "Create rule of user u that allows group:*",
            "Delete rule of user u that allows topic:*",
            "Delete rule of user u that denies topic:x",
        ];
        assert_eq!(steps(&cluster, &rules("group"), &ALL, None), expected);

        let versions = ["'get'", "'list'", "'get', 'list'"];
        let mut users = Vec::new();
        for allowed in versions {
            for denied in versions {
                for (user, allows, denies) in [
                    ("enabled = true", "topic:*", "topic:x"),
                    ("enabled = false", "topic:*", "topic:x"),
                    ("enabled = true\nadmin = true", "topic:z", "topic:y"),
                    ("enabled = true", "topic:y*", "topic:x"),
                    ("enabled = true", "topic:y", "topic:y*"),
                ] {
                    users.push(defined(&format!(
                        "[users.u]\n{user}\nrules = [{{ resource = '{allows}', actions = [{allowed}] }}, \
                         {{ resource = '{denies}', actions = [{denied}], deny = true }}]"
                    )));
                }
            }
        }
        users.push(defined(
            "[users.u]\nenabled = true\nrules = [{ resource = 'topic:*', actions = ['list'] }, \
             { resource = 'topic:y', actions = ['get'] }]",
        ));
        for old in &users {
            users.iter().for_each(|new| assert_no_other_rights(old, new));
        }
    }

    /// Runs the plan for user `u`, who also gets a new secret. Only that secret may get the new rights. The rights of
    /// both definitions must stay.
    fn assert_no_other_rights(old: &Definitions, wanted: &Definitions) {
        let cluster = &Cluster { has: old.clone(), ..Cluster::default() };
        let secrets = &Secrets::from([("u".to_owned(), "new".to_owned())]);
        let inputs =
            Inputs { wanted, cluster, secrets, prune: &ALL, caller: None, default_retention_ms: None };
        let (mut user, mut bound) = (old.users["u"].clone(), rights(&old.users["u"]));
        let mut kept = rights(&wanted.users["u"]);
        kept.retain(|it| bound.contains(it));
        let plan = Plan::new(&inputs);
        for work in plan.steps.iter().flat_map(|step| step.interim.iter().chain([&step.work])) {
            match work {
                Work::CreateRule(rule) | Work::UpdateRule(rule) => {
                    user.rules.insert((rule.resource.clone(), rule.effect), rule.clone());
                }
                Work::DeleteRule(rule) => _ = user.rules.remove(&(rule.resource.clone(), rule.effect)),
                Work::UpdateUser(new) => (user.enabled, user.admin) = (new.enabled, new.admin),
                Work::SetSecret(_) => bound.extend(rights(&wanted.users["u"])),
                _ => unreachable!("only the user changes"),
            }
            let now = rights(&user);
            assert!(now.iter().all(|it| bound.contains(it)), "{old:?} to {wanted:?}: {user:?}");
            assert!(kept.iter().all(|it| now.contains(it)), "a gap from {old:?} to {wanted:?}: {user:?}");
        }
        assert_eq!(user, wanted.users["u"]);
    }

    fn rights(user: &User) -> Vec<(Action, &'static str)> {
        let stored = access::User {
            name: String::new(),
            secret: Vec::new(),
            role: if user.admin { Role::Admin } else { Role::Normal },
            enabled: user.is_enabled(),
            created_ms: 0,
            revision: 0,
            rules: user.rules.values().cloned().collect(),
        };
        let source = std::net::Ipv4Addr::LOCALHOST.into();
        let all = Action::ALL.into_iter().flat_map(|action| ["x", "y", "z"].map(|topic| (action, topic)));
        all.filter(|&(action, topic)| {
            stored.may(Asked { action, target: Target::topic(topic), source }).is_allowed()
        })
        .collect()
    }

    #[test]
    fn a_topic_of_an_unknown_consumer_group_gets_a_warning() {
        let cluster = &Cluster { has: defined("[groups.old]"), ..Cluster::default() };
        for (topic, warnings) in [("%DLQ%old", 0), ("%DLQ%new", 0), ("%DLQ%odd", 1), ("%RETRY%odd", 1)] {
            let (wanted, secrets) = (&defined(&format!("[groups.new]\n[topics.'{topic}']")), &Secrets::new());
            let inputs =
                Inputs { wanted, cluster, secrets, prune: &[], caller: None, default_retention_ms: None };
            assert_eq!(Plan::new(&inputs).warnings.len(), warnings, "{topic}");
        }
    }

    #[test]
    fn settings_that_drift_get_a_warning() {
        let has = defined("[groups.g]\n[topics.'%DLQ%g']\nretention = '1h'");
        let mirror = admin::Mirror { groups: vec!["g".into()], ..Default::default() };
        let cluster = &Cluster { has, mirrors: Some(vec![mirror]), ..Cluster::default() };
        let (wanted, secrets) = (&defined("[groups.g]\nmax_attempts = 2"), &Secrets::new());
        let inputs =
            Inputs { wanted, cluster, secrets, prune: &ALL, caller: None, default_retention_ms: None };
        let warnings = Plan::new(&inputs).warnings.join("\n");
        assert!(
            warnings.contains("copies consumer group g") && warnings.contains("%DLQ%g keeps settings"),
            "{warnings}"
        );
    }

    #[test]
    fn an_administrator_stays() {
        let cluster = Cluster {
            has: defined("users = { a = { admin = true }, z = {} }"),
            mirrors: None,
            ..Cluster::default()
        };
        let swapped = "users = { a = {}, z = { admin = true } }";
        assert_eq!(steps(&cluster, swapped, &[], None), ["Update user z", "Update user a"]);
        assert!(steps(&cluster, swapped, &[], Some("a"))[1].contains("would lose its rights"));
        assert!(steps(&cluster, "[users.z]", &ALL, None)[0].contains("only administrator"));
    }

    #[test]
    fn a_switch_that_is_left_out_stays() {
        let has = defined("topics.t.read_only = true\ngroups.g.paused = true\nusers.u.enabled = false");
        let cluster = Cluster { has, mirrors: None, ..Cluster::default() };
        assert_eq!(steps(&cluster, "[topics.t]\n[groups.g]\n[users.u]", &[], None), [""; 0]);
        let back = "topics.t.read_only = false\ngroups.g.paused = false\nusers.u.enabled = true";
        assert_eq!(
            steps(&cluster, back, &[], None),
            ["Update topic t", "Update user u", "Update consumer group g"]
        );
    }
}
