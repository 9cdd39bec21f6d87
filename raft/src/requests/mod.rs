//! Requests of clients and administrators for topics, messages, consumer groups and users.
//!
//! Each request becomes commands for the logs of Raft groups, or queries to their leaders.

pub(crate) mod access;
pub(crate) mod ask;
mod batch;
mod by_queue;
pub(crate) mod catalog;
pub(crate) mod claims;
pub(crate) mod confirmed_catalog;
pub(crate) mod cursors;
pub(crate) mod cut;
pub(crate) mod dead_letters;
pub(crate) mod delivery_journal;
mod disk_room;
mod ended_calls;
pub(crate) mod expected;
pub(crate) mod find;
pub(crate) mod find_dead;
pub(crate) mod find_frame;
mod find_id;
pub(crate) mod find_key;
mod find_records;
pub(crate) mod flow;
mod forwarded;
mod handover;
pub(crate) mod lag;
pub(crate) mod leader_filter;
pub(crate) mod leases;
mod lines;
mod load;
pub(crate) mod newest;
pub(crate) mod old_messages;
mod poll;
pub(crate) mod publish;
pub(crate) mod pull;
mod purge;
pub(crate) mod rate;
pub(crate) mod read;
mod read_grants;
mod read_room;
pub(crate) mod receive;
mod records;
pub(crate) mod spread;
mod subscriptions;
pub(crate) mod timers;
pub(crate) mod transactions;
mod type_change;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};

use machine::names::{ConsumerGroupId, TopicId};
use proto::peer;

use crate::options::{NodeOptions, TransactionChecks};
use crate::platform;
use crate::requests::claims::Claims;
use crate::requests::ended_calls::EndedCalls;
use crate::requests::flow::Marked;
use crate::requests::lines::Lines;
use crate::requests::read_grants::ReadGrants;
use crate::requests::read_room::ReadRoom;
use crate::requests::transactions::Clients;
use crate::routing::Router;
use crate::space::Space;
use crate::spans::{SpanContext, SpanSink, TraceScope};
use crate::tier::reader::TierReader;

/// Sends, receives and acknowledges messages.
#[derive(Clone, Copy)]
pub struct Messages<'a> {
    router: &'a Router,
    requests: &'a Requests,
}

/// Topics, consumer groups and users: the catalog that `meta` stores.
#[derive(Clone, Copy)]
pub struct Topics<'a> {
    router: &'a Router,
    requests: &'a Requests,
}

/// Progress of consumer groups in the queues of topics.
#[derive(Clone, Copy)]
pub struct Offsets<'a> {
    router: &'a Router,
    requests: &'a Requests,
}

/// Finds messages and what happened to them.
#[derive(Clone, Copy)]
pub struct Search<'a> {
    router: &'a Router,
    requests: &'a Requests,
}

/// The state that requests share.
pub(crate) struct Requests {
    pub(crate) space: Space,
    /// The object store with old messages. `None`: this node has no place for them.
    pub(crate) tier: Option<Arc<TierReader>>,
    paused: Marked<ConsumerGroupId>,
    /// The topics that keep unacknowledged messages.
    keeping: Marked<TopicId>,
    claims: Claims,
    lines: Lines,
    ended_calls: EndedCalls,
    /// See [`receive::PollCounts`].
    looks: AtomicU64,
    relayed_records: AtomicU64,
    read_room: ReadRoom,
    read_grants: ReadGrants,
    /// Counts the reads of several queues, so that each begins with another queue.
    read_turn: AtomicU64,
    /// The clients of this node. Set when its client edge starts.
    clients: OnceLock<Weak<dyn Clients>>,
    /// Receives the spans of traced requests, if tracing is on.
    spans: OnceLock<Arc<dyn SpanSink>>,
    transaction_checks: TransactionChecks,
    pub(crate) router: Arc<Router>,
}

impl Requests {
    pub(crate) fn new(options: &NodeOptions, router: &Arc<Router>) -> Requests {
        Requests {
            space: Space::new(platform::disk(), &options.data),
            tier: TierReader::configured(options.tuning.tier.clone(), &options.data),
            paused: Marked::paused(),
            keeping: Marked::keeping(),
            claims: Claims::default(),
            lines: Lines::default(),
            ended_calls: EndedCalls::default(),
            looks: AtomicU64::new(0),
            relayed_records: AtomicU64::new(0),
            read_room: ReadRoom::new(),
            read_grants: ReadGrants::default(),
            read_turn: AtomicU64::new(0),
            clients: OnceLock::new(),
            spans: OnceLock::new(),
            transaction_checks: options.transaction_checks,
            router: router.clone(),
        }
    }

    pub(crate) fn messages(&self) -> Messages<'_> {
        Messages { router: &self.router, requests: self }
    }

    pub(crate) fn topics(&self) -> Topics<'_> {
        Topics { router: &self.router, requests: self }
    }

    pub(crate) fn offsets(&self) -> Offsets<'_> {
        Offsets { router: &self.router, requests: self }
    }

    pub(crate) fn search(&self) -> Search<'_> {
        Search { router: &self.router, requests: self }
    }

    /// Only the first call has an effect.
    pub(crate) fn set_clients(&self, clients: Weak<dyn Clients>) {
        let _ = self.clients.set(clients);
    }

    /// Only the first call has an effect.
    pub(crate) fn record_spans(&self, sink: Arc<dyn SpanSink>) {
        let _ = self.spans.set(sink);
    }

    /// The trace scope of a request that a peer traces. `None` if this node records no spans.
    pub(crate) fn trace_scope_of(&self, span: Option<&peer::SpanContext>) -> Option<TraceScope> {
        let span = span?;
        Some(TraceScope::new(self.spans.get()?.clone(), SpanContext::of_peer(span)))
    }
}
