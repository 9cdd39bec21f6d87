//! Says how many kept messages and open dead letters a command ends, and asks. The node counts them: see [`machine::rules::acts`].

use client::access::{Broker, ClientError};
use proto::admin::{self, EndedMessages, act, ended_messages};
use terminal::CommonArgs;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, note};
use wire::plural::counted;

use crate::limits::ENDED_LISTED_MAX;

/// An act on a topic, a consumer group, or both. The other name is empty.
pub fn act(kind: act::Kind, group: &str, topic: &str) -> admin::Act {
    admin::Act { kind: kind as i32, group: group.to_owned(), topic: topic.to_owned(), ..Default::default() }
}

/// The messages that acts would end, one after the other.
pub async fn preview(
    broker: &Broker,
    acts: Vec<admin::Act>,
) -> Result<admin::PreviewActsResponse, ClientError> {
    ask!(broker.preview_acts(admin::PreviewActsRequest { acts }))
}

/// Connects for a command that always needs a confirmation. `question` says what it does. With `--yes`, a warning has the numbers.
pub async fn confirmed(
    common: &CommonArgs,
    confirm: ConfirmArgs,
    question: &str,
    act: admin::Act,
) -> Result<Broker, Failure> {
    confirmed_at(common.target.connect().await, confirm, question, act).await
}

/// As [`confirmed`], after an attempt to connect. A missing `--yes` is reported even if no node answers.
pub async fn confirmed_at(
    broker: Result<Broker, Failure>,
    confirm: ConfirmArgs,
    question: &str,
    act: admin::Act,
) -> Result<Broker, Failure> {
    let ends = match &broker {
        Ok(broker) => ends(broker, confirm, act).await,
        Err(_) => None,
    };
    match ends {
        Some((ends, _)) if confirm.yes => note(&format!("warning: this {ends}")),
        Some((ends, _)) => confirm.confirm(&format!("{question} It {ends}."))?,
        None => confirm.confirm(question)?,
    }
    broker
}

/// For a command that needs no confirmation in a script: asks on a terminal if the act ends messages, and warns elsewhere.
pub async fn ask_or_warn(broker: &Broker, confirm: ConfirmArgs, act: admin::Act) -> Result<(), Failure> {
    match ends(broker, confirm, act).await {
        Some((ends, true)) if confirm.asks() => confirm.confirm(&format!("This {ends}."))?,
        Some((ends, _)) => note(&format!("warning: this {ends}")),
        None => {}
    }
    Ok(())
}

/// The effect of an act, as a sentence without its subject, and whether it can end messages that exist now. `None` if it has none.
async fn ends(broker: &Broker, confirm: ConfirmArgs, act: admin::Act) -> Option<(String, bool)> {
    let (kind, topic) = (act.kind(), act.topic.clone());
    match preview(broker, vec![act]).await.map(|preview| preview.ended) {
        Ok(ended) if ended.is_empty() => None,
        Ok(ended) => {
            let messages = listed(&ended);
            let effect = match kind {
                act::Kind::PurgeTopic => format!("deletes {messages}"),
                act::Kind::DeleteTopic => format!("deletes {messages}, at once or by retention"),
                act::Kind::DeleteGroup => format!("gives up {messages}"),
                act::Kind::ResetOffset | act::Kind::SubscribeGroup => of_subscription(&ended, &topic),
                _ => format!("ends the keeping of {messages}"),
            };
            Some((effect, ended.iter().any(|it| it.messages > 0 || it.hidden)))
        }
        Err(error) if error.is_unknown_call() && confirm.yes => None,
        Err(error) => Some((uncounted(&error), true)),
    }
}

/// The effect of a new start in `topic`. Only a consumer group's first subscription has one in other topics.
fn of_subscription(ended: &[EndedMessages], topic: &str) -> String {
    let (here, elsewhere): (Vec<_>, Vec<_>) = ended.iter().cloned().partition(|it| it.topic == topic);
    let skips = (!here.is_empty()).then(|| format!("skips {}", listed(&here)));
    let leaves = (!elsewhere.is_empty()).then(|| {
        format!(
            "is the consumer group's first subscription. Until now other topics kept messages for it, too: {}. They stay for the \
             subscribers of those topics. If this consumer group needs them, subscribe it there next",
            listed(&elsewhere)
        )
    });
    skips.into_iter().chain(leaves).collect::<Vec<_>>().join(", and ")
}

/// As [`ends`], if the node has not counted.
pub fn uncounted(error: &ClientError) -> String {
    let why = if error.is_unknown_call() { "the node is too old".to_owned() } else { error.to_string() };
    format!("can end kept messages and open dead letters, which were not counted: {why}")
}

/// The messages with their numbers, for people.
pub fn listed(ended: &[EndedMessages]) -> String {
    let (hidden, shown): (Vec<_>, Vec<_>) = ended.iter().cloned().partition(|it| it.hidden);
    let (named, others) = shown.split_at(shown.len().min(ENDED_LISTED_MAX));
    let mut parts: Vec<String> = named.iter().map(describe).collect();
    if !others.is_empty() {
        parts.push(counted(others.iter().map(|it| it.messages).sum::<u64>(), "other message"));
    }
    if !hidden.is_empty() {
        parts.push("messages of topics that you may not see".to_owned());
    }
    parts.join(", and ")
}

fn describe(ended: &EndedMessages) -> String {
    use ended_messages::Kind;
    let EndedMessages { topic, group, messages, .. } = ended;
    let of_group = format!("consumer group {group}");
    let (noun, owner) = match ended.kind() {
        Kind::DeadLetters => ("open dead letter", of_group),
        Kind::Retries => ("unacknowledged message", format!("topic {topic}")),
        Kind::Delayed => ("delayed message", format!("topic {topic}")),
        _ if group.is_empty() => ("unacknowledged message", format!("topic {topic}")),
        _ => ("unacknowledged message", format!("{of_group} in topic {topic}")),
    };
    match *messages {
        0 => format!("future {noun}s of {owner} (none now)"),
        count if ended.at_least => format!("at least {} of {owner}", counted(count, noun)),
        count => format!("{} of {owner}", counted(count, noun)),
    }
}
