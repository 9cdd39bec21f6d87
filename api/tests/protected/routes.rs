//! Walks every route in the description of the HTTP API. Each one is refused without a user, and then does its work for the
//! administrator. The requests pass a real proxy, if one is installed: the test of sessions reports a missing one.

use std::collections::BTreeSet;
use std::io::BufRead;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use testkit::{HTTP, until_ok};

use crate::protected::proxy::Proxy;
use crate::protected::site::{Faults, SECRET, SOURCE, Site, text};

const ROOT: &str = "/api/v1";
const NOTHING: Value = Value::Null;

#[derive(Debug)]
struct Answer {
    status: u16,
    head: String,
    body: String,
}

impl Answer {
    #[track_caller]
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

struct Walk {
    proxy: Option<Proxy>,
    site: Site,
    walked: BTreeSet<String>,
    faults: Faults,
}

/// Splits `GET /topics/{name=orders}?all=true` into its route in the description, `GET /topics/{name}`, and its request,
/// `GET /api/v1/topics/orders?all=true`.
fn route_and_request(line: &str) -> (String, String) {
    let (path, query) = line.split_at(line.find('?').unwrap_or(line.len()));
    let (route, request): (Vec<String>, Vec<&str>) = path
        .split('/')
        .map(|part| match part.split_once('=') {
            Some((name, value)) => (format!("{name}}}"), value.trim_end_matches('}')),
            None => (part.to_owned(), part),
        })
        .unzip();
    (route.join("/"), request.join("/").replacen(' ', &format!(" {ROOT}"), 1) + query)
}

fn as_admin() -> String {
    format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("admin:{SECRET}")))
}

impl Walk {
    /// Sends a request to the first node. Of a stream of events, the body is the first event.
    fn send(&self, request: &str, headers: &str, body: &Value) -> Answer {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = format!(
            "{request} HTTP/1.0\r\n{headers}cookie: route=n1\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        let address =
            self.proxy.as_ref().map_or_else(|| self.site.address(1, HTTP), |proxy| proxy.address.clone());
        let mut lines = self.site.https_at(&address, &request).expect("sent").lines().map_while(Result::ok);
        let mut paragraph =
            || lines.by_ref().take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
        let (head, mut body) = (paragraph(), paragraph());
        if body.starts_with("retry:") {
            body = paragraph();
        }
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        Answer { status, head, body }
    }

    /// Checks the status of a route for a caller with these headers.
    #[track_caller]
    fn expect(&mut self, line: &str, headers: &str, body: &Value, status: u16) -> Answer {
        let (route, request) = route_and_request(line);
        self.walked.insert(route);
        let answer = self.send(&request, headers, body);
        self.faults.unless(answer.status == status, || format!("{line} must answer {status}: {answer:#?}"));
        answer
    }

    /// A case: the route is refused, and then its answer to the administrator has these words.
    #[track_caller]
    fn case(&mut self, line: &str, body: &Value, words: &str) -> Answer {
        self.expect(line, "", body, 401);
        let answer = self.expect(line, &as_admin(), body, 200);
        self.faults
            .unless(answer.body.contains(words), || format!("{line} must answer {words:?}: {answer:#?}"));
        answer
    }

    /// A case whose request is repeated until the answer has these words: its work takes steps, or shows a moment later.
    #[track_caller]
    fn repeated(&mut self, line: &str, body: &Value, words: &str) -> Answer {
        self.expect(line, "", body, 401);
        until_ok(|| match self.send(&route_and_request(line).1, &as_admin(), body) {
            answer if answer.status == 200 && answer.body.contains(words) => Ok(answer),
            other => Err((line, words, other)),
        })
    }
}

#[test]
fn every_route_works_for_an_administrator_and_for_nobody_else() {
    let site = Site::with(&[1, 2, 3, SOURCE]);
    let proxy = Proxy::program().map(|program| Proxy::start(program, &site, &[1], "ssl ca-file ca.pem"));
    let mut walk = Walk { proxy, site, walked: BTreeSet::new(), faults: Faults::default() };
    let description = walk.expect("GET /openapi.json", "", &NOTHING, 200).json();
    sessions(&mut walk);
    messages(&mut walk);
    waiting_messages(&mut walk);
    work_queue(&mut walk);
    users(&mut walk);
    mirrors(&mut walk);
    reports(&mut walk);
    nodes(&mut walk);

    let mut all = BTreeSet::new();
    for (path, verbs) in description["paths"].as_object().expect("paths") {
        all.extend(
            verbs.as_object().expect("verbs").keys().map(|verb| format!("{} {path}", verb.to_uppercase())),
        );
    }
    let missing: Vec<_> = all.symmetric_difference(&walk.walked).collect();
    assert!(missing.is_empty(), "these routes need a case in this file, or are not described: {missing:?}");
    walk.faults.are_none();
}

/// Logging in and out needs no user.
fn sessions(walk: &mut Walk) {
    walk.expect("POST /session", "", &json!({ "user": "admin", "secret": "a-secret-of-someone-else" }), 401);
    let begun = walk.expect("POST /session", "", &json!({ "user": "admin", "secret": SECRET }), 200);
    let cookie = begun.head.split("set-cookie: ").nth(1).and_then(|rest| rest.split(';').next());
    let cookie = format!("cookie: {}\r\n", cookie.expect("a cookie"));
    walk.case("GET /session", &NOTHING, "\"user\":\"admin\"");
    walk.expect("GET /session", &cookie, &NOTHING, 200);
    walk.expect("DELETE /session", &cookie, &NOTHING, 200);
    // This cluster has no identity provider. The console's tests sign in at a real one.
    assert_eq!(walk.expect("GET /session/oidc", "", &NOTHING, 200).json()["enabled"], false);
    for step in ["start", "finish"] {
        let refused = walk.expect(&format!("POST /session/oidc/{step}"), "", &json!({}), 400);
        assert!(refused.body.contains("oidc.issuer"), "{refused:?}");
    }
}

fn messages(walk: &mut Walk) {
    walk.case("POST /topics", &json!({ "name": "orders", "queues": 1 }), "orders");
    walk.case("GET /topics", &NOTHING, "orders");
    walk.case("PATCH /topics/{name=orders}", &json!({ "queues": 2 }), "\"queues\":2");
    walk.case("POST /topics/{name=orders}/spread", &json!({}), "orders");
    walk.case("GET /topics/{name=orders}", &NOTHING, "orders");
    walk.case("POST /groups", &json!({ "name": "billing", "start_from": "START_FROM_FIRST" }), "billing");
    walk.case("PATCH /groups/{name=billing}", &json!({ "max_attempts": 1 }), "\"max_attempts\":1,");
    walk.case("GET /groups", &NOTHING, "billing");
    walk.case("GET /groups/{name=billing}", &NOTHING, "billing");

    let message = json!({ "body": BASE64_STANDARD.encode("first"), "keys": ["4711"] });
    let sent = walk.case("POST /topics/{topic=orders}/messages", &message, "message_id").json();
    let id = text(&sent["message_id"]);
    let about = |verb: &str, rest: &str| format!("{verb} /messages/{{id={id}}}/{rest}");
    walk.case("GET /topics/{topic=orders}/messages", &NOTHING, id);
    walk.case("GET /messages?topic=orders&key=4711", &NOTHING, id);
    walk.case(&about("GET", "trace?topic=orders"), &NOTHING, id);
    walk.case(&about("GET", "body?topic=orders"), &NOTHING, "first");
    walk.site.run(1, "receive orders --group billing --max 1 --wait 60s --nack");
    let letters = walk.repeated("GET /groups/{group=billing}/dead-letters", &NOTHING, id).json();
    walk.case(&about("GET", "why?topic=orders&group=billing"), &NOTHING, "none of its attempts");
    let letter = &letters["dead_letters"][0];
    let places = json!({ "places": [{ "queue": letter["queue"], "offset": letter["offset"] }] });
    walk.case("POST /groups/{group=billing}/dead-letters/resend", &places, "KIND_RESENT");
    walk.case(&about("POST", "resend"), &json!({ "topic": "orders" }), "message_id");
    // Only the push consumers of the official clients verify a message. The administrator gets as far as the search for one.
    let verify = json!({ "topic": "orders", "group": "billing", "client_id": "absent" });
    walk.expect(&about("POST", "verify"), "", &verify, 401);
    assert!(walk.expect(&about("POST", "verify"), &as_admin(), &verify, 404).body.contains("absent"));

    walk.case("GET /groups/{group=billing}/offsets?topic=orders", &NOTHING, "\"queue\":1");
    walk.case("GET /groups/{group=billing}/jobs?topic=orders", &NOTHING, "unfinished");
    walk.repeated("GET /lags", &NOTHING, "billing");
    let reset = json!({ "topic": "orders", "to": "START_FROM_FIRST" });
    walk.case("POST /groups/{group=billing}/reset", &reset, "\"queue\":1");
    walk.case("POST /groups/{group=billing}/subscribe", &json!({ "topic": "orders" }), "\"queue\":1");
    walk.case("GET /subscriptions", &NOTHING, "billing");
    walk.case("POST /groups/{group=billing}/look", &json!({ "topic": "orders" }), "pulls");
    let acts = json!({ "acts": [{ "kind": "KIND_DELETE_GROUP", "group": "billing" }] });
    walk.case("POST /acts/preview", &acts, "ended");
    walk.case("DELETE /groups/{name=billing}", &NOTHING, "{}");

    walk.site.run(1, "topic create prices --compact");
    walk.site.run(1, "send prices --key EURUSD --body 1.17");
    walk.case("GET /topics/{topic=prices}/value?key=EURUSD", &NOTHING, &BASE64_STANDARD.encode("1.17"));
    walk.case("DELETE /topics/{name=prices}", &NOTHING, "emptied");
}

fn waiting_messages(walk: &mut Walk) {
    walk.site.run(1, "topic create late --type delay");
    walk.site.run(1, "send late --body later --delay 1h");
    let timer = &walk.case("GET /timers", &NOTHING, "late").json()["timers"][0];
    let recall = json!({ "topic": "late", "recall_handle": timer["recall_handle"] });
    walk.case("POST /timers/recall", &recall, text(&timer["message_id"]));
    walk.case(
        "POST /topics/{name=late}/send?delay=1h&timer_key=4711&message_id=keyed",
        &json!("later"),
        "keyed",
    );
    walk.case(
        "POST /timers/move",
        &json!({ "topic": "late", "key": "4711", "delay_ms": 7_200_000 }),
        "keyed",
    );
    walk.case("POST /timers/cancel", &json!({ "topic": "late", "key": "4711" }), "keyed");

    walk.site.run(1, "topic create payments --type transaction");
    walk.site.run(1, "send payments --body half --transaction leave-open");
    let open = &walk.case("GET /transactions", &NOTHING, "payments").json()["transactions"][0];
    let end = json!({
        "topic": "payments",
        "message_id": open["message_id"],
        "transaction_id": open["transaction_id"],
        "end": "TRANSACTION_END_COMMIT",
    });
    walk.case("POST /transactions/end", &end, "{}");
    walk.repeated("GET /topics/{topic=payments}/messages", &NOTHING, text(&open["message_id"]));
}

/// A job fails, is repaired, fails again and is discarded. The next one is done.
fn work_queue(walk: &mut Walk) {
    const RECEIVE: &str = "POST /groups/{group=workers}/receive";
    const LETTERS: &str = "GET /groups/{group=workers}/dead-letters";
    walk.case("POST /topics", &json!({ "name": "jobs", "queues": 1 }), "jobs");
    let group = json!({ "name": "workers", "start_from": "START_FROM_FIRST", "max_attempts": 1 });
    walk.case("POST /groups", &group, "workers");
    let send = |walk: &mut Walk, job: &str| {
        let batch = json!({ "messages": [{ "body": job, "message_id": job }] });
        walk.case("POST /topics/{name=jobs}/send-batch", &batch, job);
    };
    let receive = |walk: &mut Walk, job: &str| {
        walk.case(RECEIVE, &json!({ "topic": "jobs", "lease": "1h" }), job).json()["messages"][0]["receipt"]
            .clone()
    };
    send(walk, "failing");
    for (repair, kind) in [("retry", "KIND_RESENT"), ("discard", "KIND_DISCARDED")] {
        let back = json!({ "topic": "jobs", "receipt": receive(walk, "failing"), "delay": "0" });
        walk.case("POST /groups/{group=workers}/give-back", &back, "{}");
        // The receive that finds the failed job makes it a dead letter.
        let next = format!("after-{repair}");
        send(walk, &next);
        let extend = json!({ "topic": "jobs", "receipt": receive(walk, &next), "lease": "1m" });
        let extended = walk.case("POST /groups/{group=workers}/extend", &extend, "receipt").json();
        let done = json!({ "topic": "jobs", "receipts": [extended["receipt"]] });
        walk.case("POST /groups/{group=workers}/acknowledge", &done, "\"acknowledged\":true");
        let letter = &walk.repeated(LETTERS, &NOTHING, "failing").json()["dead_letters"][0];
        let places = json!({ "places": [{ "queue": letter["queue"], "offset": letter["offset"] }] });
        walk.case(&format!("POST /groups/{{group=workers}}/dead-letters/{repair}"), &places, kind);
    }
    walk.case("POST /topics/{name=jobs}/purge", &json!({}), "\"messages\":3");
}

fn users(walk: &mut Walk) {
    walk.case("POST /users", &json!({ "name": "shop" }), "shop");
    let rule = json!({ "rule": { "resource": "topic:orders", "actions": ["publish"] } });
    walk.case("PUT /users/{user=shop}/rules", &rule, "{}");
    walk.case("GET /users", &NOTHING, "topic:orders");
    let test = json!({ "action": "publish", "resource": "topic:orders" });
    walk.case("POST /users/{user=shop}/test", &test, "\"allowed\":true");
    walk.case("DELETE /users/{user=shop}/rules?resource=topic:orders", &NOTHING, "\"deleted\":1");
    walk.case("PATCH /users/{name=shop}", &json!({ "enabled": false }), "\"enabled\":false");
    walk.case("DELETE /users/{name=shop}", &NOTHING, "{}");
}

/// The source is protected, too.
fn mirrors(walk: &mut Walk) {
    walk.site.run(SOURCE, "topic create feed --queues 1");
    walk.site.run(SOURCE, "send feed --body copied");
    let mirror = json!({
        "name": "dr",
        "from": [walk.site.address(SOURCE, 0)],
        "topics": ["feed"],
        "access_key": "admin",
        "secret": SECRET,
        "tls_ca": walk.site.read("ca.pem"),
    });
    walk.case("POST /mirrors", &mirror, "copying");
    walk.repeated("GET /topics/{topic=feed}/messages", &NOTHING, &BASE64_STANDARD.encode("copied"));
    walk.case("POST /mirrors/{name=dr}/pause", &json!({}), "paused");
    walk.case("PATCH /mirrors/{name=dr}", &json!({ "topics": ["feed", "more*"] }), "more*");
    walk.case("POST /mirrors/{name=dr}/pause", &json!({ "resume": true }), "copying");
    walk.case("GET /mirrors/{name=dr}/inventory", &NOTHING, "\"left_behind\":[]");
    walk.case("POST /mirrors/{name=dr}/promote", &json!({}), "feed");
    walk.repeated("GET /mirrors", &NOTHING, "\"state\":\"promoted\"");
    walk.case("DELETE /mirrors/{name=dr}", &NOTHING, "{}");
    walk.site.stop(SOURCE);
}

fn reports(walk: &mut Walk) {
    walk.site.run(1, "topic create archive --tier");
    walk.repeated("GET /tier", &NOTHING, "archive");
    for (line, words) in [
        ("GET /cluster", "node3"),
        ("GET /cluster/digest", "g1"),
        ("GET /cluster/rebalance", "moves"),
        ("GET /cluster/log-time", "g1"),
        ("GET /clients", "clients"),
        ("GET /doctor", "findings"),
        ("GET /events", "data:"),
        ("GET /history?topic=orders", "samples"),
        ("GET /stuck", "stuck"),
        ("GET /tier/objects?group=g1", "missing"),
        ("GET /traffic", "nodes"),
        ("GET /usage", "topics"),
    ] {
        walk.case(line, &NOTHING, words);
    }
    // The rest of the port is not in the description. Probes need no user.
    assert_eq!(walk.send("GET /metrics", "", &NOTHING).status, 401);
    assert!(walk.send("GET /metrics", &as_admin(), &NOTHING).body.contains("ledgermq_"));
    for open in ["GET /healthz", "GET /livez", "GET /startupz", "GET /readyz"] {
        assert_eq!(walk.send(open, "", &NOTHING).status, 200, "{open}");
    }
}

/// The fourth node gets the only replica of a broker group, and is lost with it.
fn nodes(walk: &mut Walk) {
    const DONE: &str = "\"done\":true";
    walk.case("POST /cluster/feature-level", &json!({}), "level");
    walk.case("POST /cluster/log-time", &json!({}), "back_ms");
    walk.repeated("POST /cluster/groups/{group=g1}/transfer", &json!({ "to": "node2" }), "leader");
    for votes in [false, true] {
        walk.repeated(
            "POST /cluster/groups/{group=g1}/voters",
            &json!({ "node": "node3", "votes": votes }),
            DONE,
        );
    }
    walk.site.start(&[4], &[]);
    walk.case("POST /cluster/groups", &json!({ "count": 1, "nodes": ["node2"] }), "g2");
    walk.repeated("POST /cluster/groups/{group=g2}/move", &json!({ "from": "node2", "to": "node4" }), DONE);
    walk.site.kill(4);
    walk.repeated("POST /cluster/groups/{group=g2}/give-up", &json!({}), "g3");
    // An answer may be a 504 although the node is removed. Then its name is unknown, and only its id can be repeated.
    let cluster = walk.repeated("GET /cluster", &NOTHING, "node4").json();
    let lost = cluster["nodes"].as_array().expect("nodes").iter().find(|node| node["name"] == "node4");
    let id = lost.and_then(|node| node["id"].as_u64()).expect("its id");
    walk.repeated(&format!("DELETE /cluster/nodes/{{node={id}}}"), &NOTHING, DONE);
    until_ok(|| match walk.send("DELETE /api/v1/cluster/nodes/node4", &as_admin(), &NOTHING) {
        answer if answer.body.contains("there is no node node4") => Ok(()),
        other => Err(other),
    });
}
