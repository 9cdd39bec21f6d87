//! `mqadmin` and the Dashboard.

use std::collections::BTreeSet;
use std::time::Duration;

use machine::access::{Effect, Role};
use machine::catalog::TopicType;
use proto::admin::ListClientsRequest;
use proto::admin::admin_client::AdminClient;
use serde_json::json;
use testkit::PATIENCE;
use tokio::time::{Instant, sleep};

use super::client::*;
use crate::edge::access::support::{Guarded, SECRET, only};
use crate::edge::support::*;

const SEARCH: i32 = 12;
const UPDATE_TOPIC: i32 = 17;
const VIEW: i32 = 33;
const UPDATE_ACCOUNT: i32 = 50;
const DELETE_ACCOUNT: i32 = 51;
const ACCOUNTS: i32 = 54;
const DELETE_KEY: i32 = 102;
const BROKERS: i32 = 106;
const UPDATE_GROUP: i32 = 200;
const TOPIC_OFFSETS: i32 = 202;
const CONSUMERS: i32 = 203;
const TOPICS: i32 = 206;
const GROUP_OFFSETS: i32 = 208;
const DELETE_TOPIC: i32 = 215;
const DELETE_TOPIC_FROM_NAMES: i32 = 216;
const RESET_AT_CLIENT: i32 = 220;
const RESET: i32 = 222;
const READERS: i32 = 300;
const RUNNING_INFO: i32 = 307;
const TOPIC_CONFIG: i32 = 351;
const GROUP_CONFIG: i32 = 352;
const CREATE_USER: i32 = 3001;
const DELETE_USER: i32 = 3003;
const CREATE_ACL: i32 = 3006;
const UPDATE_ACL: i32 = 3007;

fn text(frame: &Frame) -> &str {
    std::str::from_utf8(&frame.body).expect("text")
}

fn topic_with<'a>(name: &'a str, queues: &'a str) -> Vec<(&'a str, &'a str)> {
    let fields = [
        ("topic", name),
        ("defaultTopic", "TBW102"),
        ("readQueueNums", "8"),
        ("writeQueueNums", queues),
        ("perm", "6"),
        ("topicFilterType", "SINGLE_TAG"),
        ("order", "false"),
    ];
    fields.to_vec()
}

#[tokio::test]
async fn a_client_is_in_the_list_of_all_clients_which_the_doctor_reads() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut client = Older::connect(remoting.broker, "shop@1").await;
    client.joins("billing", "orders", "*").await.ok();
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    let listed = admin.list_clients(ListClientsRequest::default()).await.unwrap().into_inner().clients;
    assert_eq!(listed.iter().map(|it| (&*it.client_id, it.direct)).collect::<Vec<_>>(), [("shop@1", false)]);
}

#[tokio::test]
async fn tools_create_change_and_delete_topics_and_groups() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut tool = Older::connect(remoting.name_server, "tool").await;
    let orders = [("topic", "orders")];
    assert_eq!(tool.call(TOPIC_CONFIG, &orders, b"").await.code, 17, "it does not exist");
    tool.call(UPDATE_TOPIC, &topic_with("orders", "1"), b"").await.ok();
    tool.call(UPDATE_TOPIC, &topic_with("orders", "2"), b"").await.ok();
    assert_eq!(tool.call(TOPIC_CONFIG, &orders, b"").await.ok().json()["writeQueueNums"], json!(2));
    let fewer = tool.call(UPDATE_TOPIC, &topic_with("orders", "1"), b"").await;
    assert!(fewer.code == 1 && fewer.remark.contains("it can get more, not fewer"), "{fewer:?}");

    let group = json!({"groupName": "g", "retryMaxTimes": 3, "consumeEnable": false}).to_string();
    tool.call(UPDATE_GROUP, &[], group.as_bytes()).await.ok();
    let settings = tool.call(GROUP_CONFIG, &[("group", "g")], b"").await.ok().json();
    assert_eq!((&settings["retryMaxTimes"], &settings["consumeEnable"]), (&json!(3), &json!(false)));
    assert!(server.node.catalog().consumers["g"].settings.paused);

    let topics = tool.call(TOPICS, &[], b"").await.ok().json();
    assert_eq!(topics["topicList"], json!(["%DLQ%g", "%RETRY%g", "orders"]));
    for _ in 0..2 {
        tool.call(DELETE_TOPIC, &orders, b"").await.ok();
        tool.call(DELETE_TOPIC_FROM_NAMES, &orders, b"").await.ok();
        tool.call(DELETE_KEY, &[("namespace", "ORDER_TOPIC_CONFIG"), ("key", "orders")], b"").await.ok();
    }
    assert!(!server.node.catalog().topics.contains_key("orders"));
    let unknown = tool.call(999, &[], b"").await;
    let expected = "LedgerMQ does not serve the request code 999 of RocketMQ 4: `ledgermq --help` lists its own commands";
    assert_eq!((unknown.code, unknown.remark.as_str()), (3, expected));
}

#[tokio::test]
async fn tools_find_messages() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut tool = Older::connect(remoting.broker, "tool").await;
    for (body, id) in [("one", "ID1"), ("two", "ID2")] {
        tool.sends("orders", body, &[("UNIQ_KEY", id), ("KEYS", "k")]).await.ok();
    }
    let search = |key, is_id| {
        [
            ("topic", "orders"),
            ("key", key),
            ("_UNIQUE_KEY_QUERY", is_id),
            ("maxNum", "32"),
            ("beginTimestamp", "0"),
            ("endTimestamp", "9223372036854775807"),
        ]
    };
    let by_key = messages(tool.call(SEARCH, &search("k", "false"), b"").await.ok().body);
    let bodies: Vec<&str> = by_key.iter().map(|message| message.body.as_str()).collect();
    assert_eq!(bodies, ["one", "two"]);
    let by_id = messages(tool.call(SEARCH, &search("ID2", "true"), b"").await.ok().body);
    assert_eq!((by_id.len(), by_id[0].body.as_str(), by_id[0].offset), (1, "two", 1));
    assert_eq!(tool.call(SEARCH, &search("other", "false"), b"").await.code, 22);
    let number = by_id[0].number.to_string();
    let viewed = messages(tool.call(VIEW, &[("offset", number.as_str())], b"").await.ok().body);
    assert_eq!(viewed[0].property("UNIQ_KEY"), "ID2");
    let nowhere = tool.call(VIEW, &[("offset", "77")], b"").await;
    assert!(nowhere.code == 1 && nowhere.remark.contains("no such message"), "{nowhere:?}");
}

#[tokio::test]
async fn tools_see_and_move_a_consumer_group() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut consumer = Older::connect(remoting.broker, "consumer").await;
    let mut tool = Older::connect(remoting.broker, "tool").await;
    for body in ["one", "two", "three"] {
        consumer.sends("orders", body, &[]).await.ok();
    }
    let group = [("consumerGroup", "g")];
    consumer.joins("g", "orders", "red").await.ok();
    let commit = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0"), ("commitOffset", "2")];
    consumer.call(code::COMMIT, &commit, b"").await.ok();

    let queue = r#"{"brokerName":"test","queueId":0,"topic":"orders"}"#;
    let offsets = tool.call(TOPIC_OFFSETS, &[("topic", "orders")], b"").await.ok();
    let (start, end) = (
        format!(r#"{{"offsetTable":{{{queue}:{{"lastUpdateTimestamp":1"#),
        r#""maxOffset":3,"minOffset":0}}}"#,
    );
    assert!(text(&offsets).starts_with(&start) && text(&offsets).ends_with(end), "{}", text(&offsets));
    let offsets = tool.call(GROUP_OFFSETS, &group, b"").await.ok();
    let expected = format!(r#"{queue}:{{"brokerOffset":3,"consumerOffset":2,"lastTimestamp":1"#);
    assert!(text(&offsets).contains(&expected), "{}", text(&offsets));
    let readers = tool.call(READERS, &[("topic", "orders")], b"").await.ok().json();
    assert_eq!(readers["groupList"], json!(["g"]));

    let connected = tool.call(CONSUMERS, &group, b"").await.ok().json();
    let client = &connected["connectionSet"][0];
    assert_eq!((&client["clientId"], &client["version"]), (&json!("consumer"), &json!(401)));
    assert_eq!(connected["subscriptionTable"]["orders"]["tagsSet"], json!(["red"]));
    assert_eq!(connected["consumeType"], json!("CONSUME_PASSIVELY"));
    assert_eq!(tool.call(CONSUMERS, &[("consumerGroup", "other")], b"").await.code, 206);

    // The client's answer is no valid JSON, and comes back as it is.
    let about = [("consumerGroup", "g"), ("clientId", "consumer"), ("jstackEnable", "false")];
    let asked = tool.ask(RUNNING_INFO, &about, b"").await;
    let question = consumer.asked(RUNNING_INFO).await;
    assert_eq!(question.field("consumerGroup"), "g");
    consumer.replies(&question, b"{\"mqTable\":{{}:{}}}").await;
    assert_eq!(text(&tool.answer(asked).await.ok()), "{\"mqTable\":{{}:{}}}");

    // Tools of version 5 send -1 if there is no offset.
    let reset =
        [("group", "g"), ("topic", "orders"), ("timestamp", "1"), ("isForce", "true"), ("offset", "-1")];
    let expected = format!(r#"{{"offsetTable":{{{queue}:0}}}}"#);
    assert_eq!(text(&tool.call(RESET, &reset, b"").await.ok()), expected);
    let told = consumer.asked(RESET_AT_CLIENT).await;
    assert_eq!(
        (text(&told), told.field("topic"), told.field("isForce")),
        (expected.as_str(), "orders", "true")
    );
    let committed = tool.call(code::COMMITTED, &commit, b"").await.ok();
    assert_eq!(committed.field("offset"), "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_answers_for_all_and_a_search_is_answered_once() {
    let servers = Server::cluster(3).await;
    servers[0].topic("orders", TopicType::Mixed, 1).await;
    share_catalog(&servers).await;
    let mut addresses = Vec::new();
    for server in &servers {
        addresses.push(serve(server).await.broker);
    }
    let mut tools = Vec::new();
    for address in &addresses {
        tools.push(Older::connect(*address, "tool").await);
    }
    // The nodes ask each other for their addresses, without an event that a client could await.
    let all: BTreeSet<String> = addresses.iter().map(ToString::to_string).collect();
    let begun = Instant::now();
    for tool in &mut tools {
        loop {
            let brokers = tool.call(BROKERS, &[], b"").await.ok().json();
            let listed = brokers["brokerAddrTable"]["test"]["brokerAddrs"].as_object().expect("addresses");
            let listed: BTreeSet<String> =
                listed.values().map(|address| address.as_str().expect("text").to_owned()).collect();
            if listed == all {
                assert_eq!(brokers["clusterAddrTable"], json!({"test": ["test"]}));
                break;
            }
            assert!(begun.elapsed() < PATIENCE, "{brokers}");
            sleep(Duration::from_millis(50)).await;
        }
    }

    let mut consumer = Older::connect(addresses[2], "consumer").await;
    consumer.joins("g", "orders", "*").await.ok();
    consumer.sends("orders", "one", &[("KEYS", "k")]).await.ok();
    let connected = tools[0].call(CONSUMERS, &[("consumerGroup", "g")], b"").await.ok().json();
    assert_eq!(connected["connectionSet"][0]["clientId"], json!("consumer"));
    let search = [
        ("topic", "orders"),
        ("key", "k"),
        ("maxNum", "32"),
        ("beginTimestamp", "0"),
        ("endTimestamp", "9223372036854775807"),
    ];
    let mut asked = Vec::new();
    for tool in &mut tools {
        asked.push(tool.ask(SEARCH, &search, b"").await);
    }
    let mut codes = Vec::new();
    for (tool, asked) in tools.iter_mut().zip(asked) {
        codes.push(tool.answer(asked).await.code);
    }
    codes.sort_unstable();
    assert_eq!(codes, [0, 22, 22], "the tool lists what all of them find");

    // Routes list four brokers: the nodes, and one with the cluster's name. Once all of them were asked, a search is a new one.
    let mut found = 0;
    for _ in 0..8 {
        found += usize::from(tools[0].call(SEARCH, &search, b"").await.code == 0);
    }
    assert!(found >= 2, "{found} of two more searches found the message");
}

#[tokio::test]
async fn tools_have_the_permissions_of_their_user() {
    let guarded = Guarded::start().await;
    guarded.user("ops", Role::Normal, only(&[("create", "topic:orders"), ("get", "topic:orders")])).await;
    let remoting = serve(&guarded.server).await;
    let mut tool = Older::connect(remoting.broker, "tool").await;
    let ops = ("ops", SECRET);
    assert_eq!(tool.call(UPDATE_TOPIC, &topic_with("orders", "1"), b"").await.code, 16, "it is not signed");
    assert_eq!(tool.call_as(ops, UPDATE_TOPIC, &topic_with("other", "1"), "").await.code, 16);
    tool.call_as(ops, UPDATE_TOPIC, &topic_with("orders", "1"), "").await.ok();
    tool.call_as(ops, TOPIC_OFFSETS, &[("topic", "orders")], "").await.ok();
    for (code, fields) in [(DELETE_TOPIC, [("topic", "orders")]), (GROUP_OFFSETS, [("consumerGroup", "g")])] {
        assert_eq!(tool.call_as(ops, code, &fields, "").await.code, 16, "{code}");
    }
    assert_eq!(tool.call_as(ops, BROKERS, &[], "").await.code, 16, "it may not see the cluster");
    tool.call_as(("admin", SECRET), BROKERS, &[], "").await.ok();
}

#[tokio::test]
async fn tools_change_users_in_the_terms_of_both_versions() {
    const PASSWORD: &str = "another-long-password";
    let guarded = Guarded::start().await;
    let remoting = serve(&guarded.server).await;
    guarded.server.topic("orders", TopicType::Mixed, 1).await;
    let mut tool = Older::connect(remoting.broker, "tool").await;
    let admin = ("admin", SECRET);
    let account = [("accessKey", "shop"), ("secretKey", PASSWORD), ("topicPerms", "orders=PUB")];
    let (named, user) = ([("username", "mails")], json!({"password": PASSWORD, "userType": "Normal"}));
    // They send each change to every node.
    for _ in 0..2 {
        tool.call_as(admin, UPDATE_ACCOUNT, &account, "").await.ok();
        tool.call_as(admin, CREATE_USER, &named, &user.to_string()).await.ok();
    }
    for other in
        [json!({"password": "yet-another-password"}), json!({"password": PASSWORD, "userType": "Super"})]
    {
        let refused = tool.call_as(admin, CREATE_USER, &named, &other.to_string()).await;
        assert!(refused.code == 1 && refused.remark.contains("mails"), "{refused:?}");
    }
    for (code, count) in [(ACCOUNTS, 0), (UPDATE_ACCOUNT, 3), (DELETE_ACCOUNT, 1)] {
        let refused = tool.call_as(("shop", PASSWORD), code, &account[..count], "").await;
        assert_eq!((refused.code, refused.body.len()), (16, 0), "{code}: {}", refused.remark);
    }

    let fields = [("a", "p"), ("b", "orders"), ("e", "0"), ("f", "0"), ("g", "1"), ("h", "0")];
    for (name, code) in [("shop", 0), ("mails", 16)] {
        let sent = tool.call_as((name, PASSWORD), code::SEND_SHORT, &fields, "x").await;
        assert_eq!(sent.code, code, "{name}: {}", sent.remark);
    }
    let listed = tool.call_as(admin, ACCOUNTS, &[], "").await.ok().json();
    let accounts = listed["plainAccessConfigs"].as_array().expect("accounts");
    let shop = accounts.iter().find(|account| account["accessKey"] == "shop").expect("the new account");
    assert_eq!((&shop["topicPerms"], shop.get("secretKey")), (&json!(["orders=PUB"]), None));

    for _ in 0..2 {
        tool.call_as(admin, DELETE_ACCOUNT, &[("accessKey", "shop")], "").await.ok();
        tool.call_as(admin, DELETE_USER, &named, "").await.ok();
    }
    let users: Vec<String> = guarded.server.node.catalog().users.keys().cloned().collect();
    assert_eq!(users, ["admin", "nobody"]);
    let refused = tool.call_as(("nobody", SECRET), DELETE_USER, &named, "").await;
    assert_eq!(refused.code, 16, "{}", refused.remark);
}

#[tokio::test]
async fn a_refused_change_of_an_account_changes_nothing() {
    let guarded = Guarded::start().await;
    let remoting = serve(&guarded.server).await;
    let mut tool = Older::connect(remoting.broker, "tool").await;
    let admin = ("admin", SECRET);
    let many: String =
        (0..machine::limits::RULES_PER_USER_MAX).map(|number| format!("t{number}=PUB,")).collect();
    let before = tool.call_as(admin, ACCOUNTS, &[], "").await.ok().json();
    for (name, secret, is_admin, topics, why) in [
        ("admin", "short", "true", "orders=PUB", "a secret has"),
        ("admin", SECRET, "false", "orders=PUB", "only administrator"),
        ("shop", SECRET, "false", "orders=PUB,a*b=PUB", "is no resource"),
        ("nobody", SECRET, "true", many.as_str(), "as many as there may be"),
    ] {
        let account =
            [("accessKey", name), ("secretKey", secret), ("admin", is_admin), ("topicPerms", topics)];
        let refused = tool.call_as(admin, UPDATE_ACCOUNT, &account, "").await;
        assert!(refused.code == 1 && refused.remark.contains(why), "{refused:?}");
        assert_eq!(tool.call_as(admin, ACCOUNTS, &[], "").await.ok().json(), before, "{why}");
    }
}

#[tokio::test]
async fn a_refused_list_of_rules_changes_nothing() {
    let guarded = Guarded::start().await;
    guarded.user("shop", Role::Normal, Vec::new()).await;
    let remoting = serve(&guarded.server).await;
    let mut tool = Older::connect(remoting.broker, "tool").await;
    let entry = |topic: &str| json!({ "resource": format!("Topic:{topic}"), "actions": ["Pub"] });
    let many: Vec<_> = (0..=machine::limits::RULES_PER_USER_MAX).map(|it| entry(&format!("t{it}"))).collect();
    let decided = |action: &str, decision: &str| json!({ "resource": "Topic:pay", "actions": [action], "decision": decision });
    for (entries, code, why) in [
        (vec![entry("orders"), entry("a*b")], 1, "is no resource"),
        (many, 1, "as many as there may be"),
        (vec![entry("orders"), decided("Pub", "Denied")], 29, "must be Allow or Deny"),
        (vec![entry("*"), decided("Pub", "Deny"), decided("Sub", "Deny")], 29, "join them into one rule"),
    ] {
        let body = json!({ "policies": [{ "entries": entries }] }).to_string();
        let refused = tool.call_as(("admin", SECRET), CREATE_ACL, &[("subject", "User:shop")], &body).await;
        assert!(refused.code == code && refused.remark.contains(why), "{refused:?}");
        assert!(guarded.server.node.catalog().users["shop"].rules.is_empty(), "{why}");
    }
}

#[tokio::test]
async fn an_entry_replaces_the_rule_with_the_other_decision() {
    let guarded = Guarded::start().await;
    guarded.user("shop", Role::Normal, Vec::new()).await;
    let remoting = serve(&guarded.server).await;
    let mut tool = Older::connect(remoting.broker, "tool").await;
    for (code, policy, decisions, expected) in [
        (CREATE_ACL, "Custom", vec!["Allow"], vec![Effect::Allow]),
        (UPDATE_ACL, "Custom", vec!["Deny"], vec![Effect::Deny]),
        (UPDATE_ACL, "Custom", vec!["Allow"], vec![Effect::Allow]),
        (UPDATE_ACL, "Custom", vec!["Allow", "Deny"], vec![Effect::Allow, Effect::Deny]),
        (CREATE_ACL, "Custom", vec!["Deny"], vec![Effect::Deny]),
        (UPDATE_ACL, "Default", vec!["Allow"], vec![Effect::Allow, Effect::Deny]),
    ] {
        let entries: Vec<_> = decisions
            .iter()
            .map(|decision| json!({ "resource": "Topic:pay", "actions": ["Pub"], "decision": decision }))
            .collect();
        let body = json!({ "policies": [{ "policyType": policy, "entries": entries }] }).to_string();
        for _ in 0..2 {
            tool.call_as(("admin", SECRET), code, &[("subject", "User:shop")], &body).await.ok();
            let catalog = guarded.server.node.catalog();
            let mut effects: Vec<Effect> =
                catalog.users["shop"].rules.iter().map(|rule| rule.effect).collect();
            effects.sort_unstable();
            assert_eq!(effects, expected, "{body}");
        }
    }
}
