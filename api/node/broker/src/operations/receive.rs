//! Leases messages, after a wait if there are none.

use std::cmp::Reverse;
use std::pin::pin;
use std::time::Duration;

use machine::catalog::{ConsumerGroup, Topic, TopicType};
use machine::features::FeatureLevel;
use machine::hash::hash64;
use machine::request::{Delivered, Isolation, LargeBatch, Receive, RequestError, TopicRules};
use tokio::time::Instant;
use wire::limits::WORKER_LEASE_MIN;
use wire::values::Millis;

use super::received::Received;
use super::{Client, Consumer};
use crate::caller::ClientLanguage;
use crate::check::Rules;
use crate::connections::usage::{LimitedResource, Reservation};
use crate::delivery::batch_size::{Room, size_in};
use crate::delivery::call::{Call, next_sender};
use crate::delivery::dead_letter_origin;
use crate::delivery::filter::{self, Expression};
use crate::delivery::groups;
use crate::delivery::long_poll::{PollBounds, Polling, polling};
use crate::delivery::settings;
use crate::delivery::undelivered::{Poller, Unanswered, Unsent};
use crate::delivery::waiting_filters::{WaitingFilter, outdated_or};
use crate::limits::{AUTO_RENEW_LEASE, INVISIBLE_MAX, INVISIBLE_MIN, OUTDATED_RECEIVE_MIN};
use crate::message::publish::lite_group;
use crate::session::lite::LiteSubscription;
use crate::traces::calls::{self, About, Deliveries};
use crate::{Broker, Fault, ended, resolve};
use machine::request::Filter;

/// The messages that a consumer wants to lease.
#[derive(Default)]
pub struct ReceiveRequest {
    /// The queue that it asks for. Most consumers read all queues even so.
    pub queue: Option<u32>,
    /// Maximum number of messages.
    pub max: i32,
    /// Maximum bytes of their records, if the protocol limits an answer. It must have room for the longest record.
    pub bytes_max: Option<usize>,
    /// The time of the leases. `None`: the broker renews them while the client is online.
    pub lease: Option<Duration>,
    /// A receive that repeats this id gets the same messages again.
    pub attempt_id: Option<String>,
    /// Which messages.
    pub filter: Expression,
    /// How long to wait for a message. `None`: as long as the caller's time limit allows.
    pub wait: Option<Duration>,
    /// With [`Rules::Broker`] a wait and a lease can be as short as the client wants, and the consumer group may read other
    /// topics without leases.
    pub rules: Rules,
    /// Whether other workers may have the same client id.
    pub shares_id: bool,
    /// Whether the protocol answers an [outage](Fault::is_outage) with "no message". The client then does not repeat its attempt.
    pub hides_outage: bool,
}

impl Consumer<'_> {
    /// Finds the topic and the consumer group, and creates the group if that is allowed. The topic may be one that its first
    /// message will create; then the group may be missing, too.
    ///
    /// # Errors
    /// If one of them does not exist, and may not be created.
    pub async fn subscribe(&self, deadline: Instant) -> Result<(Topic, Option<ConsumerGroup>), Fault> {
        let Client { broker, caller, .. } = self.client;
        let topic = resolve::topic_or_plan(broker, caller, &self.topic, deadline).await?;
        let group = match resolve::is_planned(&topic) {
            true => {
                resolve::waiting_consumer(broker, caller, &self.group, self.needs_order(), deadline).await?
            }
            false => Some(self.group(topic.kind == TopicType::Fifo, deadline).await?),
        };
        Ok((topic, group))
    }

    /// Finds the consumer group, or creates it: see [`resolve::consumer`].
    pub async fn group(&self, fifo: bool, deadline: Instant) -> Result<ConsumerGroup, Fault> {
        let Client { broker, caller, .. } = self.client;
        if let Some(group) = broker.node.catalog().consumers.get(&self.group) {
            return Ok(group.clone());
        }
        resolve::consumer(broker, caller, &self.group, fifo || self.needs_order(), deadline).await
    }

    /// Whether the client's settings name a FIFO topic for this consumer group. A request for any of its topics can create the
    /// group, so the topic of one request must not decide alone.
    fn needs_order(&self) -> bool {
        let Client { broker, id, .. } = &self.client;
        let role = broker.clients.sessions.role(id);
        role.is_some_and(|role| role.group == *self.group && resolve::reads_fifo_topic(broker, &role))
    }

    /// Leases messages.
    ///
    /// # Errors
    /// [`Fault::NoMessage`] if none came in time; others if the request exceeds a limit, or no broker group answers.
    pub async fn receive(&self, request: ReceiveRequest) -> Result<Received, Fault> {
        let (Client { broker, caller, .. }, topic, group) = (&self.client, &*self.topic, &*self.group);
        let about = About { operation: "receive", topic, group: Some(group), ..About::default() };
        let call = calls::open(broker, caller, &about, None);
        let spans = Deliveries::begin(broker, topic, group, &call);
        let received = call.around(pin!(self.poll(request, spans))).await;
        received.inspect_err(|fault| broker.note_refused_read(topic, group, fault))
    }

    async fn poll(&self, request: ReceiveRequest, spans: Option<Deliveries>) -> Result<Received, Fault> {
        let (Client { broker, caller, .. }, client_id) = (&self.client, &*self.client.id);
        // The steps before the first receive can wait, and a repeat can begin meanwhile.
        let sender = next_sender();
        let is_strict = request.rules == Rules::Proxy;
        // Scripts for released versions may rely on the shortest poll when they ask for less.
        let is_exact =
            !is_strict || caller.is_own || caller.is_worker() && request.wait == Some(Duration::ZERO);
        let bounds = PollBounds {
            min: Duration::from_millis(if is_exact { 0 } else { broker.options.limits.long_poll_min_ms }),
            max: Duration::from_millis(broker.options.limits.long_poll_max_ms),
        };

        let Polling { wait, deadline } = polling(request.wait, caller.timeout, bounds)?;
        let is_short =
            caller.is_worker() && wait < Duration::from_millis(broker.options.limits.long_poll_min_ms);
        let start = Instant::now();
        let (wait_until, deadline) = (start + wait, start + deadline);
        let invisible = invisible(&request, caller.is_worker())?;
        let tags = filter::parse(&request.filter)?;
        request.filter.log_warning(&self.topic, &self.group);
        let _room = broker.usage.reserve(caller.peer(), LimitedResource::LongPolls, 1)?;
        let room = Room::of(broker, caller, request.max)?;
        // Workers can share an id, and take an empty answer for an empty queue. A pop follows the heartbeats of its client.
        let waiting = (is_strict && !caller.is_worker())
            .then(|| broker.clients.waiting_filters.begin(client_id, &self.group, &self.topic, &tags));
        let is_outdated = || waiting.as_ref().is_some_and(WaitingFilter::is_outdated);
        self.client.seen();
        let mut announced = broker.changed_settings.subscribe();
        let subscribed = self.subscribe(deadline).await?;
        self.note_worker(Some(&request.filter));
        let (mut topic, mut consumer) = match subscribed {
            (topic, Some(consumer)) if !resolve::is_planned(&topic) => (topic, consumer),
            _ => {
                let created = resolve::created_topic(broker, &self.topic, wait_until);
                let topic = self.while_admitted(async { created.await.ok_or(Fault::NoMessage) }).await?;
                let consumer = self.group(topic.kind == TopicType::Fifo, deadline).await?;
                (topic, consumer)
            }
        };
        if is_strict
            && let Some(protocol) = broker.clients.protocols.all().iter().find(|it| it.reads(&consumer.name))
        {
            return Err(Fault::Forbidden(errors::group_read_otherwise(&consumer.name, protocol.name())));
        }
        let subscribes = !consumer.settings.paused || topic.settings.keeps_unacknowledged();
        let reading = broker.readers.begin(consumer.id, topic.id, subscribes);
        ended::before_subscription(broker, (&consumer, &topic), reading.is_first, false, deadline).await?;

        let can_repeat = request.attempt_id.as_ref().is_some_and(|id| !id.is_empty());
        let has_sender = can_repeat && broker.node.catalog().feature_level >= FeatureLevel::WITHDRAWALS;
        let call = Call {
            can_repeat,
            sender: if has_sender { sender } else { 0 },
            is_renewed: request.lease.is_none(),
        };
        let attempt = attempt(request.attempt_id.as_deref());
        let wanted_in = |topic: &Topic, consumer: &ConsumerGroup| Wanted {
            queue: polled_queue(&request, topic, consumer.fifo),
            max: room.small,
            large: room.large(topic, consumer, &tags, call.is_renewed),
            bytes_max: request.bytes_max,
            invisible,
            auto_renew: call.is_renewed,
            client: hash64(client_id.as_bytes()),
            attempt,
            sender: call.sender,
            filter: &tags,
            // The push consumers for Go continue with a batch while a failed message waits for its retry. That for lite topics
            // chooses its own lease.
            one_per_group: consumer.fifo
                && caller.language == ClientLanguage::Go
                && (call.is_renewed || topic.kind == TopicType::Lite),
            // The command line handles one message at a time, but can keep its leases.
            isolation: match (consumer.settings.isolate_retries, request.shares_id || caller.wants_remarks) {
                (false, _) => Isolation::None,
                (true, true) => Isolation::Receive,
                (true, false) => Isolation::Client,
            },
        };
        let poller = Poller::new(broker, caller, call);
        let (mut unanswered, until) = (Unanswered::new(poller.clone()), (wait_until, deadline));
        let received = async {
            loop {
                let wanted = wanted_in(&topic, &consumer);
                let receives = receives(broker, &topic, &consumer, &wanted, deadline).await?;
                let changed = settings::changed(&broker.node, &mut announced, (&topic, &consumer), until);
                let changed = outdated_or(waiting.as_ref(), changed);
                let found = match topic.kind {
                    TopicType::Lite => {
                        let whose = (client_id, &topic, &consumer);
                        receive_lite(broker, &mut unanswered, whose, &receives, until, changed).await
                    }
                    _ => {
                        groups::receive(&broker.node, &mut unanswered, &receives, until, is_short, changed)
                            .await
                    }
                };
                if let Some(found) = found? {
                    return Ok::<_, Fault>(found);
                }
                if is_outdated() {
                    return Ok(Vec::new());
                }
                match settings::present(&broker.node, &topic, &consumer) {
                    Some(present) => (topic, consumer) = present,
                    // One of them was deleted. The client's next receive looks the names up again.
                    None => return Ok(Vec::new()),
                }
            }
        };
        // A worker takes the empty answer to a poll without a wait for an empty queue. So such a poll finishes, like any other call.
        let must_finish = caller.is_worker() && wait.is_zero();
        let delivered = tokio::select! {
            biased;
            delivered = self.while_admitted( received) => delivered,
            error = broker.node.failed_alone() => Err(error.into()),
            // A stopping node ends its long polls; the clients use another node.
            () = broker.stopping.cancelled(), if !must_finish => Ok(Vec::new()),
        };
        let seems_empty = request.hides_outage && delivered.as_ref().is_err_and(Fault::is_outage);
        unanswered.answered(delivered.is_ok() || seems_empty);
        let delivered = delivered?;
        if delivered.is_empty() {
            if is_outdated() {
                tokio::time::sleep_until(wait_until.min(start + OUTDATED_RECEIVE_MIN)).await;
            }
            return Err(Fault::NoMessage);
        }
        let (delivered, unread) = self.reserve(Unsent::new(poller, delivered), room.small.into())?;
        let (count, bytes) = (delivered.as_slice().len(), unread.amount());
        broker.traffic.delivered(count, bytes);
        broker.counts.delivered(topic.id, Some(consumer.id), count, bytes);
        let attempts =
            dead_letter_origin::attempts(&broker.node, &topic, delivered.as_slice(), deadline).await;
        Ok(Received { unsent: delivered, lease: invisible, is_fifo: consumer.fifo, attempts, unread, spans })
    }

    /// Counts the records until the client has read them. Other receives may have used the room meanwhile. Then a large batch
    /// shrinks to its first `small` messages. The messages without room are released.
    fn reserve(&self, mut delivered: Unsent, small: usize) -> Result<(Unsent, Reservation), Fault> {
        let Client { broker, caller, .. } = &self.client;
        loop {
            match broker.usage.reserve(caller.peer(), LimitedResource::AnswerBytes, delivered.bytes()) {
                Ok(unread) => return Ok((delivered, unread)),
                Err(_) if delivered.as_slice().len() > small => delivered.release_after(small),
                Err(fault) => {
                    delivered.release();
                    return Err(fault);
                }
            }
        }
    }
}

/// The request of a consumer to each broker group.
struct Wanted<'a> {
    queue: Option<u32>,
    max: u16,
    large: Option<LargeBatch>,
    bytes_max: Option<usize>,
    invisible: Duration,
    auto_renew: bool,
    client: u64,
    attempt: u64,
    sender: u64,
    filter: &'a Filter,
    isolation: Isolation,
    one_per_group: bool,
}

/// Whether the push consumers of a consumer group read each queue separately. The levels of a priority topic are read together:
/// the highest one comes first. Lite topics have queues of their own.
pub fn reads_by_queue(topic: &Topic, fifo: bool) -> bool {
    fifo && !matches!(topic.kind, TopicType::Priority | TopicType::Lite)
}

/// The queue that the request reads; `None`: all queues. Only the push consumer of a FIFO group reads single queues. Other
/// clients read all queues, whatever id they send. A simple consumer rotates through the queues of its route, which stand for
/// nodes, and would wait at an empty queue while another has messages.
fn polled_queue(request: &ReceiveRequest, topic: &Topic, fifo: bool) -> Option<u32> {
    let is_single = match request.rules {
        Rules::Proxy => reads_by_queue(topic, fifo) && request.lease.is_none(),
        // These clients name a queue only if they mean it.
        Rules::Broker | Rules::Exported => reads_by_queue(topic, true),
    };
    request.queue.filter(|number| is_single && (*number as usize) < topic.queues.len())
}

fn invisible(request: &ReceiveRequest, is_worker: bool) -> Result<Duration, Fault> {
    let Some(asked) = request.lease else { return Ok(AUTO_RENEW_LEASE) };
    let (name, shortest) = match request.rules {
        Rules::Proxy if is_worker => ("lease", WORKER_LEASE_MIN),
        Rules::Proxy => ("invisible duration", INVISIBLE_MIN),
        Rules::Broker | Rules::Exported => ("invisible duration", Duration::from_millis(1)),
    };
    if (shortest..=INVISIBLE_MAX).contains(&asked) {
        return Ok(asked);
    }
    Err(Fault::IllegalInvisibleTime(errors::text!(
        "the {name} is {}; it must be between {} and {}",
        Millis(asked.as_millis() as u64),
        Millis(shortest.as_millis() as u64),
        Millis(INVISIBLE_MAX.as_millis() as u64)
    )))
}

/// The number of this receive attempt: a repeated attempt gets the same batch again. Never 0.
fn attempt(attempt_id: Option<&str>) -> u64 {
    match attempt_id.filter(|id| !id.is_empty()) {
        Some(id) => hash64(id.as_bytes()),
        None => rand::random::<u64>().max(1),
    }
}

/// Creates one receive for each broker group. The attempt number rotates the order of groups and queues: a repeated attempt
/// reads in the same order, and different attempts spread over them.
async fn receives(
    broker: &Broker,
    topic: &Topic,
    consumer: &ConsumerGroup,
    wanted: &Wanted<'_>,
    deadline: Instant,
) -> Result<Vec<Receive>, Fault> {
    let mut groups = match wanted.queue {
        Some(number) => vec![topic.queues[number as usize]],
        None => topic.groups(),
    };
    let turn = wanted.attempt as usize % groups.len().max(1);
    groups.rotate_left(turn);
    let dead_letters = resolve::dead_letter_queues(&broker.node, consumer, &groups, deadline).await?;
    let level = broker.node.catalog().feature_level;
    let rules = TopicRules {
        by_priority: topic.kind == TopicType::Priority,
        ttl_ms: topic.settings.ttl_ms.unwrap_or(0),
        // The node sets it if all nodes support it.
        lone_retries: false,
        isolation: wanted.isolation,
        sender: wanted.sender,
        notes_read: level >= FeatureLevel::PULL_SUBSCRIPTIONS,
        one_per_group: wanted.one_per_group && level >= FeatureLevel::UNORDERED_BATCHES,
        ..TopicRules::default()
    };
    let interval_ns = match consumer.settings.rate() {
        None => 0,
        Some(_) => broker.node.messages().interval_ns(consumer, topic).await,
    };
    let start = broker.node.catalog().start_of(consumer, topic);
    let receive = |(group, dead_letters)| {
        let mut queues: Vec<u32> = match wanted.queue {
            Some(number) => vec![number],
            None => topic.queues_of(group).map(|queue| queue.number).collect(),
        };
        if topic.kind == TopicType::Priority {
            queues.sort_unstable_by_key(|number| Reverse(*number));
        } else {
            let turn = (wanted.attempt >> 32) as usize % queues.len().max(1);
            queues.rotate_left(turn);
        }
        Receive {
            consumer: consumer.id,
            topic: topic.id,
            group,
            queues,
            max: wanted.max,
            invisible_ms: wanted.invisible.as_millis() as u64,
            fifo: consumer.fifo,
            auto_renew: wanted.auto_renew,
            client: wanted.client,
            attempt: wanted.attempt,
            filter: wanted.filter.clone(),
            max_attempts: consumer.max_attempts,
            start,
            dead_letters,
            in_flight_max: consumer.settings.in_flight_max,
            interval_ns,
            rules: TopicRules {
                size: size_in(&broker.node, wanted.max, wanted.large, wanted.bytes_max),
                ..rules
            },
            lite: None,
        }
    };
    Ok(groups.into_iter().zip(dead_letters).map(receive).collect())
}

/// Receives from the lite topics that the client subscribes to. Returns `None` if the subscription or a setting changes
/// during the wait.
async fn receive_lite(
    broker: &Broker,
    unanswered: &mut Unanswered,
    (client_id, topic, consumer): (&str, &Topic, &ConsumerGroup),
    receives: &[Receive],
    until: (Instant, Instant),
    settings_changed: impl Future<Output = ()>,
) -> Result<Option<Vec<Delivered>>, RequestError> {
    let changes = broker.clients.lite.changes_of(client_id);
    let mut resubscribed = pin!(changes.notified());
    resubscribed.as_mut().enable();
    let subscription = broker.clients.lite.of(client_id, topic.id, consumer.id);
    let receives = of_lite_topics(topic, receives, &subscription);
    let changed = async {
        tokio::select! {
            biased;
            () = resubscribed => {}
            () = settings_changed => {}
        }
    };
    groups::receive_unless(&broker.node, unanswered, &receives, until, false, changed).await
}

/// Limits the receives to the lite topics that the client subscribes to.
fn of_lite_topics(topic: &Topic, receives: &[Receive], subscription: &LiteSubscription) -> Vec<Receive> {
    let by_start = subscription.by_start();
    let one = |receive: &Receive| {
        let group = receive.group;
        let receive = receive.clone();
        // As with queues: the first one can have enough messages for every attempt.
        let turn = (receive.attempt >> 16) as usize % by_start.len().max(1);
        let (later, first) = by_start.split_at(turn);
        first.iter().chain(later).filter_map(move |(start, hashes)| {
            let here = hashes.iter().copied().filter(|hash| lite_group(topic, *hash) == group);
            let lite: Vec<u64> = here.collect();
            let (queues, start) = (Vec::new(), *start);
            (!lite.is_empty()).then(|| Receive { queues, start, lite: Some(lite), ..receive.clone() })
        })
    };
    receives.iter().flat_map(one).collect::<Vec<_>>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asking(id: i32, auto_renew: bool) -> ReceiveRequest {
        let lease = (!auto_renew).then_some(Duration::ZERO);
        ReceiveRequest { queue: id.try_into().ok(), lease, ..ReceiveRequest::default() }
    }

    #[test]
    fn only_a_fifo_push_consumer_reads_one_queue() {
        let topic = crate::message::publish::tests::topic();
        assert_eq!(polled_queue(&asking(2, true), &topic, true), Some(2));
        assert_eq!(polled_queue(&asking(-1, true), &topic, true), None);
        assert_eq!(polled_queue(&asking(2, false), &topic, true), None);
        assert_eq!(polled_queue(&asking(2, true), &topic, false), None);
        assert_eq!(polled_queue(&asking(4, true), &topic, true), None);
        let levels = Topic { kind: TopicType::Priority, ..topic };
        assert_eq!(polled_queue(&asking(2, true), &levels, true), None);
        let lite = Topic { kind: TopicType::Lite, ..levels };
        assert_eq!(polled_queue(&asking(2, true), &lite, true), None);
    }

    #[test]
    fn a_lease_lasts_10_seconds_to_12_hours_unless_the_server_renews_it() {
        let with =
            |seconds| ReceiveRequest { lease: Some(Duration::from_secs(seconds)), ..asking(-1, false) };
        assert_eq!(invisible(&with(10), false), Ok(Duration::from_secs(10)));
        assert_eq!(invisible(&with(43_200), false), Ok(Duration::from_secs(43_200)));
        for bad in [with(9), with(43_201), asking(-1, false)] {
            assert!(matches!(invisible(&bad, false), Err(Fault::IllegalInvisibleTime(_))));
        }
        assert_eq!(invisible(&asking(-1, true), false), Ok(Duration::from_secs(60)));
    }

    #[test]
    fn the_same_attempt_has_the_same_name_and_none_is_0() {
        assert_eq!(attempt(Some("a")), attempt(Some("a")));
        assert_ne!(attempt(Some("a")), attempt(Some("b")));
        assert!((0..100).all(|_| attempt(None) != 0 && attempt(Some("")) != 0));
    }
}
