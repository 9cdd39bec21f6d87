//! `ledgermq transaction`: lists open transactions, and commits them or rolls them back.

use clap::{Args, Subcommand};
use client::access::resource;
use client::router::again_if_lost;
use proto::{admin, v2};
use serde_json::json;
use terminal::exit::Failure;
use terminal::output::ConfirmArgs;
use terminal::target::ADMIN_TIMEOUT;
use terminal::{CommonArgs, Running, ask};
use wire::moment::print_unix_ms;
use wire::printable::one_line;
use wire::shell::word;
use wire::table::table;

use crate::send::transaction::end_once;

/// Subcommands of `transaction`.
#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List open transactions, and expired ones for up to a day, until retention frees their part of the log
    List(ListArgs),
    /// Commit an open transaction: deliver its message
    Commit(EndArgs),
    /// Roll back an open transaction: discard its message
    Rollback(EndArgs),
}

/// Arguments of `transaction list`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq transaction list
  ledgermq transaction list --limit 10 -o json")]
pub struct ListArgs {
    /// Maximum number of transactions per broker group, oldest first
    #[arg(long, default_value_t = 100, value_name = "N")]
    limit: u32,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `transaction commit` and `transaction rollback`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq transaction commit orders TRANSACTION --id MESSAGE
  ledgermq transaction rollback orders TRANSACTION --id MESSAGE --yes

`ledgermq transaction list` shows the ids of both. If the producer decides later, the broker rejects that.")]
pub struct EndArgs {
    /// The topic
    topic: String,
    /// The transaction id, as shown by `transaction list` or `send`
    transaction_id: String,
    /// The message id
    #[arg(long = "id", value_name = "ID")]
    message_id: String,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl TransactionCommand {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        match self {
            TransactionCommand::List(args) => args.run().await,
            TransactionCommand::Commit(args) => args.run(v2::TransactionResolution::Commit).await,
            TransactionCommand::Rollback(args) => args.run(v2::TransactionResolution::Rollback).await,
        }
    }
}

impl ListArgs {
    async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        let request = admin::ListTransactionsRequest { limit: self.limit };
        let admin::ListTransactionsResponse { transactions: found, more } =
            ask!(broker.list_transactions(request))?;
        let value = json!({ "transactions": found.iter().map(entry).collect::<Vec<_>>(), "more": more });
        self.common.output.print(&value, || match found.is_empty() {
            true => "no open transactions, and no expired ones that are still stored".to_owned(),
            false => {
                let mut all =
                    table(["TOPIC", "STATE", "CHECKS", "SENT", "MESSAGE", "TRANSACTION"], &rows(&found));
                if more {
                    all += "There are more: these are the oldest. --limit lists up to 256 of each broker group\n";
                }
                let first = found.iter().find(|transaction| transaction.given_up_unix_ms.is_none());
                all + &first.map_or_else(String::new, |first| how_to_end(first, &self.common.target.flags()))
            }
        });
        Ok(())
    }
}

/// The commands that end a transaction.
fn how_to_end(transaction: &admin::Transaction, flags: &str) -> String {
    let names = [&transaction.topic, &transaction.transaction_id, &transaction.message_id];
    let [topic, id, message] = names.map(|name| word(name));
    format!(
        "\nTo end the first open one, and deliver its message or discard it:\n  \
         ledgermq transaction commit {topic} {id} --id {message}{flags}\n  \
         ledgermq transaction rollback {topic} {id} --id {message}{flags}"
    )
}

fn entry(transaction: &admin::Transaction) -> serde_json::Value {
    json!({
        "topic": transaction.topic,
        "message_id": transaction.message_id,
        "transaction_id": transaction.transaction_id,
        "stored_unix_ms": transaction.stored_unix_ms,
        "checks": transaction.checks,
        "next_check_unix_ms": transaction.next_check_unix_ms,
        "given_up_unix_ms": transaction.given_up_unix_ms,
    })
}

fn rows(found: &[admin::Transaction]) -> Vec<[String; 6]> {
    let row = |transaction: &admin::Transaction| {
        let state = match transaction.given_up_unix_ms {
            None => "open".to_owned(),
            Some(at) => format!("expired {}", print_unix_ms(at)),
        };
        [
            transaction.topic.clone(),
            state,
            transaction.checks.to_string(),
            print_unix_ms(transaction.stored_unix_ms),
            transaction.message_id.clone(),
            transaction.transaction_id.clone(),
        ]
    };
    found.iter().map(row).collect()
}

impl EndArgs {
    async fn run(self, resolution: v2::TransactionResolution) -> Result<(), Failure> {
        let (verb, done) = match resolution {
            v2::TransactionResolution::Commit => ("Commit", "committed"),
            _ => ("Roll back", "rolled back"),
        };
        self.confirm.confirm(&format!(
            "{verb} the transaction of message {} in {}? Its producer can then no longer decide it.",
            one_line(&self.message_id),
            self.topic
        ))?;
        let broker = self.common.target.connect().await?;
        let request = v2::EndTransactionRequest {
            topic: Some(resource(&self.topic)),
            message_id: self.message_id.clone(),
            transaction_id: self.transaction_id.clone(),
            resolution: resolution as i32,
            source: v2::TransactionSource::SourceClient as i32,
            ..Default::default()
        };
        again_if_lost(ADMIN_TIMEOUT, |left| end_once(&broker, &request, left))
            .await
            .map_err(|error| Failure::topic_error(error, &self.topic))?;
        let value = json!({ "message_id": self.message_id, "resolution": done });
        self.common
            .output
            .print_sentence(&value, || format!("{done}: message {} in {}", self.message_id, self.topic));
        Ok(())
    }
}
