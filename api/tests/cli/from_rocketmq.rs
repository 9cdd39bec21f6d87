//! Mirrors with `rocketmq://`. A node has no tables of consumer groups as RocketMQ has them, so a small server stands in for those.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use serde_json::{Value, json};
use testkit::{until, until_ok};

use super::shell::Node;

/// A name server and a broker with the empty topic `orders`, which the consumer group `billing` reads.
struct Source {
    address: String,
    /// The messages in the topic of dead letters, which accepts only writes.
    dead_letters: u64,
    /// The settings of `billing`. Null: the table has no entry.
    settings: Mutex<Value>,
    /// Its configuration. It always refuses to show its log of timers.
    config: Mutex<&'static str>,
    /// Its count of the timers of `orders`. `None`: it refuses to count.
    timers: Mutex<Option<u64>>,
    /// The messages in each of its delay levels.
    delayed: Mutex<u64>,
    /// The address of the broker with the topic of retries.
    retries_at: Mutex<Option<String>>,
}

impl Source {
    fn start(dead_letters: u64) -> Arc<Source> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let settings = Mutex::new(json!({ "retryMaxTimes": 3 }));
        let (config, timers) = (Mutex::new(""), Mutex::new(Some(0)));
        let (delayed, retries_at) = Default::default();
        let source =
            Arc::new(Source { address, dead_letters, settings, config, timers, delayed, retries_at });
        let served = source.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let source = served.clone();
                thread::spawn(move || source.serve(stream));
            }
        });
        source
    }

    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        loop {
            let mut length = [0; 4];
            stream.read_exact(&mut length)?;
            let mut frame = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut frame)?;
            let asked: Value = serde_json::from_slice(&frame[4..])?;
            let (code, offset, body) = self.answer(&asked);
            let fields = json!({ "offset": offset.to_string() });
            let head = json!({
                "code": code, "flag": 1, "language": "JAVA", "version": 0, "opaque": asked["opaque"], "extFields": fields,
            });
            let head = head.to_string();
            let body = body.to_string();
            let lengths = [4 + head.len() + body.len(), head.len()].map(|bytes| (bytes as u32).to_be_bytes());
            stream.write_all(&[lengths.as_flattened(), head.as_bytes(), body.as_bytes()].concat())?;
        }
    }

    /// The result code, the field `offset` and the body.
    fn answer(&self, asked: &Value) -> (i32, u64, Value) {
        let route = |address: &str, perm: u32| {
            json!({
                "brokerDatas": [{ "brokerAddrs": { "0": address }, "brokerName": "a", "cluster": "old" }],
                "queueDatas": [{ "brokerName": "a", "perm": perm, "readQueueNums": 1, "writeQueueNums": 1 }],
            })
        };
        match (asked["code"].as_i64().unwrap(), asked["extFields"]["topic"].as_str()) {
            (206, _) => (0, 0, json!({ "topicList": ["orders"] })),
            (105, Some("orders")) => (0, 0, route(&self.address, 6)),
            (105, Some("%DLQ%billing")) => (0, 0, route(&self.address, 2)),
            (105, Some("%RETRY%billing")) => match &*self.retries_at.lock().unwrap() {
                Some(address) => (0, 0, route(address, 6)),
                None => (17, 0, json!({})),
            },
            (105, _) => (17, 0, json!({})),
            (43, _) => (0, 0, json!({ "offsetTable": { "orders@billing": { "0": 0 } } })),
            (201, _) => match &*self.settings.lock().unwrap() {
                Value::Null => (0, 0, json!({ "subscriptionGroupTable": {} })),
                settings => (0, 0, json!({ "subscriptionGroupTable": { "billing": settings } })),
            },
            (30, Some("%DLQ%billing")) => (0, self.dead_letters, json!({})),
            (30, Some("SCHEDULE_TOPIC_XXXX")) => (0, *self.delayed.lock().unwrap(), json!({})),
            (26, _) => (0, 0, json!(*self.config.lock().unwrap())),
            (61, _) => match *self.timers.lock().unwrap() {
                None => (1, 0, json!({})),
                Some(0) => (0, 0, json!({ "timingCount": {} })),
                Some(count) => (0, 0, json!({ "timingCount": { "orders": { "count": count } } })),
            },
            (30, Some("rmq_sys_wheel_timer")) => (16, 0, json!({})),
            _ => (0, 0, json!({})),
        }
    }

    fn mirror_to(&self, copy: &Node) {
        let from = &self.address;
        copy.run(&format!("ledgermq mirror create old --from rocketmq://{from} --topics '*' --groups '*'"));
    }
}

/// Waits until the output of a command, which may fail, has a text.
#[track_caller]
fn until_shown(node: &Node, command: &str, text: &str) {
    until_ok(|| {
        let shown = node.run(&format!("ledgermq {command} 2>&1 || true"));
        shown.contains(text).then_some(()).ok_or(shown)
    });
}

const DRY_RUN: &str = "mirror promote old --dry-run -o json";

#[test]
fn dead_letters_that_consumers_cannot_read_stop_a_promotion() {
    let copy = Node::start();
    Source::start(2).mirror_to(&copy);
    until_shown(&copy, DRY_RUN, "consumer group billing has 2 dead letters");
    copy.fails(1, "ledgermq mirror promote old --yes", &["2 dead letters"]);
}

#[test]
fn a_promotion_warns_that_it_may_not_know_all_brokers() {
    let copy = Node::start();
    Source::start(0).mirror_to(&copy);
    let brokers = "compared only with these brokers: a.";
    until_shown(&copy, "mirror promote old --dry-run", brokers);
    let promoted = copy.run("ledgermq mirror promote old --yes 2>&1");
    assert!(promoted.contains("Before you remove RocketMQ") && !promoted.contains(brokers), "{promoted}");
    assert!(promoted.contains("nothing was missing from a; other brokers were not checked"), "{promoted}");
    let status = copy.json("ledgermq mirror status old");
    assert_eq!((&status["left_behind"], &status["copies"][0]["missing"]), (&json!([]), &json!(0)));
}

#[test]
fn a_promotion_claims_nothing_about_timers_that_it_could_not_read() {
    let (source, copy) = (Source::start(0), Node::start());
    *source.config.lock().unwrap() = "timerWheelEnable=true";
    source.mirror_to(&copy);
    until_shown(&copy, DRY_RUN, "unchecked_timers");
    until_shown(&copy, DRY_RUN, "can count too few delayed messages, and its count was not checked");
    let promoted = copy.run("ledgermq mirror promote old --yes");
    assert!(promoted.contains("the queues of a were copied; delayed messages and other"), "{promoted}");
}

#[test]
fn a_promotion_warns_of_retries_that_may_wait_at_another_broker() {
    let (source, other, copy) = (Source::start(0), Source::start(0), Node::start());
    *source.retries_at.lock().unwrap() = Some(other.address.clone());
    *other.delayed.lock().unwrap() = 1;
    source.mirror_to(&copy);
    until_shown(&copy, DRY_RUN, "delayed messages that may be retries");
    let promoted = copy.run("ledgermq mirror promote old --yes");
    assert!(promoted.contains("the queues of a were copied; delayed messages and other"), "{promoted}");
}

#[test]
fn timers_stop_a_promotion_after_rocketmq_has_stopped_accepting_timers() {
    let (source, copy) = (Source::start(0), Node::start());
    *source.config.lock().unwrap() = "timerWheelEnable=false";
    *source.timers.lock().unwrap() = Some(2);
    source.mirror_to(&copy);
    until_shown(&copy, DRY_RUN, "2 delayed messages of topic orders");
    // A broker that has started without timers has no count, and that stops no promotion.
    *source.timers.lock().unwrap() = None;
    until_shown(&copy, &format!("{DRY_RUN} && echo nothing stays"), "nothing stays");
}

#[test]
fn a_consumer_group_follows_its_settings_at_rocketmq() {
    let source = Source::start(0);
    let copy = Node::start();
    source.mirror_to(&copy);
    // A dry run looks at the source at once.
    let attempts = || {
        until_shown(&copy, &format!("{DRY_RUN} && echo nothing stays"), "nothing stays");
        copy.json("ledgermq group describe billing")["max_attempts"].clone()
    };
    assert_eq!(attempts(), 3);
    *source.settings.lock().unwrap() = json!({ "retryMaxTimes": 5 });
    until("the new setting", || attempts() == 5);

    *source.settings.lock().unwrap() = json!({ "retryMaxTimes": 5, "consumeMessageOrderly": true });
    until_shown(
        &copy,
        DRY_RUN,
        "billing is FIFO in only one of the clusters: delete the consumer group here",
    );
    copy.run("ledgermq group delete billing --yes");
    assert_eq!(attempts(), 5);
    assert_eq!(copy.json("ledgermq group describe billing")["fifo"], true);
}

#[test]
fn a_new_order_stops_a_promotion_although_the_attempts_are_invalid() {
    let source = Source::start(0);
    let copy = Node::start();
    source.mirror_to(&copy);
    until_shown(&copy, &format!("{DRY_RUN} && echo nothing stays"), "nothing stays");
    *source.settings.lock().unwrap() = json!({ "retryMaxTimes": 0, "consumeMessageOrderly": true });
    until_shown(&copy, DRY_RUN, "billing is FIFO in only one of the clusters");
}

#[test]
fn a_consumer_group_that_rocketmq_no_longer_lists_keeps_its_settings() {
    for is_orderly in [false, true] {
        let source = Source::start(0);
        *source.settings.lock().unwrap() =
            json!({ "retryMaxTimes": 100, "consumeMessageOrderly": is_orderly });
        let copy = Node::start();
        source.mirror_to(&copy);
        until_shown(&copy, &format!("{DRY_RUN} && echo nothing stays"), "nothing stays");
        *source.settings.lock().unwrap() = Value::Null;
        copy.run("ledgermq mirror promote old --yes");
        let group = copy.json("ledgermq group describe billing");
        assert_eq!((&group["max_attempts"], &group["fifo"]), (&json!(100), &json!(is_orderly)));
    }
}

#[test]
fn a_consumer_group_that_began_with_defaults_follows_once_rocketmq_lists_it() {
    let source = Source::start(0);
    *source.settings.lock().unwrap() = Value::Null;
    let copy = Node::start();
    source.mirror_to(&copy);
    let attempts = || {
        until_shown(&copy, &format!("{DRY_RUN} && echo nothing stays"), "nothing stays");
        copy.json("ledgermq group describe billing")["max_attempts"].clone()
    };
    assert_eq!(attempts(), 16);
    *source.settings.lock().unwrap() = json!({ "retryMaxTimes": 100 });
    until("the new setting", || attempts() == 100);
}

#[test]
fn a_consumer_group_from_before_the_mirror_keeps_its_settings() {
    let copy = Node::start();
    copy.run("ledgermq group create billing --fifo --max-attempts 7");
    Source::start(0).mirror_to(&copy);
    copy.run("ledgermq mirror promote old --yes");
    assert_eq!(copy.json("ledgermq group describe billing")["max_attempts"], 7);
}
