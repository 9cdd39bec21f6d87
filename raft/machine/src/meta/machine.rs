//! The state machine of `meta`. It stores topics, consumer groups, nodes, broker groups and users as a [`Catalog`].
//!
//! Its commands are rare and can be large, so commands and rows are JSON.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use store::coding::Reader;
use store::tables::catalog::CatalogKey;
use store::tables::{RowKind, TableStore};

use super::access::AccessAction;
use super::counters::Counters;
use super::give_up::Successor;
use super::nodes::PlacementVersion;
use super::spread_steps::SpreadAction;
use crate::broker::each_row;
use crate::catalog::{Catalog, ConsumerGroup, NodeInfo, Topic, TopicType};
use crate::command::{Command, CommandError, Commands, encode_meta};
use crate::features::FeatureLevel;
use crate::limits::META_REQUESTS_MAX;
use crate::mirrors::catalog::MirrorAction;
use crate::names::{ClusterId, NodeId, RaftGroupId, TopicId};
use crate::outcome::Outcome;
use crate::progress::Progress;
use crate::request::{NewConsumerGroup, NewTopic, Rejection};
use crate::rules::keeping::{SubscriptionNote, Subscriptions};
use crate::settings::{GroupChange, TopicSettings};
use crate::{AppliedFrame, FrameContext, MachineFailure, StateMachine};

/// A command of `meta`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaCommand {
    /// Unique for a request. Its repetitions have the same value, and get the first one's outcome. 0 for none.
    pub request: u128,
    /// What to change.
    pub action: MetaAction,
}

/// The action of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MetaAction {
    /// Creates a topic, and returns it.
    CreateTopic(NewTopic),
    /// Changes a topic, and returns it.
    UpdateTopic {
        /// The topic's name.
        name: String,
        /// The new type, if it changes.
        kind: Option<TopicType>,
        /// The new number of queues, if it changes. It can only increase.
        queues: Option<u32>,
        /// Other changed settings.
        #[serde(default, skip_serializing_if = "TopicSettings::is_empty")]
        settings: TopicSettings,
    },
    /// As [`MetaAction::UpdateTopic`], but the type may change to or from lite. This action and the next one need
    /// [`FeatureLevel::TYPE_FENCES`].
    ChangeType {
        /// The topic's name.
        name: String,
        /// The new type.
        kind: TopicType,
        /// The new number of queues, if it changes.
        queues: Option<u32>,
        /// Other changed settings.
        settings: TopicSettings,
        /// The id and the revision with which all its broker groups have closed the topic.
        closed: (TopicId, u64),
    },
    /// Gives a topic a later revision, unless it has one, and returns it. No [`MetaAction::ChangeType`] for the given revision can
    /// succeed afterwards, so the broker groups may open the topic.
    EndTypeChange {
        /// The topic.
        topic: TopicId,
        /// The revision of a fence.
        revision: u64,
    },
    /// Deletes a topic, and returns it.
    DeleteTopic {
        /// The topic's name.
        name: String,
    },
    /// Spreads the message groups of a topic over more queues, and returns the topic.
    Spread(SpreadAction),
    /// Creates a consumer group and its topic of dead letters, and returns the group.
    CreateConsumer(NewConsumerGroup),
    /// Changes a consumer group, and returns it.
    UpdateConsumer {
        /// The consumer group's name.
        name: String,
        /// The changed settings.
        change: GroupChange,
    },
    /// Notes that a consumer group has read in a way that leaves no cursor, or that a subscription of it is deleted. It then keeps
    /// messages only in the topics to which it subscribes. Needs [`FeatureLevel::PULL_SUBSCRIPTIONS`].
    NoteRead {
        /// The consumer group. If it is deleted, nothing happens.
        consumer: crate::names::ConsumerGroupId,
    },
    /// Changes [`ConsumerGroup::skips`]. Needs [`FeatureLevel::LASTING_KEEPING`].
    NoteSkip {
        /// The consumer group. If it is deleted, nothing happens.
        consumer: crate::names::ConsumerGroupId,
        /// The topic.
        topic: crate::names::TopicId,
        /// The change.
        note: crate::rules::keeping::SkipNote,
    },
    /// Changes [`ConsumerGroup::subscribed`]. Needs [`FeatureLevel::LASTING_KEEPING`].
    NoteSubscriptions(SubscriptionNote, Subscriptions),
    /// Sets [`ConsumerGroup::keeps_failures`]. Needs [`FeatureLevel::LASTING_KEEPING`].
    KeepFailures(Vec<crate::names::ConsumerGroupId>),
    /// Deletes a consumer group, but not its dead letters, and returns it.
    DeleteConsumer {
        /// The consumer group's name.
        name: String,
    },
    /// As [`MetaAction::DeleteConsumer`], with its [own topics](ConsumerGroup::own_topics). Needs
    /// [`FeatureLevel::OWNERS`].
    DeleteConsumerAndTopics {
        /// The consumer group's name.
        name: String,
    },
    /// Stores the name and addresses of a node.
    RegisterNode(NodeInfo),
    /// Allocates an id for a new node.
    AdmitNode {
        /// The node's name and addresses, without an id.
        node: NodeInfo,
        /// Ids up to this one are in use, though `meta` may not know all of them yet.
        above: NodeId,
    },
    /// Removes a node, which must have no replica.
    RemoveNode {
        /// The node's id.
        node: NodeId,
    },
    /// As [`MetaAction::RemoveNode`], unless a replica was placed meanwhile: see [`PlacementVersion::outdated`]. Needs
    /// [`FeatureLevel::CHECKED_REMOVALS`].
    RemoveClearedNode {
        /// The node's id.
        node: NodeId,
        /// The version from before the caller removed the node's votes and replicas.
        seen: PlacementVersion,
    },
    /// Adds broker groups.
    AddGroups {
        /// Number of new groups.
        count: u32,
        /// Their first voters.
        founders: Vec<NodeId>,
        /// Whether only these nodes have replicas of them. If not, all nodes do.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        placed: bool,
    },
    /// Adds a node to the placement of a broker group, or removes it from there.
    Place {
        /// The broker group.
        group: RaftGroupId,
        /// The node.
        node: NodeId,
        /// Whether the node should have a replica. If not, its replica must be gone already.
        #[serde(rename = "holds")]
        placed: bool,
    },
    /// Adds a node to the placement of a broker group, unless other commands have filled it. Needs
    /// [`FeatureLevel::COUNTED_PLACEMENTS`].
    GrowPlacement {
        /// The broker group.
        group: RaftGroupId,
        /// The node.
        node: NodeId,
        /// The most nodes that the placement may have afterwards.
        nodes_max: usize,
    },
    /// Gives up a lost broker group with all that it stores. Its successor gets its queues, empty.
    GiveUpGroup {
        /// The broker group.
        group: RaftGroupId,
        /// Its successor.
        successor: Successor,
    },
    /// Executes an action whose new queues avoid some broker groups, unless there are no others.
    Avoiding {
        /// The broker groups without a leader.
        groups: Vec<RaftGroupId>,
        /// The action.
        action: Box<MetaAction>,
    },
    /// Sets the broker groups. All existing ones must be in the list.
    SetGroups(Vec<RaftGroupId>),
    /// Raises the feature level: from then on the logs may contain formats of this level. It never falls.
    RaiseFeatureLevel(FeatureLevel),
    /// Sets the cluster's id, unless it has one.
    SetClusterId(ClusterId),
    /// Sets [`Catalog::refuses_when_full`].
    RefuseWhenFull,
    /// Sets [`Catalog::marked_place`]. Needs [`FeatureLevel::MARKED_PLACE`].
    NoteMarkedPlace(u64),
    /// A restore appends this to the log of a backup. It deletes what is only true of the original cluster: its id, and from
    /// [`FeatureLevel::FRESH_RESTORE`] on its removed nodes, and the placements of its broker groups.
    Restored,
    /// The log continues from one replica, which may lack the last entries. Deletes the cluster's id, and skips the ids of topics
    /// and consumer groups that these entries may have allocated (rule R10).
    Recovered {
        /// The highest id of a topic that a broker group is known to use.
        topic: u32,
        /// The same for consumer groups.
        consumer: u32,
    },
    /// Users and their rules.
    Access(AccessAction),
    /// Mirrors of other clusters.
    Mirror(MirrorAction),
}

impl MetaCommand {
    /// The command's bytes in the log.
    pub fn encode(&self) -> Bytes {
        let json = serde_json::to_vec(&self.action).expect("an action has no map with odd keys");
        encode_meta(self.request, &json)
    }
}

/// The deterministic state machine of `meta`.
pub struct MetaMachine<T> {
    pub(crate) progress: Progress<T>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) counters: Counters,
    /// The broker groups that new queues avoid. Empty, except during [`MetaAction::Avoiding`].
    pub(crate) avoided: Vec<RaftGroupId>,
    /// The numbers and ids of recent requests, the oldest first.
    requests: VecDeque<(u64, u128)>,
    outcomes: BTreeMap<u128, Outcome>,
}

impl<T: TableStore> MetaMachine<T> {
    /// Opens the machine from its rows.
    ///
    /// # Errors
    /// The tables cannot be read, or are damaged.
    pub fn open(tables: T) -> Result<MetaMachine<T>, MachineFailure> {
        let mut catalog = Catalog::default();
        let mut counters = Counters::default();
        let mut requests = VecDeque::new();
        let mut outcomes = BTreeMap::new();
        let mut read = |key: &[u8], value: &[u8]| -> Option<()> {
            match CatalogKey::read(key)? {
                CatalogKey::Counters => counters = parse(value)?,
                CatalogKey::Topic(name) => {
                    catalog.topics.insert(name.to_string(), parse(value)?);
                }
                CatalogKey::Consumer(name) => {
                    catalog.consumers.insert(name.to_string(), parse(value)?);
                }
                CatalogKey::Node(_) => {
                    let node = parse::<NodeInfo>(value)?;
                    catalog.nodes.insert(node.id, node);
                }
                CatalogKey::User(name) => {
                    Arc::make_mut(&mut catalog.users).insert(name.to_string(), parse(value)?);
                }
                CatalogKey::Mirror(name) => {
                    Arc::make_mut(&mut catalog.mirrors).insert(name.to_string(), parse(value)?);
                }
                CatalogKey::EndedSessions(name) => {
                    Arc::make_mut(&mut catalog.ended_sessions).0.insert(name.to_string(), parse(value)?);
                }
                CatalogKey::Groups => catalog.groups = parse(value)?,
                CatalogKey::Request(number) => {
                    let mut reader = Reader::new(value);
                    let request = reader.u128()?;
                    outcomes.insert(request, Outcome::decode(reader.rest())?);
                    requests.push_back((number, request));
                }
            }
            Some(())
        };
        each_row(&tables, RowKind::Catalog, &mut read)?;
        each_row(&tables, RowKind::EndedSessions, &mut read)?;
        catalog.version = counters.catalog_version;
        catalog.removed_nodes.clone_from(&counters.removed_nodes);
        catalog.founders.clone_from(&counters.founders);
        catalog.feature_level = counters.feature_level;
        catalog.cluster_id = counters.cluster_id;
        catalog.refuses_when_full = counters.refuses_when_full;
        catalog.marked_place = counters.marked_place;
        catalog.placements.clone_from(&counters.placements);
        catalog.placement_version = counters.placement_version;
        catalog.retired.clone_from(&counters.retired);
        let progress = Progress::open(tables)?;
        Ok(MetaMachine {
            progress,
            catalog: Arc::new(catalog),
            counters,
            avoided: Vec::new(),
            requests,
            outcomes,
        })
    }

    /// The current catalog.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.catalog.clone()
    }

    fn apply_command(&mut self, command: Command) -> Result<Outcome, CommandError> {
        if command == Command::SetBack {
            // It took effect at the start of the frame.
            return Ok(Outcome::Done);
        }
        let Command::Meta { request, json } = command else {
            return Ok(invalid("the meta group takes only its own commands"));
        };
        if let Some(outcome) = self.outcomes.get(&request) {
            return Ok(outcome.clone());
        }
        let outcome = match serde_json::from_slice(&json) {
            Ok(action) => self.act(action).unwrap_or_else(Outcome::Rejected),
            Err(error) => match action_named(&json) {
                Some(action) => return Err(CommandError::UnknownAction { action }),
                None => return Ok(invalid(&format!("not a command of the meta group: {error}"))),
            },
        };
        self.remember(request, &outcome);
        Ok(outcome)
    }

    fn act(&mut self, action: MetaAction) -> Result<Outcome, Rejection> {
        let topic = |topic: Topic| Outcome::Topic(topic.into());
        let consumer = |consumer: ConsumerGroup| Outcome::Consumer(consumer.into());
        match action {
            MetaAction::CreateTopic(new) => self.create_topic(new).map(topic),
            MetaAction::UpdateTopic { name, kind, queues, settings } => {
                self.update_topic(&name, kind, queues, settings, None).map(topic)
            }
            MetaAction::ChangeType { name, kind, queues, settings, closed } => {
                self.update_topic(&name, Some(kind), queues, settings, Some(closed)).map(topic)
            }
            MetaAction::EndTypeChange { topic: id, revision } => {
                self.end_type_change(id, revision).map(topic)
            }
            MetaAction::DeleteTopic { name } => self.delete_topic(&name).map(topic),
            MetaAction::Spread(action) => self.spread(action).map(topic),
            MetaAction::CreateConsumer(new) => self.create_consumer_group(new).map(consumer),
            MetaAction::UpdateConsumer { name, change } => self.update_consumer(&name, change).map(consumer),
            MetaAction::NoteRead { consumer } => {
                self.note_read(consumer);
                Ok(Outcome::Done)
            }
            MetaAction::NoteSkip { consumer, topic, note } => {
                self.note_skip(consumer, topic, note);
                Ok(Outcome::Done)
            }
            MetaAction::NoteSubscriptions(note, pairs) => {
                self.note_subscriptions(note, &pairs);
                Ok(Outcome::Done)
            }
            MetaAction::KeepFailures(consumers) => {
                self.keep_failures(consumers);
                Ok(Outcome::Done)
            }
            MetaAction::DeleteConsumer { name } => self.delete_consumer(&name).map(consumer),
            MetaAction::DeleteConsumerAndTopics { name } => {
                self.delete_consumer_and_topics(&name).map(consumer)
            }
            MetaAction::RegisterNode(node) => self.register_node(node),
            MetaAction::AdmitNode { node, above } => self.admit_node(node, above),
            MetaAction::RemoveNode { node } => self.remove_node(node),
            MetaAction::RemoveClearedNode { node, seen } => self.remove_cleared_node(node, seen),
            MetaAction::AddGroups { count, founders, placed } => self.add_groups(count, founders, placed),
            MetaAction::Place { group, node, placed } => self.place(group, node, placed),
            MetaAction::GrowPlacement { group, node, nodes_max } => {
                self.grow_placement(group, node, nodes_max)
            }
            MetaAction::GiveUpGroup { group, successor } => self.give_up_group(group, successor),
            MetaAction::Avoiding { groups, action } => {
                self.avoided = groups;
                let outcome = self.act(*action);
                self.avoided.clear();
                outcome
            }
            MetaAction::SetGroups(groups) => self.set_groups(groups),
            MetaAction::RaiseFeatureLevel(level) => Ok(self.raise_feature_level(level)),
            MetaAction::SetClusterId(id) => Ok(self.set_cluster_id(id)),
            MetaAction::RefuseWhenFull => {
                self.counters.refuses_when_full = true;
                self.change().refuses_when_full = true;
                Ok(Outcome::Done)
            }
            MetaAction::NoteMarkedPlace(hash) => Ok(self.note_marked_place(hash)),
            MetaAction::Restored => Ok(self.forget_original()),
            MetaAction::Recovered { topic, consumer } => Ok(self.recover(topic, consumer)),
            MetaAction::Access(action) => self.change_access(action),
            MetaAction::Mirror(action) => self.change_mirror(action),
        }
    }

    pub(crate) fn put(&mut self, key: CatalogKey<'_>, value: &impl Serialize) {
        let json = serde_json::to_vec(value).expect("no map with odd keys");
        self.progress.batch().put(&key.bytes(), &json);
    }

    pub(crate) fn change(&mut self) -> &mut Catalog {
        Arc::make_mut(&mut self.catalog)
    }

    /// Stores the outcome for repetitions of the request. The row contains the text of a rejection: if two versions
    /// have different texts, replicas of these versions have different digests while the row exists (rule R4).
    fn remember(&mut self, request: u128, outcome: &Outcome) {
        if request == 0 {
            return;
        }
        self.counters.last_request += 1;
        let number = self.counters.last_request;
        let value = [&request.to_le_bytes()[..], &outcome.encode()].concat();
        self.progress.batch().put(&CatalogKey::Request(number).bytes(), &value);
        self.requests.push_back((number, request));
        self.outcomes.insert(request, outcome.clone());
        while self.requests.len() > META_REQUESTS_MAX {
            let (number, request) = self.requests.pop_front().expect("there is one");
            self.outcomes.remove(&request);
            self.progress.batch().delete(&CatalogKey::Request(number).bytes());
        }
    }
}

impl<T: TableStore> StateMachine for MetaMachine<T> {
    type Tables = T;

    fn apply(&mut self, frame: FrameContext, body: &Bytes) -> Result<AppliedFrame, MachineFailure> {
        self.progress.begin(&frame)?;
        let before = self.catalog.clone();
        if let Some(step) = self.progress.step_back(&frame, body) {
            self.set_back(step);
        }
        let mut applied = AppliedFrame::default();
        for command in Commands::new(body) {
            applied.outcomes.push(match command.and_then(|(_, command)| self.apply_command(command)) {
                Ok(outcome) => outcome,
                Err(source @ (CommandError::UnknownKind { .. } | CommandError::UnknownAction { .. })) => {
                    return Err(MachineFailure::Unreadable { index: frame.index, source });
                }
                Err(error) => invalid(&error.to_string()),
            });
        }
        if self.catalog != before {
            self.counters.catalog_version += 1;
            self.change().version = self.counters.catalog_version;
            applied.effects.catalog_changed = true;
        }
        let counters = self.counters.clone();
        self.put(CatalogKey::Counters, &counters);
        self.progress.commit(&frame)?;
        Ok(applied)
    }

    fn progress(&self) -> &Progress<T> {
        &self.progress
    }

    fn progress_mut(&mut self) -> &mut Progress<T> {
        &mut self.progress
    }
}

fn parse<V: DeserializeOwned>(json: &[u8]) -> Option<V> {
    serde_json::from_slice(json).ok()
}

/// The name of an unknown action: `"name"` or `{"name": ...}`.
fn action_named(json: &[u8]) -> Option<String> {
    match serde_json::from_slice(json).ok()? {
        serde_json::Value::String(name) => Some(name),
        serde_json::Value::Object(action) if action.len() == 1 => action.keys().next().cloned(),
        _ => None,
    }
}

fn invalid(why: &str) -> Outcome {
    Outcome::Rejected(Rejection::Invalid(why.into()))
}
