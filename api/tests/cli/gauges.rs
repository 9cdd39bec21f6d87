//! Gauges tell the truth: each refusal and each limit is reported, topics show their jobs, and unknown is never 0.

mod disk;

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use testkit::{Ended, Local, command, ended, until, until_ok};

use super::temporary::Fixture;

/// The HTTP port of a node, as one user.
struct Web {
    address: String,
    login: Option<String>,
}

impl Web {
    fn of(broker: &Fixture) -> Web {
        let address = broker.field("http_url").trim_start_matches("http://").trim_end_matches('/');
        Web { address: address.to_owned(), login: None }
    }

    fn of_node(status: &Value, node: usize) -> Web {
        Web {
            address: status["nodes"][node - 1]["http"].as_str().expect("an address").to_owned(),
            login: None,
        }
    }

    fn ask(&self, call: &str, body: &str) -> (u16, String) {
        let login =
            self.login.iter().map(|it| format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(it)));
        let kind = if body.starts_with('{') { "Content-Type: application/json\r\n" } else { "" };
        let head = format!("{call} HTTP/1.0\r\nHost: localhost\r\n{kind}{}", login.collect::<String>());
        let mut stream = TcpStream::connect(&self.address).expect("the HTTP port");
        write!(stream, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).expect("sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        (
            answer[9..12].parse().expect("a status"),
            answer.split_once("\r\n\r\n").expect("a body").1.to_owned(),
        )
    }

    fn json(&self, verb: &str, path: &str, body: &str) -> (u16, Value) {
        let (status, text) = self.ask(&format!("{verb} /api/v1{path}"), body);
        (status, serde_json::from_str(&text).unwrap_or_else(|_| panic!("{path}: {text}")))
    }

    fn get(&self, path: &str) -> (u16, Value) {
        self.json("GET", path, "")
    }

    #[track_caller]
    fn post(&self, path: &str, body: &str) -> Value {
        let (status, answer) = self.json("POST", path, body);
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    }

    /// Leases one job for an hour, and returns its receipt.
    fn lease(&self, group: &str, topic: &str) -> Value {
        let request = json!({ "topic": topic, "lease": "1h", "max": 1 }).to_string();
        self.post(&format!("/groups/{group}/receive"), &request)["messages"][0]["receipt"].clone()
    }

    /// Sends until the error has these words, and returns it.
    #[track_caller]
    fn refusal(&self, topic: &str, words: &str) -> Value {
        until_ok(|| {
            let error = self.json("POST", &format!("/topics/{topic}/send"), "job").1["error"].clone();
            if error["message"].as_str().is_some_and(|text| text.contains(words)) {
                Ok(error)
            } else {
                Err(error)
            }
        })
    }

    /// The value of the first series with this name and these labels.
    fn metric(&self, name: &str, labels: &[(&str, &str)]) -> Option<u64> {
        let page = self.ask("GET /metrics", "").1;
        let has_labels =
            |line: &&str| labels.iter().all(|(key, value)| line.contains(&format!("{key}=\"{value}\"")));
        let line = page.lines().filter(|line| line.starts_with(&format!("{name}{{"))).find(has_labels)?;
        line.rsplit(' ').next()?.parse().ok()
    }

    fn causes(&self) -> Vec<Value> {
        self.get("/stuck").1["stuck"].as_array().expect("causes").clone()
    }

    /// Waits until `stuck`, the doctor and the metric have a cause. Returns its sentence.
    #[track_caller]
    fn reports(&self, reason: &str, topic: &str, group: &str) -> String {
        let labels = [("reason", reason), ("topic", topic), ("consumer_group", group)];
        until(&format!("the metric for {labels:?}"), || self.metric("ledgermq_holds", &labels) == Some(1));
        until_ok(|| {
            let (causes, doctor) = (self.causes(), self.get("/doctor").1);
            let is_it = |it: &&Value| it["reason"] == reason && it["topic"] == topic && it["group"] == group;
            let Some(cause) = causes.iter().find(is_it) else { return Err(json!(causes)) };
            let mut findings = doctor["findings"].as_array().expect("findings").iter();
            let sentence = cause["cause"].as_str().expect("a sentence").to_owned();
            let is_found = findings
                .any(|it| it["level"] == "warn" && it["found_localized"]["code"] == cause["said"]["code"]);
            if is_found { Ok(sentence) } else { Err(doctor) }
        })
    }

    #[track_caller]
    fn forgets(&self, reason: &str) {
        until(&format!("the end of {reason}"), || self.causes().iter().all(|it| it["reason"] != reason));
    }
}

fn start(environment: &[(&str, &str)]) -> (Fixture, Web, tempfile::TempDir) {
    let scratch = tempfile::tempdir().unwrap();
    let broker = Fixture::temporary(scratch.path(), environment);
    let web = Web::of(&broker);
    (broker, web, scratch)
}

#[track_caller]
fn shows(run: impl Fn() -> Ended, words: &str) {
    until_ok(|| {
        let ended = run();
        if ended.out.contains(words) { Ok(()) } else { Err(ended) }
    });
}

#[test]
fn a_full_backlog_is_reported_with_the_consumer_group_that_fills_it() {
    let (broker, web, _scratch) = &start(&[]);
    broker.run("topic create jobs --keep unacknowledged --max-backlog 5").code(0);
    broker.run("group create workers").code(0);
    broker.run("send jobs --body job --count 4").code(0);
    shows(|| broker.run("cluster doctor"), "its backlog has 4 messages");
    let error = web.refusal(
        "jobs",
        "No consumer group subscribes to the topic. These have not read any topic yet: workers",
    );
    assert_eq!(
        (&error["localized"]["code"], &error["reason"]),
        (&json!("backlog_full"), &json!("TOO_MANY_REQUESTS"))
    );
    assert!(web.reports("backlog_full", "jobs", "").contains("no consumer group subscribes"));
    shows(|| broker.run("stuck"), "Topic jobs refuses sends");

    broker.run("group subscribe workers jobs").code(0);
    broker.run("receive jobs --group fast --max 5 --wait 60s").code(0);
    web.refusal("jobs", "Consumer group workers has the most");
    let batch =
        web.json("POST", "/topics/jobs/send-batch", r#"{"messages": [{"body": "a"}, {"body": "b"}]}"#).1;
    assert!(batch["results"][1]["error"]["message"].as_str().unwrap().contains("group workers"), "{batch}");
    web.reports("backlog_full", "jobs", "workers");
    broker.run("receive jobs --group workers --max 5 --wait 60s").code(0);
    web.forgets("backlog_full");

    broker.run("topic create later --type mixed --keep unacknowledged --max-backlog 3").code(0);
    broker.run("group subscribe workers later").code(0);
    broker.run("send later --body job").code(0);
    broker.run("send later --body job --count 2 --delay 1h").code(0);
    assert!(web.reports("backlog_full", "later", "").contains("Delayed messages"));
}

#[test]
fn quotas_read_only_topics_and_copies_are_reported_while_they_refuse() {
    let (broker, web, _scratch) = &start(&[("LEDGERMQ_MESSAGING__CLIENT_BYTES_PER_SECOND", "1KiB")]);
    broker.run("topic create narrow --max-bytes-per-second 1").code(0);
    web.refusal("narrow", "bytes per second");
    assert!(web.reports("topic_quota", "narrow", "").contains("allows 1 bytes per second"));
    broker.run("topic update narrow --max-bytes-per-second none --read-only").code(0);
    web.forgets("topic_quota");
    web.refusal("narrow", "read-only");
    web.reports("read_only", "narrow", "");

    let (source, _, _of_source) = &start(&[]);
    for topic in ["orders", "cancelled", "moved"] {
        source.run(&format!("send {topic} --body x")).code(0);
    }
    let from = source.field("endpoint");
    broker.run(&format!("mirror create dr --from {from} --topics orders,cancelled,moved")).code(0);
    shows(|| broker.run("topic list"), "orders");
    web.refusal("orders", "is a copy");
    web.reports("copy", "orders", "");
    for (topic, command) in [("cancelled", "cancel"), ("moved", "move --delay 1h")] {
        shows(|| broker.run("topic list"), topic);
        broker.run(&format!("timer {command} {topic} --key k")).code(1);
        web.reports("copy", topic, "");
    }

    web.post("/topics/wide/send", &"x".repeat(1 << 20));
    web.refusal("wide", "a client may send");
    web.reports("client_quota", "wide", "");
}

#[test]
fn a_listed_worker_does_not_keep_its_subscription_from_being_deleted() {
    let (broker, web, _scratch) = &start(&[]);
    web.post("/topics/jobs/send", "job");
    web.lease("web", "jobs");
    broker.run("receive jobs --group shell --wait 60s").code(0);
    for group in ["web", "shell"] {
        broker.run(&format!("group delete-subscription {group} jobs --yes")).code(0);
    }
}

#[test]
fn a_limit_of_the_node_is_reported() {
    let (broker, web, _scratch) =
        &start(&[("LEDGERMQ_LIMITS__LONG_POLLS", "1"), ("LEDGERMQ_LIMITS__ADDRESS_SHARE_PERCENT", "100")]);
    broker.run("topic create jobs").code(0);
    broker.run("group create workers").code(0);
    let receive = || web.json("POST", "/groups/workers/receive", r#"{"topic": "jobs", "wait": "5s"}"#).0;
    until("one of two polls is refused", || {
        std::thread::scope(|scope| {
            [scope.spawn(receive), scope.spawn(receive)].map(|poll| poll.join().unwrap())
        })
        .contains(&503)
    });
    assert!(web.reports("node_limit", "jobs", "workers").contains("long polls"));
    assert!(web.reports("node_limit", "", "").contains("long polls"));
}

#[test]
fn why_and_stuck_name_the_same_limit_of_a_consumer_group() {
    let (broker, web, _scratch) = &start(&[]);
    broker.run("topic create jobs --queues 1").code(0);
    broker.run("send jobs --body job --count 200").code(0);
    let last = web.post("/topics/jobs/send", "last")["message_id"].as_str().expect("an id").to_owned();
    let why = |group: &str| {
        broker.run(&format!("message why {last} --topic jobs --group {group} -o json")).code(0).json()
    };

    broker.run("group create paused").code(0);
    broker.run("group subscribe paused jobs").code(0);
    broker.run("group pause paused").code(0);
    broker.run("group create careful --in-flight-max 1").code(0);
    let receipt = web.lease("careful", "jobs");
    for (reason, group) in [("group_paused", "paused"), ("in_flight_limit", "careful")] {
        web.reports(reason, "jobs", group);
        assert_eq!(why(group)["cause"], reason);
    }
    web.post("/groups/careful/acknowledge", &json!({ "topic": "jobs", "receipts": [receipt] }).to_string());
    web.forgets("in_flight_limit");

    broker.run("group create early").code(0);
    broker.run("group pause early").code(0);
    web.post("/groups/early/receive", r#"{"topic": "jobs", "wait": "0s"}"#);
    web.reports("group_paused", "jobs", "early");

    broker.run("group create slow --max-per-second 1").code(0);
    let done = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        // The number of jobs ends it, too, if the test fails.
        scope.spawn(|| {
            while !done.load(std::sync::atomic::Ordering::Relaxed) {
                if !web.lease("slow", "jobs").is_string() {
                    break;
                }
            }
        });
        web.reports("rate_limit", "jobs", "slow");
        done.store(true, std::sync::atomic::Ordering::Relaxed);
    });
    web.forgets("rate_limit");
}

#[test]
fn the_report_of_a_rate_follows_its_changes() {
    let (broker, web, _scratch) = &start(&[]);
    broker.run("send jobs --body job --count 5").code(0);
    broker.run("group create workers --max-per-second 100").code(0);
    web.lease("workers", "jobs");
    broker.run("group update workers --max-rate 1/h").code(0);
    web.reports("rate_limit", "jobs", "workers");
    broker.run("group update workers --max-rate none").code(0);
    web.forgets("rate_limit");

    broker.run("group create slow --max-rate 1/h").code(0);
    web.lease("slow", "jobs");
    web.reports("rate_limit", "jobs", "slow");
    broker.run("group update slow --max-per-second 1000").code(0);
    web.forgets("rate_limit");
}

#[test]
fn a_slow_rate_holds_and_is_reported_after_a_restart_and_not_after_it_is_raised() {
    let (local, status) = Local::start(1, 1);
    let web = Web::of_node(&status, 1);
    local.client(&["topic", "create", "jobs", "--queues", "1"]).code(0);
    local.client(&["send", "jobs", "--body", "job", "--count", "3"]).code(0);
    for group in ["raised", "slow"] {
        local.client(&["group", "create", group, "--max-rate", "1/d"]).code(0);
        assert!(web.lease(group, "jobs").is_string());
    }
    web.reports("rate_limit", "jobs", "raised");
    local.client(&["group", "update", "raised", "--max-rate", "1000/s"]).code(0);
    until("the end of the hold", || web.causes().iter().all(|it| it["group"] != "raised"));

    local.restart_with(1, &[]);
    until("the node answers", || local.client(&["topic", "describe", "jobs"]).code == 0);
    web.reports("rate_limit", "jobs", "slow");
    assert_eq!(web.post("/groups/slow/receive", r#"{"topic": "jobs", "wait": "0s"}"#)["messages"], json!([]));
}

#[test]
fn a_receive_without_a_wait_is_not_empty_while_a_broker_group_has_no_leader() {
    let (local, status) = Local::start(3, 1);
    let web = Web::of_node(&status, 1);
    local.client(&["cluster", "add-groups", "1", "--nodes", "3"]).code(0);
    local.client(&["topic", "create", "jobs", "--queues", "2"]).code(0);
    local.client(&["topic", "create", "orders", "--type", "fifo", "--queues", "2"]).code(0);
    local.client(&["topic", "update", "orders", "--queues", "4"]).code(0);
    let no_wait = || web.json("POST", "/groups/workers/receive", r#"{"topic": "jobs", "wait": "0s"}"#);
    until("an empty queue", || no_wait() == (200, json!({ "messages": [] })));
    local.client(&["topic", "create", "near", "--broker-group", "g1"]).code(0);
    let send = ["send", "near", "--body", "job", "-o", "json"];
    let id = local.client(&send).code(0).json()["message_id"].as_str().expect("an id").to_owned();
    local.local(&["kill", "3"]).code(0);
    let (code, answer) = no_wait();
    assert!([503, 504].contains(&code), "{answer}");
    let why = format!("/messages/{id}/why?group=workers&topic=near");
    until("why without the dead letters of g2", || web.get(&why).0 == 200);
    let spread = || web.json("POST", "/topics/orders/spread", r#"{"within_ms": 60000}"#);
    until("a spread begins", || spread().0 == 200);
    web.reports("spreading", "orders", "");
}

#[test]
fn a_topic_shows_its_jobs_also_before_its_first_worker() {
    let (broker, web, _scratch) = &start(&[]);
    let counts = |expected: [u64; 4]| {
        let states = ["waiting", "running", "delayed", "dead"];
        let of = |jobs: &Value| states.map(|state| jobs[state].as_u64());
        until_ok(|| {
            let metric =
                |state| web.metric(&format!("ledgermq_topic_{state}_messages"), &[("topic", "jobs")]);
            let views = [
                of(&broker.run("topic describe jobs -o json").code(0).json()["jobs"]),
                of(&broker.run("top --once --topic jobs -o json").json()["topics"][0]["jobs"]),
                states.map(metric),
            ];
            if views == [expected.map(Some); 3] { Ok(()) } else { Err(format!("{views:?}")) }
        });
    };
    broker.run("topic create jobs --type mixed --keep unacknowledged").code(0);
    counts([0; 4]);
    broker.run("send jobs --body job --count 10").code(0);
    broker.run("send jobs --body job --count 2 --delay 1h").code(0);
    counts([10, 0, 2, 0]);
    shows(
        || broker.run("topic describe jobs"),
        "10 waiting, 0 running, 2 delayed, 0 dead; no consumer group",
    );

    broker.run("group create workers --retry 1h").code(0);
    let [_running, failed] = [(); 2].map(|()| web.lease("workers", "jobs"));
    web.post("/groups/workers/give-back", &json!({ "topic": "jobs", "receipt": failed }).to_string());
    counts([8, 1, 3, 0]);

    broker.run("group create hasty --max-attempts 1").code(0);
    broker.run("receive jobs --group hasty --wait 60s --nack").code(0);
    counts([9, 1, 3, 1]);
    broker.run("dlq retry hasty --all").code(0);
    counts([10, 1, 3, 0]);
}

#[test]
fn a_wrong_name_or_a_missing_permission_is_not_zero() {
    let (broker, mut web, _scratch) = start(&[("LEDGERMQ_ACCESS__ENABLED", "true")]);
    let secret = broker.run("user create scaler -o json").code(0).json()["secret_key"].clone();
    let secret = secret.as_str().expect("a secret");
    web.login = Some(format!("scaler:{secret}"));
    let allow = |rule: &str| broker.run(&format!("acl create scaler --resource {rule}")).code(0);
    broker.run("send jobs --body job --count 10").code(0);
    broker.run("group create workers").code(0);

    allow("group:w* --actions get,list");
    let mut worker =
        command(&["receive", "jobs", "--group", "workers", "--endpoint", broker.field("endpoint")]);
    worker.env("LEDGERMQ_ACCESS_KEY", "scaler").env("LEDGERMQ_SECRET_KEY", secret);
    let refused = ended(worker).code(1);
    assert!(refused.err.contains("may not subscribe or publish topic:jobs"), "{refused:?}");
    assert_eq!(web.get("/groups/workers/jobs?topic=jobs").0, 403);
    allow("topic:j* --actions get");
    let jobs = json!({ "unfinished": 10, "ready": 10, "in_flight": 0, "paused": false });
    until("the jobs before the first worker", || {
        web.get("/groups/workers/jobs?topic=jobs") == (200, jobs.clone())
    });
    for path in ["/groups/wrokers/jobs?topic=jobs", "/groups/workers/jobs?topic=jbos"] {
        until(path, || web.get(path).0 == 404);
    }
    assert_ne!(web.get("/groups/workers/jobs").0, 200);

    broker.run("receive jobs --group workers --wait 60s").code(0);
    until("the lag is counted", || web.get("/lags").1["partial_groups"] == json!(["workers"]));
    for path in
        ["/lags", "/lags?group=workers", "/lags?group=wrokers", "/lags?topic=jobs", "/lags?topic=jbos"]
    {
        let (status, lags) = web.get(path);
        assert!(status == 200 && lags["total"].is_null() && lags["total_unknown"] != "", "{path}: {lags}");
    }
    let as_scaler = |words: &[&str]| {
        let mut client = command(&[words, &["--endpoint", broker.field("endpoint")]].concat());
        client.env("LEDGERMQ_ACCESS_KEY", "scaler").env("LEDGERMQ_SECRET_KEY", secret);
        ended(client).code(0)
    };
    assert!(as_scaler(&["group", "list", "-o", "json"]).json()["groups"][0]["lag"].is_null());
    assert!(as_scaler(&["stuck"]).out.contains("that this user may list"));
    shows(|| as_scaler(&["topic", "describe", "jobs"]), "9 waiting");
    allow("topic:jobs --actions list");
    until("the total", || web.get("/lags?group=workers").1["total"]["messages"] == 9);
    broker.run("group delete workers --yes").code(0);
    until("the end of the consumer group", || web.get("/groups/workers/jobs?topic=jobs").0 == 404);
}

#[test]
fn every_node_counts_the_jobs_of_all_broker_groups_until_the_majority_is_lost() {
    let (local, status) = Local::start(3, 2);
    local.client(&["topic", "create", "jobs", "--keep", "unacknowledged"]).code(0);
    local.client(&["send", "jobs", "--body", "job", "--count", "41"]).code(0);
    local.client(&["receive", "jobs", "--group", "workers", "--wait", "60s"]).code(0);
    for web in (1..=3).map(|node| Web::of_node(&status, node)) {
        until("the route", || web.get("/groups/workers/jobs?topic=jobs").1["unfinished"] == 40);
        until("the topic", || web.get("/usage?topic=jobs").1["jobs"][0]["waiting"] == 40);
    }
    local.client(&["topic", "create", "pinned", "--broker-group", "g1"]).code(0);
    local.client(&["send", "pinned", "--body", "job"]).code(0);
    local.client(&["topic", "create", "idle", "--broker-group", "g1"]).code(0);
    let leader = local.leader("g1");
    let no_wait = || {
        let web = Web::of_node(&status, leader as usize);
        web.json("POST", "/groups/idlers/receive", r#"{"topic": "idle", "wait": "0s"}"#)
    };
    until("an empty queue", || no_wait() == (200, json!({ "messages": [] })));
    for node in (1..=3).filter(|node| *node != leader) {
        local.local(&["kill", &node.to_string()]).code(0);
    }
    let web = Web::of_node(&status, leader as usize);
    assert!([503, 504].contains(&no_wait().0), "another leader may have jobs");
    assert!([503, 504].contains(&web.get("/groups/workers/jobs?topic=jobs").0));
    until("no total", || web.get("/lags?group=workers").1["total"].is_null());
    until("no series", || web.metric("ledgermq_topic_waiting_messages", &[("topic", "jobs")]).is_none());
    let usage = web.get("/usage?topic=jobs").1;
    assert_eq!(usage, json!({ "topics": [], "jobs": [], "silent_groups": ["g1", "g2"] }));
    assert!(web.get("/stuck").1["timers"].is_null());

    assert_ne!(web.json("POST", "/topics/pinned/send", "job").0, 200);
    assert_eq!(web.metric("ledgermq_holds", &[("reason", "no_leader"), ("topic", "pinned")]), Some(1));
}

#[test]
fn a_message_has_as_many_bytes_in_as_out() {
    let (_broker, web, _scratch) = &start(&[]);
    let [bytes_in, bytes_out] = until_ok(|| {
        web.post("/topics/jobs/send", "0123456789");
        web.lease("workers", "jobs");
        let now = &web.get("/traffic").1["nodes"][0]["now"];
        let rate = |name: String| now[name].as_f64().unwrap_or(0.0);
        let sizes = ["in", "out"]
            .map(|way| rate(format!("bytes_{way}_per_s")) / rate(format!("messages_{way}_per_s")));
        if sizes.iter().all(|size| size.is_finite()) { Ok(sizes) } else { Err(sizes) }
    });
    assert!((bytes_in - bytes_out).abs() < 2.0, "{bytes_in} in, {bytes_out} out");
}
