//! `ledgermq message recall`

use clap::Args;
use client::access::{ClientError, resource};
use proto::v2;
use serde_json::json;
use terminal::CommonArgs;
use terminal::exit::Failure;
use terminal::output::note;
use terminal::target::ADMIN_TIMEOUT;

/// Arguments of `message recall`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq send demo --body later --delay 1h      prints the recall handle
  ledgermq message recall demo HANDLE

A message can be recalled until its delivery time.")]
pub struct RecallArgs {
    /// The topic
    topic: String,
    /// The recall handle: `ledgermq send --delay` prints it, and a client gets it with its send receipt
    handle: String,
    #[command(flatten)]
    common: CommonArgs,
}

impl RecallArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        let request = v2::RecallMessageRequest {
            topic: Some(resource(&self.topic)),
            recall_handle: self.handle.clone(),
        };
        let result = broker.messaging().recall_message(broker.headers.request(request, ADMIN_TIMEOUT)).await;
        let answer = broker.answer(result)?;
        let about = |error| Failure::topic_error(error, &self.topic);
        ClientError::of_answer(answer.status.clone()).map_err(about)?;
        if let Some(status) = answer.status.as_ref().filter(|status| status.message.starts_with("warning: "))
        {
            note(&status.message);
        }
        let value = json!({ "topic": self.topic, "message_id": answer.message_id, "recalled": true });
        self.common
            .output
            .print_sentence(&value, || format!("recalled {} from {}", answer.message_id, self.topic));
        Ok(())
    }
}
