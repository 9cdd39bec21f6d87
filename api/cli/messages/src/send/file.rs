//! `ledgermq send` with `--from-file` or `--lines`. After a failure it says which lines are stored.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use client::access::ClientError;
use client::producer::{Content, Producer, Sent, Unsent};
use proto::v2;
use terminal::exit::Failure;
use terminal::output::{progress, spinner};
use terminal::signals::Signals;
use wire::plural::counted_were;

use super::sending::Sending;
use super::{SendArgs, check_one_step};
use crate::input::ranges::LineRanges;
use crate::input::{Input, Purpose, Row};
use crate::limits::FILE_BATCH_MAX;
use crate::record::{Record, content_of};

/// The refusals that a repeated command would get again for the same line.
const WRONG_MESSAGE: [v2::Code; 9] = [
    v2::Code::IllegalMessageTag,
    v2::Code::IllegalMessageKey,
    v2::Code::IllegalMessageGroup,
    v2::Code::IllegalMessagePropertyKey,
    v2::Code::IllegalDeliveryTime,
    v2::Code::MessageBodyEmpty,
    v2::Code::MessageBodyTooLarge,
    v2::Code::MessagePropertiesTooLarge,
    v2::Code::MessagePropertyConflictWithType,
];

/// Sends the messages of a file; `-` is standard input.
pub async fn run(args: &SendArgs, path: &Path) -> Result<(), Failure> {
    let input = Input::open(path, args.lines, &args.input, Purpose::Send)?;
    let total = input.survey.map(|survey| survey.messages);
    let mut load = Load {
        args,
        sending: Sending::open(args, total).await?,
        input,
        done: args.input.skip_lines.clone().unwrap_or_default(),
        unknown: LineRanges::default(),
    };
    let bar = total.map_or_else(|| spinner("sending"), |total| progress(total, "sending"));
    let result = load
        .send_all(|sent| match total {
            Some(_) => bar.set_position(sent),
            None => bar.set_message(format!("sent {sent} messages")),
        })
        .await;
    bar.finish_and_clear();
    match result {
        Ok(()) if load.sending.sent == 0 => Err(load.input.nothing()),
        Ok(()) => {
            load.sending.finish();
            Ok(())
        }
        Err(failure) => Err(load.stopped(failure)),
    }
}

/// An input while it is sent.
struct Load<'a> {
    args: &'a SendArgs,
    sending: Sending<'a>,
    input: Input,
    /// The lines that a repeated command must skip.
    done: LineRanges,
    /// The lines that may be stored.
    unknown: LineRanges,
}

impl Load<'_> {
    async fn send_all(&mut self, show: impl Fn(u64)) -> Result<(), Failure> {
        let mut signals = Signals::listen()?;
        let interrupted = |name| Failure::Failed(format!("interrupted by {name}"));
        loop {
            let batch = tokio::select! {
                biased;
                name = signals.next() => return Err(interrupted(name)),
                batch = self.batch() => batch?,
            };
            if batch.is_empty() {
                return Ok(());
            }
            // After the first signal the command still waits for the broker's answer, to report which messages are stored.
            let mut call = pin!(self.send(batch));
            let signal = tokio::select! {
                sent = &mut call => {
                    show(sent?);
                    continue;
                }
                name = signals.next() => name,
            };
            tokio::select! {
                sent = call => show(sent?),
                _ = signals.next() => {}
            }
            return Err(interrupted(signal));
        }
    }

    /// The rows of the next call. A lease can be acknowledged only once, so such a send has a single call.
    async fn batch(&mut self) -> Result<Vec<Row>, Failure> {
        if self.args.receipts.is_empty() {
            return self.input.batch(if self.args.transaction.is_some() { 1 } else { FILE_BATCH_MAX }).await;
        }
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(row) = self.input.row().await? {
            bytes += row.record.body.len();
            rows.push(row);
            check_one_step(rows.len(), bytes)?;
        }
        Ok(rows)
    }

    /// Sends rows in one call. Returns the number of all messages that were sent so far.
    async fn send(&mut self, rows: Vec<Row>) -> Result<u64, Failure> {
        let (lines, records): (Vec<u64>, Vec<_>) = rows.into_iter().map(|row| (row.line, row.record)).unzip();
        // With the wider limits, a topic without compaction would store the deletion of a key as an empty message.
        let deletes = records.iter().any(Record::needs_compaction);
        let content = if deletes { Content::New } else { content_of(records.iter()) };
        let (messages, producer) = (self.sending.messages(records), &self.sending.producer);
        self.unknown.add(lines[0], lines[lines.len() - 1]);
        let result = match self.args.receipts.is_empty() {
            true => send_until_refused(producer, messages, content, self.args.timeout).await,
            false => producer.send_each(messages, content, self.args.timeout).await,
        };
        let (stored, error, is_unknown): (Vec<_>, _, _) = match result {
            Ok(all) => (all.into_iter().map(Some).collect(), None, false),
            Err(Unsent { stored, error, is_unknown }) => (stored, Some(error), is_unknown),
        };
        self.sending.look_for_doubles(stored.iter().flatten()).await;
        self.unknown = LineRanges::default();
        let (mut first_missing, mut from) = (None, 1);
        for (line, sent) in lines.into_iter().zip(stored) {
            match sent {
                Some(sent) => {
                    self.done.add(from, line);
                    let number = self.sending.sent;
                    self.sending.stored(&sent, number, Some(line)).await?;
                }
                None => {
                    first_missing.get_or_insert(line);
                    if is_unknown {
                        self.unknown.add(from.max(first_missing.unwrap_or(line)), line);
                    }
                }
            }
            from = line + 1;
        }
        let Some(error) = error else { return Ok(self.sending.sent) };
        let failure = with_advice(error, content, |error| self.args.failure(error));
        Err(match first_missing.filter(|_| self.args.receipts.is_empty()) {
            Some(line) => failure.reworded(|text| format!("line {line} of {}: {text}", self.input.name)),
            None => failure,
        })
    }

    /// Extends a failure with the number of sent messages, and with advice on how to send the rest.
    fn stopped(&self, failure: Failure) -> Failure {
        let (sent, Load { done, unknown, .. }) = (self.sending.sent, self);
        let mut state = match sent {
            0 if unknown.is_empty() => return failure.reworded(|text| sentence(&text, "nothing was sent")),
            0 => "no message is known to be stored".to_owned(),
            _ => format!("{} sent", counted_were(sent, "message")),
        };
        if !unknown.is_empty() {
            state += &format!(", and lines {unknown} may be stored, so a repeat can store them twice");
        }
        let skip = if done.is_empty() { String::new() } else { format!(" with --skip-lines {done}") };
        continued(failure, &state, &format!("to send the rest, repeat the command{skip}"))
    }
}

/// As [`Producer::send_each`]. A broker refuses a whole call for one wrong message, and does not name it. So the messages are
/// then sent one by one, up to the wrong one.
pub async fn send_until_refused(
    producer: &Producer,
    messages: Vec<v2::Message>,
    content: Content,
    timeout: Duration,
) -> Result<Vec<Sent>, Unsent> {
    match producer.send_each(messages.clone(), content, timeout).await {
        Err(Unsent { error: ClientError::Refused { .. }, stored, is_unknown: false })
            if stored.len() > 1 && stored.iter().all(Option::is_none) => {}
        result => return result,
    }
    let (count, mut all) = (messages.len(), Vec::new());
    for message in messages {
        match producer.send_each(vec![message], content, timeout).await {
            Ok(sent) => all.extend(sent),
            Err(unsent) => {
                let mut stored: Vec<_> = all.into_iter().map(Some).collect();
                stored.resize_with(count, || None);
                return Err(Unsent { stored, ..unsent });
            }
        }
    }
    Ok(all)
}

/// The failure for a line that is not stored. It names the way out if a repeated command would fail in the same way.
pub fn with_advice(
    error: ClientError,
    content: Content,
    failure: impl FnOnce(ClientError) -> Failure,
) -> Failure {
    const CORRECT: &str = "correct the line, or add its number to --skip-lines";
    let code = error.code().filter(|code| WRONG_MESSAGE.contains(code));
    match code {
        None => failure(error),
        Some(code) if content == Content::New || code == v2::Code::MessagePropertyConflictWithType => {
            failure(error).advise(CORRECT)
        }
        Some(_) => failure(error).advise(format!(
            "{CORRECT}, or upgrade the nodes if they are older than this command and a producer of RocketMQ 4 sent the message"
        )),
    }
}

/// The failure of a command that has done a part of its work: with the state of the work, and the way to continue it.
pub fn continued(failure: Failure, state: &str, next: &str) -> Failure {
    let (cause, next) = match failure {
        Failure::Advised { failure, next: first } => (*failure, format!("{first}. Then, {next}")),
        cause => (cause, next.to_owned()),
    };
    let cause = match cause {
        // Its exit code promises that nothing was done.
        Failure::Usage(text) => Failure::Failed(text),
        cause => cause,
    };
    cause.reworded(|text| sentence(&text, state)).advise(next)
}

fn sentence(cause: &str, state: &str) -> String {
    format!("{}; {state}", cause.trim_end_matches('.'))
}
