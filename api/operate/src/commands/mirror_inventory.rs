//! Prints the things that a promotion leaves at the source.

use proto::admin::{CheckPromotionRequest, LeftBehind};
use serde_json::{Value, json};
use terminal::CommonArgs;
use terminal::exit::Failure;
use terminal::target::ADMIN_TIMEOUT;

/// `mirror promote --dry-run`. Fails if something would stay behind.
pub(super) async fn dry_run(common: &CommonArgs, name: &str, topic: String) -> Result<(), Failure> {
    let broker = common.target.connect().await?;
    let request =
        broker.headers.request(CheckPromotionRequest { name: name.to_owned(), topic }, ADMIN_TIMEOUT);
    let items = broker.answer(broker.admin().check_promotion(request).await)?.left_behind;
    common.output.print(&json!({ "mirror": name, "left_behind": value(&items) }), || {
        match items.is_empty() {
            true => "a promotion would leave nothing at the source".to_owned(),
            false => format!("A promotion would leave at the source:{}", lines(&items)),
        }
    });
    match items.is_empty() {
        true => Ok(()),
        false => Err(Failure::Failed(format!("mirror {name} can be promoted only with --now"))),
    }
}

/// The items as JSON.
pub(super) fn value(items: &[LeftBehind]) -> Value {
    let item = |LeftBehind { kind, topic, group, messages, text }: &LeftBehind| json!({ "kind": kind, "topic": topic, "group": group, "messages": messages, "text": text });
    items.iter().map(item).collect()
}

/// Each item on a new line.
pub(super) fn lines(items: &[LeftBehind]) -> String {
    items.iter().flat_map(|item| ["\n- ", &item.text]).collect()
}
