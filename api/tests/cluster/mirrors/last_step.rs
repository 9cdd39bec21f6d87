//! The source changes in the last step of a promotion, or has outgrown a copy that is promoted with `--now`.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use serde_json::Value;
use testkit::{Ended, Local, until};
use tokio::runtime::Runtime;
use tonic::body::Body;
use tonic::codegen::http::Request;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tower::ServiceExt;

use super::copy;

fn run(local: &Local, line: &str) -> Ended {
    local.client(&line.split(' ').collect::<Vec<_>>())
}

fn json(local: &Local, line: &str) -> Value {
    run(local, &format!("{line} -o json")).code(0).json()
}

/// The kind and the number of messages of each item that a promotion has listed.
fn listed(mirror: &Value) -> Vec<String> {
    let items = mirror["left_behind"].as_array().expect("items").iter();
    items.map(|it| format!("{} {}", it["kind"].as_str().expect("a kind"), it["messages"])).collect()
}

/// Two clusters. The mirror `dr` calls its source through a relay, which can hold back the inventories.
struct Sites {
    relay: Runtime,
    source: Arc<Local>,
    target: Arc<Local>,
}

impl Sites {
    fn start(at_source: &[&str]) -> Sites {
        let source = Arc::new(Local::start(1, 1).0);
        let target = Arc::new(Local::start(1, 2).0);
        for line in at_source {
            run(&source, line).code(0);
        }
        Sites { relay: Runtime::new().expect("a runtime"), source, target }
    }

    /// Creates the mirror. Each inventory waits for `before`, which gets its number from 1 on, and the source.
    fn mirror(&self, before: impl Fn(u32, &Local) + Send + Sync + 'static) {
        let _entered = self.relay.enter();
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().expect("an address")).expect("a port");
        let front = incoming.local_addr().expect("an address");
        let behind = Endpoint::from_shared(format!("http://{}", self.source.endpoint)).expect("an address");
        let behind = behind.connect_lazy();
        let source = self.source.clone();
        // The lock also holds back a later inventory, if the promotion does not wait for this one.
        let inventories = Mutex::new(0);
        let hold = Arc::new(move || {
            let mut number = inventories.lock().expect("no failure before");
            *number += 1;
            before(*number, &source);
        });
        let pass_on = tower::service_fn(move |request: Request<Body>| {
            let (behind, hold) = (behind.clone(), hold.clone());
            async move {
                if request.uri().path().ends_with("/ReadInventory") {
                    tokio::task::spawn_blocking(move || hold()).await.expect("the change at the source");
                }
                Ok::<_, Infallible>(behind.oneshot(request).await.expect("an answer of the source"))
            }
        });
        self.relay.spawn(Server::builder().serve_with_incoming(pass_on, incoming.with_nodelay(Some(true))));
        run(&self.target, &format!("mirror create dr --from {front} --topics orders --groups *")).code(0);
        until("the copy has all messages", || ends(&self.target) == ends(&self.source));
    }
}

/// The ends of the queues; `None` without the topic.
fn ends(local: &Local) -> Option<Vec<Value>> {
    let topic: Value = run(local, "topic describe orders -o json").out.parse().ok()?;
    Some(topic["queues"].as_array()?.iter().map(|it| it["next_offset"].clone()).collect())
}

fn send_to_groups(local: &Local) {
    for group in 0..4 {
        run(local, &format!("send orders --body job --message-group group-{group}")).code(0);
    }
}

#[test]
fn a_promotion_lists_a_spread_that_its_copy_lacks() {
    let sites =
        Sites::start(&["topic create orders --type fifo --queues 1", "topic update orders --queues 4"]);
    // The first inventory only admits the promotion.
    sites.mirror(|number, source| {
        if number == 2 {
            run(source, "topic spread orders --yes").code(0);
        }
    });
    let ended = run(&sites.target, "mirror promote dr --yes --wait 2m -o json");
    send_to_groups(&sites.source);
    send_to_groups(&sites.target);
    // The mirror's regular look at its source can still bring the spread, and then the promotion begins again.
    if ends(&sites.target) == ends(&sites.source) {
        assert_eq!(listed(&ended.code(0).json()), [""; 0]);
    } else {
        assert_eq!(listed(&ended.code(1).json()), ["settings null"]);
        assert_eq!(ends(&sites.target), Some([4, 0, 0, 0].map(Value::from).to_vec()));
    }
}

#[test]
fn a_promotion_warns_of_acknowledgements_in_its_last_step() {
    let sites = Sites::start(&[
        "topic create orders --queues 1",
        "send orders --body job --count 100",
        "group create billing --from first",
        "group create idle --from first",
        "receive orders --group idle --max 1 --wait 1m",
        "group create moved --from first",
    ]);
    sites.mirror(|_, source| {
        for group in ["billing", "moved"] {
            run(source, &format!("receive orders --group {group} --max 1 --wait 1m")).code(0);
        }
    });
    until("the consumer group", || run(&sites.target, "group describe moved").code == 0);
    run(&sites.target, "receive orders --group moved --max 1 --wait 1m").code(0);

    let promoted = json(&sites.target, "mirror promote dr --yes --wait 2m");
    let next = |local: &Local| {
        json(local, "group offsets billing orders")["queues"][0]["next_offset"].as_u64().expect("an offset")
    };
    let late = next(&sites.source) - next(&sites.target);
    assert_eq!(listed(&promoted), [format!("repeats {late}")], "{promoted}");
    assert_eq!(promoted["left_behind"][0]["group"], "billing");
    assert_eq!(copy(&promoted)["missing"], 0, "{promoted}");
}

#[test]
fn a_promotion_lists_a_reset_in_its_last_step() {
    let sites = Sites::start(&[
        "topic create orders --queues 1",
        "send orders --body job --count 100",
        "receive orders --group billing --max 100 --wait 1m",
    ]);
    sites.mirror(|number, source| {
        run(
            source,
            &format!("group reset-offset billing orders --queue 0 --to-offset {} --yes", 100 - number),
        )
        .code(0);
    });
    let promoted = run(&sites.target, "mirror promote dr --yes --wait 2m -o json").code(1).json();
    let next = |local: &Local| {
        json(local, "group offsets billing orders")["queues"][0]["next_offset"].as_u64().expect("an offset")
    };
    let skipped = next(&sites.target) - next(&sites.source);
    assert_eq!(listed(&promoted), [format!("group {skipped}")], "{promoted}");
    assert_eq!(promoted["left_behind"][0]["group"], "billing");
    assert_eq!(copy(&promoted)["missing"], skipped, "{promoted}");
}

#[test]
fn a_promotion_lists_a_subscription_that_is_deleted_in_its_last_step() {
    let sites = Sites::start(&[
        "topic create orders --queues 1",
        "send orders --body job --count 20",
        "receive orders --group billing --max 20 --wait 1m",
    ]);
    // The third inventory follows the seal.
    sites.mirror(|number, source| {
        if number == 3 {
            run(source, "group delete-subscription billing orders --yes").code(0);
        }
    });
    let ended = run(&sites.target, "mirror promote dr --yes --wait 2m -o json");
    // After a repeated attempt the deletion comes before the seal, and is copied.
    if run(&sites.target, "receive orders --group billing --max 20 --wait 0s").code == 0 {
        assert_eq!(listed(&ended.code(0).json()), [""; 0]);
    } else {
        assert_eq!(listed(&ended.code(1).json()), ["group 20"]);
    }
}

#[test]
fn expired_messages_that_a_receive_has_dropped_in_the_copy_are_not_listed() {
    let sites = Sites::start(&[
        "topic create orders --queues 1",
        "send orders --body job --count 3",
        "receive orders --group billing --max 3 --wait 1m --receipts --invisible 1h",
    ]);
    let target = sites.target.clone();
    sites.mirror(move |_, _| {
        run(&target, "receive orders --group billing --wait 0s").code(3);
    });
    run(&sites.source, "topic update orders --ttl 1s").code(0);
    until("the copied messages have expired", || run(&sites.target, "topic export orders").out.is_empty());
    assert_eq!(listed(&json(&sites.target, "mirror promote dr --yes --wait 2m")), [""; 0]);
}

#[test]
fn a_copy_that_lacks_a_queue_gets_the_delayed_messages_of_its_other_queues() {
    let sites = Sites::start(&[
        "topic create orders --type mixed --queues 1",
        "send orders --body later --count 3 --delay 1h",
    ]);
    sites.mirror(|number, source| {
        if number == 1 {
            run(source, "topic update orders --queues 2").code(0);
        }
    });
    let promoted = json(&sites.target, "mirror promote dr --yes --now --wait 2m");
    assert_eq!(copy(&promoted)["source_answered"], true, "{promoted}");
    assert_eq!(json(&sites.target, "timer list")["timers"].as_array().map(Vec::len), Some(3));
    // The mirror's regular look at its source can still bring the queue.
    let expected: &[&str] = if ends(&sites.target) == ends(&sites.source) { &[] } else { &["settings null"] };
    assert_eq!(listed(&promoted), expected, "{promoted}");
}

#[test]
fn a_paused_copy_counts_the_messages_of_the_queues_that_it_lacks() {
    let sites = Sites::start(&["topic create orders --type mixed --queues 1"]);
    sites.mirror(|_, _| {});
    // The restart ends a look at the source that began before the pause.
    run(&sites.target, "mirror pause dr").code(0);
    sites.target.local(&["kill", "1"]).code(0);
    sites.target.restart_with(1, &[]);
    until("the node", || ends(&sites.target).is_some());
    for line in [
        "topic update orders --queues 4",
        "send orders --body now --count 20",
        "send orders --body later --count 10 --delay 1h",
    ] {
        run(&sites.source, line).code(0);
    }
    let promoted = json(&sites.target, "mirror promote dr --yes --now --wait 2m");
    assert_eq!(
        listed(&promoted),
        ["settings null", "settings null", "messages 20", "delayed 10"],
        "{promoted}"
    );
    assert_eq!(copy(&promoted)["source_answered"], true, "{promoted}");
}
