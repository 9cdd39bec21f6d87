//! Mirrors in the catalog: creation, new copies, pauses and promotion. See [`crate::mirrors`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use store::tables::TableStore;
use store::tables::catalog::CatalogKey;

use crate::catalog::{ConsumerGroup, Mapping, Topic};
use crate::features::FeatureLevel;
use crate::limits::{LEFT_BEHIND_MAX, MIRROR_COPIES_MAX, MIRROR_HOPS_MAX, MIRROR_PATTERNS_MAX, MIRRORS_MAX};
use crate::meta::machine::MetaMachine;
use crate::meta::topics::topic_not_found;
use crate::mirrors::handover::{Followed, FollowedGroup, LeftBehind};
use crate::mirrors::{Compared, Copied, CopyState, Mirror, NewMirror, Original, QueueHistory, SealedCopy};
use crate::names::TopicId;
use crate::outcome::Outcome;
use crate::request::{NewConsumerGroup, Rejection};
use crate::settings::TopicSettings;

/// A change of a mirror. A repeated change has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorAction {
    /// Creates a mirror.
    Create(NewMirror),
    /// Changes how a mirror reads its source, and the names of what it copies. The source stays the same cluster.
    Update(NewMirror),
    /// Pauses a mirror, or resumes it.
    Pause {
        /// Its name.
        name: String,
        /// Whether it pauses.
        paused: bool,
    },
    /// Deletes a mirror. Its copies must be promoted or deleted.
    Delete {
        /// Its name.
        name: String,
    },
    /// Creates the copy of a topic, or adds the queues that the original got. Returns the copy. One that is being promoted
    /// changes only if [`Original::has_outgrown`] says so.
    Copy {
        /// The mirror's name.
        mirror: String,
        /// The original.
        original: Original,
    },
    /// Creates a consumer group that follows the source from its first moment. An existing one does not change. Needs
    /// [`crate::features::FeatureLevel::COPIED_GROUPS`].
    CopyGroup {
        /// The mirror's name.
        mirror: String,
        /// The consumer group, as the source has it.
        group: NewConsumerGroup,
    },
    /// Applies the settings that have changed at the source. Needs [`crate::features::FeatureLevel::HANDOVER`].
    Follow {
        /// The mirror's name.
        name: String,
        /// Some of its topics and consumer groups.
        source: Followed,
    },
    /// Notes a message that this cluster cannot store, before its queue continues without it.
    LeaveOut {
        /// The mirror's name.
        name: String,
        /// The copy.
        topic: TopicId,
        /// The queue's number.
        queue: u32,
        /// The message's offset.
        offset: u64,
        /// The reason, for people.
        why: String,
    },
    /// Notes messages that the source deleted before they were copied, before their queue continues. Needs
    /// [`crate::features::FeatureLevel::LEFT_OUT`].
    Gap {
        /// The mirror's name.
        name: String,
        /// The copy.
        topic: TopicId,
        /// The queue's number.
        queue: u32,
        /// The offsets of the messages.
        offsets: Range<u64>,
    },
    /// Notes the histories of queues, before their messages are appended. Needs
    /// [`crate::features::FeatureLevel::MIRROR_HISTORIES`].
    Histories {
        /// The mirror's name.
        name: String,
        /// The queues.
        queues: Vec<QueueHistory>,
    },
    /// Forgets deleted or promoted copies, so that their names are free. A copy that the mirror still writes stays. Needs
    /// [`crate::features::FeatureLevel::FORGOTTEN_COPIES`].
    Forget {
        /// The mirror's name.
        name: String,
        /// The copies.
        copies: BTreeSet<TopicId>,
    },
    /// Starts to promote copies.
    Promote {
        /// The mirror's name.
        name: String,
        /// One topic, or all of the mirror's, and then the mirror ends.
        topic: Option<String>,
        /// Whether to promote them although messages may be missing.
        now: bool,
    },
    /// All broker groups have sealed these copies: they take sends from now on.
    Promoted {
        /// The mirror's name.
        name: String,
        /// The copies.
        copies: Vec<SealedCopy>,
        /// Everything that they did not get. Needs [`crate::features::FeatureLevel::HANDOVER`].
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        left_behind: Vec<LeftBehind>,
        /// See [`Copied::compared`]. Needs [`crate::features::FeatureLevel::COMPARED_BROKERS`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        compared: Option<Compared>,
    },
}

impl<T: TableStore> MetaMachine<T> {
    pub(crate) fn change_mirror(&mut self, action: MirrorAction) -> Result<Outcome, Rejection> {
        match action {
            MirrorAction::Create(new) => self.create_mirror(new),
            MirrorAction::Update(new) => self.update_mirror(new),
            MirrorAction::Pause { name, paused } => {
                let mirror = Mirror { paused, ..self.mirror(&name)? };
                self.put_mirror(mirror);
                Ok(Outcome::Done)
            }
            MirrorAction::LeaveOut { name, topic, queue, offset, why } => {
                self.note_in_copy(&name, topic, |copy| copy.leave_out(queue, offset, why))
            }
            MirrorAction::Gap { name, topic, queue, offsets } => {
                self.note_in_copy(&name, topic, |copy| copy.note_gap(queue, offsets))
            }
            MirrorAction::Histories { name, queues } => {
                let mut mirror = self.mirror(&name)?;
                for copy in mirror.copies.values_mut() {
                    queues.iter().for_each(|note| copy.note_history(note));
                }
                self.put_mirror(mirror);
                Ok(Outcome::Done)
            }
            MirrorAction::Forget { name, copies } => self.forget_copies(&name, &copies),
            MirrorAction::Delete { name } => self.delete_mirror(&name),
            MirrorAction::Copy { mirror, original } => {
                self.copy_topic(&mirror, original).map(|topic| Outcome::Topic(topic.into()))
            }
            MirrorAction::CopyGroup { mirror, group } => self.copy_group(&mirror, group),
            MirrorAction::Promote { name, topic, now } => self.promote(&name, topic.as_deref(), now),
            MirrorAction::Promoted { name, copies, left_behind, compared } => {
                self.promoted(&name, &copies, left_behind, compared.as_ref())
            }
            MirrorAction::Follow { name, source } => {
                let mut mirror = self.mirror(&name)?;
                self.follow_source(&mut mirror, source);
                self.put_mirror(mirror);
                Ok(Outcome::Done)
            }
        }
    }

    fn note_in_copy(
        &mut self,
        name: &str,
        topic: TopicId,
        note: impl FnOnce(&mut Copied),
    ) -> Result<Outcome, Rejection> {
        let mut mirror = self.mirror(name)?;
        if let Some(copy) = mirror.copies.values_mut().find(|it| it.topic == topic && it.is_written()) {
            note(copy);
        }
        self.put_mirror(mirror);
        Ok(Outcome::Done)
    }

    fn create_mirror(&mut self, new: NewMirror) -> Result<Outcome, Rejection> {
        if self.catalog.mirrors.contains_key(&new.name) {
            return Err(Rejection::AlreadyExists { what: "mirror".into(), name: new.name });
        }
        if self.catalog.mirrors.len() >= MIRRORS_MAX {
            return Err(Rejection::Full(errors::text!("a cluster has at most {MIRRORS_MAX} mirrors")));
        }
        check_patterns(&new)?;
        if self.catalog.cluster_id == Some(new.cluster) {
            let why = "the source is this cluster itself: name another cluster in --from";
            return Err(Rejection::Invalid(why.into()));
        }
        let created_ms = self.progress.log_time_ms();
        self.put_mirror(Mirror {
            link: new,
            created_ms,
            paused: false,
            ended: false,
            copies: Default::default(),
            followed: Followed::default(),
            left_behind: Vec::new(),
        });
        Ok(Outcome::Done)
    }

    fn update_mirror(&mut self, new: NewMirror) -> Result<Outcome, Rejection> {
        check_patterns(&new)?;
        let mirror = self.mirror(&new.name)?;
        mirror.link.check_source(new.cluster).map_err(|why| Rejection::Invalid(why.into()))?;
        self.put_mirror(Mirror { link: new, ..mirror });
        Ok(Outcome::Done)
    }

    fn delete_mirror(&mut self, name: &str) -> Result<Outcome, Rejection> {
        let mirror = self.mirror(name)?;
        let written = mirror.copies.keys().filter(|topic| self.copy_exists(&mirror, topic)).count();
        if written > 0 {
            return Err(Rejection::Invalid(errors::text!(
                "mirror {name} still writes {written} topics, which take no other messages: run `ledgermq mirror promote \
                 {name}` first, or pause the mirror and delete these topics"
            )));
        }
        self.progress.batch().delete(&CatalogKey::Mirror(name).bytes());
        Arc::make_mut(&mut self.change().mirrors).remove(name);
        Ok(Outcome::Done)
    }

    fn forget_copies(&mut self, name: &str, copies: &BTreeSet<TopicId>) -> Result<Outcome, Rejection> {
        let mut mirror = self.mirror(name)?;
        mirror.copies.retain(|topic, copy| {
            !copies.contains(&copy.topic) || (copy.is_written() && copy.exists(&self.catalog, topic))
        });
        mirror.followed.topics.retain(|topic, _| mirror.copies.contains_key(topic));
        self.put_mirror(mirror);
        Ok(Outcome::Done)
    }

    /// Whether the mirror still writes this topic.
    fn copy_exists(&self, mirror: &Mirror, topic: &str) -> bool {
        self.catalog.topics.get(topic).is_some_and(|topic| mirror.writes(topic))
    }

    fn copy_topic(&mut self, name: &str, original: Original) -> Result<Topic, Rejection> {
        let mut mirror = self.mirror(name)?;
        let topic = self.catalog.topics.get(&original.name).cloned();
        let copy = mirror.copies.get(&original.name).cloned();
        let is_final =
            |copy: &Copied| copy.state != CopyState::Copying && !original.has_outgrown(copy, &self.catalog);
        if copy.as_ref().is_some_and(is_final) {
            return topic.ok_or_else(|| topic_not_found(&original.name));
        }
        self.check_copy(&mirror, &original)?;
        match (topic, copy) {
            (Some(topic), Some(copy)) if topic.id == copy.topic => {
                if copy.original != original.id {
                    return Err(Rejection::Invalid(errors::text!(
                        "topic {0} was deleted at the source, and created again: delete it here, too, and the mirror copies \
                         the new one",
                        original.name
                    )));
                }
                if copy.via != original.via {
                    let changed = Copied { via: original.via.clone(), ..copy };
                    mirror.copies.insert(original.name.clone(), changed);
                    self.put_mirror(mirror);
                }
                self.widen_copy(topic, &original)
            }
            (Some(_), _) => Err(Rejection::Invalid(errors::text!(
                "topic {} exists here already, and is no copy of this mirror: it is not copied",
                original.name
            ))),
            (None, _) if mirror.ended => Err(Rejection::Invalid(errors::text!(
                "mirror {name} was promoted: it copies no further topics"
            ))),
            (None, _) => {
                let topic = self.new_copy(&original);
                let copied = Copied {
                    topic: topic.id,
                    original: original.id,
                    via: original.via,
                    state: CopyState::Copying,
                    left_out: Vec::new(),
                    gaps: Vec::new(),
                    histories: Vec::new(),
                    compared: None,
                };
                mirror.copies.insert(original.name, copied);
                self.put_mirror(mirror);
                Ok(topic)
            }
        }
    }

    fn copy_group(&mut self, name: &str, new: NewConsumerGroup) -> Result<Outcome, Rejection> {
        let mut mirror = self.mirror(name)?;
        if !self.catalog.consumers.contains_key(&new.name) {
            let group = self.create_consumer_group(new)?;
            mirror.followed.groups.insert(group.name.clone(), FollowedGroup::of(&group));
            self.put_consumer(ConsumerGroup { is_copied: true, ..group });
            self.put_mirror(mirror);
        }
        Ok(Outcome::Done)
    }

    fn check_copy(&self, mirror: &Mirror, original: &Original) -> Result<(), Rejection> {
        self.check_queues(original.queues)?;
        let name = &original.name;
        if self.catalog.cluster_id.is_some_and(|own| original.via.contains(&own)) {
            let why = format!("topic {name} came from this cluster: a mirror back would be a loop");
            return Err(Rejection::Invalid(why.into()));
        }
        if original.via.len() > MIRROR_HOPS_MAX {
            let why = format!(
                "topic {name} came through more than {MIRROR_HOPS_MAX} clusters: copy it from an earlier one"
            );
            return Err(Rejection::Invalid(why.into()));
        }
        if !mirror.copies.contains_key(name) && mirror.copies.len() >= MIRROR_COPIES_MAX {
            let why = format!("a mirror copies at most {MIRROR_COPIES_MAX} topics: create another mirror");
            return Err(Rejection::Full(why.into()));
        }
        Ok(())
    }

    fn new_copy(&mut self, original: &Original) -> Topic {
        let id = self.new_topic_id();
        let mut settings = TopicSettings::default();
        settings.change(original.settings.clone());
        let topic = Topic {
            id,
            name: original.name.clone(),
            kind: original.kind,
            queues: self.distribute_queues(id, original.kind, 0..original.queues),
            created_ms: self.progress.log_time_ms(),
            revision: 0,
            settings,
            spread: ordered(original),
            mapping: Mapping { keyed: original.keyed_queues, ..Mapping::default() },
        };
        self.put_topic(topic)
    }

    /// Adds the queues that the original got. Message groups use the same queues here as there.
    fn widen_copy(&mut self, topic: Topic, original: &Original) -> Result<Topic, Rejection> {
        let before = topic.queues.len() as u32;
        let mut changed = Topic { spread: ordered(original), ..topic.clone() };
        changed.mapping.keyed = original.keyed_queues;
        if original.queues > before {
            changed.queues.extend(self.distribute_queues(topic.id, topic.kind, before..original.queues));
        }
        if changed == topic {
            return Ok(topic);
        }
        changed.revision += 1;
        Ok(self.put_topic(changed))
    }

    fn promote(&mut self, name: &str, topic: Option<&str>, now: bool) -> Result<Outcome, Rejection> {
        let mut mirror = self.mirror(name)?;
        if mirror.paused && !now {
            return Err(Rejection::Invalid(errors::text!(
                "mirror {name} is paused, so its copies may lack messages: run `ledgermq mirror resume {name}` first, or \
                 promote with --now"
            )));
        }
        if let Some(topic) = topic.filter(|topic| !mirror.copies.contains_key(*topic)) {
            return Err(Rejection::Invalid(errors::text!("mirror {name} does not copy a topic {topic}")));
        }
        let wanted = mirror.copies.iter_mut().filter(|(copy, _)| topic.is_none_or(|topic| topic == *copy));
        for (_, copy) in wanted.filter(|(_, copy)| copy.is_written()) {
            // A repeated command may add `now`, and does not take it back.
            let before = matches!(copy.state, CopyState::Promoting { now: true });
            copy.state = CopyState::Promoting { now: now || before };
        }
        mirror.ended |= topic.is_none();
        self.put_mirror(mirror);
        Ok(Outcome::Done)
    }

    fn promoted(
        &mut self,
        name: &str,
        sealed: &[SealedCopy],
        left_behind: Vec<LeftBehind>,
        compared: Option<&Compared>,
    ) -> Result<Outcome, Rejection> {
        let mut mirror = self.mirror(name)?;
        // A later queue is not sealed, and a later spread was not compared. The next attempt lists again what stays behind.
        let by_id: BTreeMap<TopicId, &SealedCopy> = sealed.iter().map(|it| (it.topic, it)).collect();
        let has_grown = |topic: &Topic| by_id.get(&topic.id).is_some_and(|it| it.is_outdated(topic));
        if self.catalog.topics.values().any(|topic| has_grown(topic) && mirror.writes(topic)) {
            return Ok(Outcome::Done);
        }
        let at_ms = self.progress.log_time_ms();
        for (topic, copy) in mirror.copies.iter_mut().filter(|(_, copy)| copy.is_written()) {
            if let Some(SealedCopy { missing, answered, .. }) =
                sealed.iter().find(|it| it.topic == copy.topic)
            {
                copy.state = CopyState::Promoted { at_ms, missing: *missing, answered: *answered };
                copy.compared = compared.cloned();
                if let Some(source) = mirror.followed.topics.remove(topic) {
                    self.follow_finally(topic, &source);
                }
                self.note_promotion(topic, copy.topic);
            }
        }
        for item in left_behind {
            if !mirror.left_behind.contains(&item) {
                mirror.left_behind.push(item);
            }
        }
        match self.catalog.feature_level >= FeatureLevel::LAST_PROGRESS {
            true => LeftBehind::cut(&mut mirror.left_behind),
            // Replicas of older versions must keep the same items.
            false => mirror.left_behind.truncate(LEFT_BEHIND_MAX),
        }
        self.put_mirror(mirror);
        Ok(Outcome::Done)
    }

    /// The topic keeps the time itself, because its mirror can be deleted at once.
    fn note_promotion(&mut self, name: &str, id: TopicId) {
        let found = self.catalog.topics.get(name).filter(|topic| topic.id == id && topic.groups().len() > 1);
        if let Some(mut topic) = found.cloned()
            && self.catalog.feature_level >= FeatureLevel::PROMOTION_TIMES
        {
            topic.mapping.promoted_ms = self.progress.log_time_ms();
            self.put_topic(topic);
        }
    }

    /// Pauses all mirrors.
    pub(crate) fn pause_mirrors(&mut self) {
        for mirror in self.catalog.mirrors.clone().values() {
            self.put_mirror(Mirror { paused: true, ..mirror.clone() });
        }
    }

    fn mirror(&self, name: &str) -> Result<Mirror, Rejection> {
        let found = self.catalog.mirrors.get(name).cloned();
        found.ok_or_else(|| Rejection::Invalid(errors::text!("there is no mirror {name}")))
    }

    fn put_mirror(&mut self, mirror: Mirror) {
        if self.catalog.mirrors.get(&mirror.link.name) == Some(&mirror) {
            return;
        }
        self.put(CatalogKey::Mirror(&mirror.link.name), &mirror);
        Arc::make_mut(&mut self.change().mirrors).insert(mirror.link.name.clone(), mirror);
    }
}

fn check_patterns(new: &NewMirror) -> Result<(), Rejection> {
    if new.topics.len().max(new.groups.len()) > MIRROR_PATTERNS_MAX {
        let why = format!("a mirror names at most {MIRROR_PATTERNS_MAX} topics, and as many consumer groups");
        return Err(Rejection::Full(why.into()));
    }
    Ok(())
}

/// The value of [`Topic::spread`] for a copy.
fn ordered(original: &Original) -> u32 {
    if original.ordered_queues < original.queues { original.ordered_queues } else { 0 }
}
