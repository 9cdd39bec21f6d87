//! `ledgermq dlq retry`, `dlq resend` and `dlq discard`

use std::collections::{BTreeMap, BTreeSet};

use client::access::{Broker, ClientError};
use machine::catalog::DEAD_LETTERS_PREFIX;
use proto::admin;
use proto::admin::resend_result::Kind;
use serde_json::{Value, json};
use terminal::CommonArgs;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, note, progress};
use terminal::target::ADMIN_TIMEOUT;
use wire::plural::{counted, counted_were};

use super::dlq::{LettersArgs, collect, handling, nothing};
use super::jobs::Jobs;
use super::limits::DEAD_LETTERS_AT_ONCE;
use super::work_queues;

/// What an operator does with a dead letter. Each one is handled only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Retry,
    Resend,
    Discard,
}

impl Action {
    /// The state of a dead letter afterwards.
    pub fn done(self) -> &'static str {
        match self {
            Action::Retry => "retried",
            Action::Resend => "resent",
            Action::Discard => "discarded",
        }
    }

    async fn call(
        self,
        broker: &Broker,
        group: &str,
        letters: &[&admin::DeadLetter],
    ) -> Result<Vec<admin::ResendResult>, ClientError> {
        let place = |letter: &admin::DeadLetter| admin::DeadLetterPlace {
            queue: letter.queue,
            offset: letter.offset,
            // A list of places has no message ids.
            message_id: None,
            dead_lettered_unix_ms: Some(letter.dead_lettered_unix_ms),
        };
        let places = letters.iter().copied().map(place).collect();
        let request =
            admin::ResendDeadLettersRequest { group: group.to_owned(), places, refusals_as_results: true };
        let (mut service, request) = (broker.admin(), broker.headers.request(request, ADMIN_TIMEOUT));
        let answer = match self {
            Action::Retry => service.retry_dead_letters(request).await,
            Action::Resend => service.resend_dead_letters(request).await,
            Action::Discard => service.discard_dead_letters(request).await,
        };
        Ok(broker.answer(answer)?.results)
    }
}

/// Retries the selected dead letters, and prints their numbers.
pub async fn retry(selected: &LettersArgs, common: &CommonArgs) -> Result<(), Failure> {
    apply(Action::Retry, select(Action::Retry, selected, common).await?, &selected.group, common).await
}

/// Discards the dead letters that the question has counted, and none that arrive while it waits for the answer.
pub async fn discard(
    selected: &LettersArgs,
    confirm: ConfirmArgs,
    common: &CommonArgs,
) -> Result<(), Failure> {
    let group = &selected.group;
    // A missing --yes is reported even if no node answers.
    let found = select(Action::Discard, selected, common).await;
    let which = match &found {
        Ok(found) => counted(found.letters.len(), "open dead letter"),
        Err(_) if selected.all => "all dead letters".to_owned(),
        Err(_) => "the selected dead letters".to_owned(),
    };
    confirm.confirm(&format!(
        "This discards {which} of consumer group {group}: they cannot be retried afterwards."
    ))?;
    apply(Action::Discard, found?, group, common).await
}

/// Resends the selected dead letters. The warnings about their topics come before the question.
pub async fn resend(
    selected: &LettersArgs,
    confirm: ConfirmArgs,
    common: &CommonArgs,
) -> Result<(), Failure> {
    let group = &selected.group;
    // A missing --yes is reported even if no node answers.
    let found = select(Action::Resend, selected, common).await;
    if let Ok(found) = &found {
        warn_of_topics(&found.broker, &found.letters).await;
    }
    confirm.confirm(&format!(
        "This resends dead letters of consumer group {group} to all consumer groups of their topics. \
         `ledgermq dlq retry` would give them to {group} alone."
    ))?;
    apply(Action::Resend, found?, group, common).await
}

/// The result of [`open_letters`], and the broker that listed them.
struct Found {
    broker: Broker,
    letters: Vec<admin::DeadLetter>,
    tally: Tally,
}

async fn select(action: Action, selected: &LettersArgs, common: &CommonArgs) -> Result<Found, Failure> {
    let broker = common.target.connect().await?;
    match action {
        Action::Retry => work_queues::require(&broker, "`dlq retry`").await?,
        Action::Discard => work_queues::require(&broker, "`dlq discard`").await?,
        Action::Resend => {}
    }
    let (letters, tally) = open_letters(&broker, selected).await?;
    Ok(Found { broker, letters, tally })
}

async fn apply(action: Action, found: Found, group: &str, common: &CommonArgs) -> Result<(), Failure> {
    let Found { broker, letters, mut tally } = found;
    let done = action.done();
    let bar = progress(letters.len() as u64, done);
    let mut reasons = BTreeSet::new();
    let mut advice = BTreeMap::<String, u64>::new();
    for batch in letters.chunks(DEAD_LETTERS_AT_ONCE) {
        let mut open: Vec<&admin::DeadLetter> = batch.iter().collect();
        // The node waits for a quota before it answers, so this loop needs no pause.
        while !open.is_empty() {
            let results = action.call(&broker, group, &open).await.map_err(|error| {
                bar.finish_and_clear();
                print_advice(&advice);
                Failure::Failed(format!("{error}; {} of {} were {done}.", tally.done, letters.len()))
                    .advise(format!("Repeat the command within ten minutes: then none is {done} twice"))
            })?;
            for (letter, result) in std::mem::take(&mut open).into_iter().zip(results) {
                if result.kind() == Kind::Throttled {
                    open.push(letter);
                    continue;
                }
                tally.count(action, result.kind());
                if result.kind() == Kind::Refused {
                    reasons.insert(result.reason);
                } else if !result.reason.is_empty() {
                    *advice.entry(result.reason).or_default() += 1;
                }
                bar.inc(1);
            }
        }
    }
    bar.finish_and_clear();
    common.output.print(&tally.value(action, group), || tally.sentence(action));
    print_advice(&advice);
    if tally.topic_gone > 0 {
        note(
            "note: to send the dead letters whose topic is gone or unknown as new messages, save them with \
             `ledgermq dlq export`, then use `ledgermq send TOPIC --from-file FILE`",
        );
    }
    if tally.refused > 0 {
        let reasons = Vec::from_iter(reasons).join("; ");
        return Err(Failure::Failed(format!(
            "{} refused: {reasons}",
            counted_were(tally.refused, "dead letter")
        )));
    }
    // Released versions of `dlq resend` exit with 0 here.
    tally.failure().filter(|_| action == Action::Retry).map_or(Ok(()), Err)
}

/// Prints the node's advice for messages that wait in the topic of retries, with their number. A repeated command does not get it again.
fn print_advice(counts: &BTreeMap<String, u64>) {
    for (advice, count) in counts {
        note(&format!(
            "note: {} sent to the topic of retries, and {advice}",
            counted_were(*count, "message")
        ));
    }
}

/// Warns of topics that are read-only, or that these dead letters take above their maximum backlog. The broker has accepted them
/// before, so it does not refuse them. Also warns if they become dead letters of another consumer group. A user who may not read a topic
/// gets no warning about its settings.
async fn warn_of_topics(broker: &Broker, letters: &[admin::DeadLetter]) {
    let mut counts = BTreeMap::<&str, u64>::new();
    letters.iter().for_each(|letter| *counts.entry(&letter.topic).or_default() += 1);
    for (name, count) in counts.into_iter().filter(|(name, _)| !name.is_empty()) {
        if let Some(owner) = name.strip_prefix(DEAD_LETTERS_PREFIX) {
            note(&format!(
                "warning: this appends {} to topic {name}. Each is a new open dead letter of consumer group {owner}, even if \
                 {owner} has finished it: use `ledgermq dlq retry` instead",
                counted(count, "message")
            ));
        }
        let request = admin::DescribeTopicRequest { name: name.to_owned() };
        let topic = ask!(broker.describe_topic(request)).ok().and_then(|it| it.topic);
        let Some(settings) = topic.and_then(|topic| topic.settings) else { continue };
        if settings.read_only == Some(true) {
            note(&format!("warning: topic {name} is read-only, but a resend appends to it"));
        }
        let Some(max @ 1..) = settings.max_backlog else { continue };
        let backlog = Jobs::ask(broker, name).await.ok().and_then(|jobs| jobs.backlog).unwrap_or(0) + count;
        if backlog > max {
            note(&format!(
                "warning: this takes the backlog of topic {name} to {backlog} messages, above its maximum of {max}: \
                 sends are refused until its consumers have caught up"
            ));
        }
    }
}

/// The selected dead letters that are open, and a tally of the named ones that were handled before.
async fn open_letters(
    broker: &Broker,
    LettersArgs { group, selection, .. }: &LettersArgs,
) -> Result<(Vec<admin::DeadLetter>, Tally), Failure> {
    let ids = &selection.ids;
    // An interrupted command may have handled some of these ids. They must not stop the others.
    let request = admin::ListDeadLettersRequest {
        places_only: true,
        resent: !ids.is_empty(),
        ..selection.request(group)
    };
    let mut letters = collect(broker, request, u64::MAX).await?;
    let mut tally = Tally::default();
    for id in ids {
        // A message that fails again has several dead letters.
        let own = letters.iter().filter(|letter| letter.message_id == *id);
        match own.max_by_key(|letter| (handling(letter).is_none(), letter.resent_unix_ms)).map(handling) {
            None => return Err(nothing(group, format!("consumer group {group} has no dead letter {id}"))),
            Some(None) => {}
            Some(Some(Action::Discard)) => tally.discarded += 1,
            Some(Some(Action::Retry | Action::Resend)) => tally.already += 1,
        }
    }
    letters.retain(|letter| handling(letter).is_none());
    if letters.is_empty() && !ids.is_empty() {
        let text =
            format!("these dead letters of consumer group {group} were retried, resent or discarded already");
        return Err(nothing(group, text));
    }
    Ok((letters, tally))
}

/// How many dead letters the command has handled, and how many not, by reason.
#[derive(Default)]
struct Tally {
    done: u64,
    already: u64,
    discarded: u64,
    topic_gone: u64,
    compacted: u64,
    not_subscribed: u64,
    full: u64,
    expired: u64,
    refused: u64,
    unknown: u64,
}

impl Tally {
    fn count(&mut self, action: Action, kind: Kind) {
        *match kind {
            Kind::Resent => &mut self.done,
            Kind::Discarded if action == Action::Discard => &mut self.done,
            Kind::Discarded => &mut self.discarded,
            Kind::Already => &mut self.already,
            Kind::TopicGone => &mut self.topic_gone,
            Kind::Compacted => &mut self.compacted,
            Kind::NotSubscribed => &mut self.not_subscribed,
            Kind::Full => &mut self.full,
            Kind::Expired => &mut self.expired,
            Kind::Refused | Kind::Throttled => &mut self.refused,
            Kind::Unknown | Kind::Unspecified => &mut self.unknown,
        } += 1;
    }

    fn value(&self, action: Action, group: &str) -> Value {
        let mut value = json!({ "group": group, "already_resent": self.already, "unknown": self.unknown });
        value[action.done()] = json!(self.done);
        let not_sent =
            [("discarded", self.discarded), ("topic_gone", self.topic_gone), ("compacted", self.compacted)];
        let not_retried =
            [("not_subscribed", self.not_subscribed), ("full", self.full), ("expired", self.expired)];
        let others = match action {
            Action::Retry => [not_sent, not_retried].concat(),
            Action::Resend => [&not_sent[..], &[("refused", self.refused)]].concat(),
            Action::Discard => vec![("already_discarded", self.discarded)],
        };
        others.into_iter().for_each(|(name, count)| value[name] = json!(count));
        value
    }

    fn sentence(&self, action: Action) -> String {
        let mut text = format!("{} {}", self.done, action.done());
        let rest = [
            (self.already, "were retried or resent before"),
            (self.discarded, "were discarded before"),
            (self.topic_gone, "belong to a deleted or unknown topic, or an expired lite topic"),
            (self.compacted, "would replace newer values of a compacted topic"),
            (
                self.not_subscribed,
                "belong to a queue that the consumer group does not read, or reads only by offset",
            ),
            (self.full, "belong to a queue with too many unacknowledged messages"),
            (self.expired, "are older than their topic's time to live"),
            (self.refused, "were refused"),
            (self.unknown, "no longer exist"),
        ];
        for (count, what) in rest.into_iter().filter(|(count, _)| *count > 0) {
            text.push_str(&format!(", {count} {what}"));
        }
        text
    }

    /// The failure of a retry that has not given every open dead letter to its consumer group.
    fn failure(&self) -> Option<Failure> {
        let next = if self.full > 0 {
            "repeat the command when the consumers have caught up"
        } else if self.not_subscribed > 0 {
            "if the subscription was deleted, run `ledgermq group subscribe` or let a consumer receive from that queue, and repeat \
             the command. Or use `ledgermq dlq resend`, which gives them to every consumer group of the topic, or save them with \
             `ledgermq dlq export`"
        } else if self.expired > 0 && self.topic_gone + self.compacted == 0 {
            "use `ledgermq dlq resend`, which gives them to every consumer group of the topic. Or save them with `ledgermq dlq \
             export`, then remove them with `ledgermq dlq discard`"
        } else if self.topic_gone + self.compacted + self.expired > 0 {
            "save them with `ledgermq dlq export`, then remove them with `ledgermq dlq discard`"
        } else {
            "see `ledgermq dlq list`"
        };
        let left =
            self.full + self.not_subscribed + self.topic_gone + self.compacted + self.expired + self.unknown;
        (left > 0).then(|| {
            Failure::Failed(format!("{} not retried", counted_were(left, "dead letter"))).advise(next)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(action: Action, kinds: &[Kind]) -> Tally {
        let mut tally = Tally::default();
        kinds.iter().for_each(|kind| tally.count(action, *kind));
        tally
    }

    #[test]
    fn a_retry_fails_if_a_dead_letter_stays_open() {
        assert!(tally(Action::Retry, &[Kind::Resent, Kind::Already, Kind::Discarded]).failure().is_none());
        for (kind, field) in [
            (Kind::Full, "full"),
            (Kind::Expired, "expired"),
            (Kind::NotSubscribed, "not_subscribed"),
            (Kind::TopicGone, "topic_gone"),
            (Kind::Compacted, "compacted"),
            (Kind::Unspecified, "unknown"),
        ] {
            let tally = tally(Action::Retry, &[Kind::Resent, kind]);
            let value = tally.value(Action::Retry, "g");
            assert_eq!((&value["retried"], &value[field]), (&json!(1), &json!(1)), "{value}");
            assert!(tally.failure().is_some() && tally.sentence(Action::Retry).starts_with("1 retried, 1 "));
        }
    }

    #[test]
    fn a_discarded_letter_is_a_success_only_for_a_discard() {
        let sentence = |action| tally(action, &[Kind::Discarded]).sentence(action);
        assert_eq!(sentence(Action::Discard), "1 discarded");
        assert_eq!(sentence(Action::Resend), "0 resent, 1 were discarded before");
    }
}
