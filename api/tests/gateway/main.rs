//! `ledgermq gateway` with real processes, and routes that name the dialled address.

#[path = "../cli_process/mod.rs"]
mod cli_process;
mod clients;
mod processes;

use std::collections::BTreeSet;
use std::path::Path;

use client::access::{Broker, Headers};
use client::credentials::Credentials;
use client::tls::ClientTls;

use cli_process::ledgermq;
use cli_process::ports::free_base_port;
use clients::{Older, routed, send};
use processes::{ADMIN, BROKER, Cluster, NAME_SERVER, Process, until};

const LOOPBACK: &str = "127.0.0.1";

async fn connect(endpoint: &str, user: Option<(&str, &str)>, tls: Option<ClientTls>) -> Broker {
    let user = user.map(|(user, secret)| Credentials { access_key: user.into(), secret: secret.into() });
    let headers = Headers::new(user.as_ref()).expect("headers").over(tls);
    Broker::connect(endpoint.parse().expect("an address"), headers).await.expect("a connection")
}

fn only(host: &str, port: u16) -> BTreeSet<String> {
    BTreeSet::from([format!("{host}:{port}")])
}

/// Fails each node in turn, so every client loses its node at least once, with a send in flight. No send may fail. One of
/// RocketMQ 4 can be stored twice. `is_killed`: the node is killed, instead of staying silent.
async fn fail_each_node(
    cluster: &mut Cluster,
    gateway: &Process,
    newer: &Broker,
    older: &mut Older,
    is_killed: bool,
) {
    (0..3).for_each(|node| cluster.until_seen(node, gateway));
    older.joins("reader").await;
    let mut offsets = vec![send(newer, "FIRST").await.expect("a send")];
    for node in 0..3 {
        let (older_id, newer_id) = (format!("OLDER{node}"), format!("NEWER{node}"));
        cluster.nodes[node].signal("STOP");
        let asked = older.starts_send(&older_id).await;
        let fail = async {
            if is_killed {
                cluster.nodes[node].end("KILL");
            }
        };
        let (sent, ()) = tokio::join!(send(newer, &newer_id), fail);
        offsets.push(sent.expect("a send"));
        offsets.push(older.ends_send(asked, &older_id).await);
        // Without a new heartbeat.
        older.until_members(&["reader"]).await;
        older.joins("reader").await;
        match is_killed {
            true => cluster.nodes[node] = cluster.launch(node),
            false => cluster.nodes[node].signal("CONT"),
        }
        cluster.until_ready(node);
        cluster.until_seen(node, gateway);
    }
    offsets.push(send(newer, "LAST").await.expect("a send"));
    assert_eq!(offsets.iter().collect::<BTreeSet<_>>().len(), 8, "two sends share an offset: {offsets:?}");
}

#[tokio::test]
async fn clients_of_both_protocols_outlive_every_killed_node() {
    let mut cluster = Cluster::start(false);
    let mut gateway = cluster.gateway(&[]);
    (0..3).for_each(|node| cluster.until_seen(node, &gateway));
    let newer = connect(&format!("{LOOPBACK}:{}", gateway.port), None, None).await;
    assert_eq!(routed(&newer, None).await, only(LOOPBACK, gateway.port));
    assert_eq!(routed(&newer, Some("mapped.example:443")).await, only("mapped.example", 443));
    let mut names = Older::connect((LOOPBACK, gateway.port + NAME_SERVER), None).await;
    assert_eq!(names.routed().await, only(LOOPBACK, gateway.port + BROKER));

    // Other clients still get the advertised addresses.
    let direct = connect(&cluster.endpoint(0), None, None).await;
    let advertised: BTreeSet<String> = (0..3).map(|node| cluster.endpoint(node)).collect();
    let direct_routes = routed(&direct, Some("mapped.example:443")).await;
    assert!(direct_routes.is_subset(&advertised), "{direct_routes:?}");
    let direct_routes =
        Older::connect((LOOPBACK, cluster.nodes[0].port + NAME_SERVER), None).await.routed().await;
    assert!(direct_routes.iter().all(|address| address.starts_with("localhost:")), "{direct_routes:?}");

    let mut older = Older::connect((LOOPBACK, gateway.port + BROKER), None).await;
    fail_each_node(&mut cluster, &gateway, &newer, &mut older, true).await;

    // A consumer learns of a new member at another node.
    for node in &cluster.nodes {
        older.until_members(&["reader"]).await;
        older.forget();
        let mut second = Older::connect((LOOPBACK, node.port + BROKER), None).await;
        second.joins("second").await;
        older.hears_of_a_change().await;
    }

    drop((newer, names, older));
    assert_eq!(gateway.end("TERM"), Some(0));
}

#[tokio::test]
async fn clients_of_a_protected_cluster_outlive_every_silent_node() {
    let mut cluster = Cluster::start(true);
    let (trusted, secret) = (cluster.file("node.pem"), cluster.file("gateway"));
    let tls = ClientTls::trusting(Path::new(&trusted), None).expect("a certificate");
    let made = cluster.admin(0, &["user", "create", "gateway", "-o", "json"]).code(0).json();
    std::fs::write(&secret, made["secret_key"].as_str().expect("a secret")).expect("written");
    cluster
        .admin(0, &["acl", "create", "gateway", "--resource", "cluster:ledgermq", "--actions", "get"])
        .code(0);

    // Without a user it learns no address and says so, but serves its clients. Plaintext stays plaintext, and is refused.
    let stranger = cluster.gateway(&[]);
    stranger.logs("name all nodes in --nodes", 1);
    assert!(!stranger.log().contains(&format!(":{}", cluster.nodes[1].port)), "{}", stranger.log());
    let endpoint = format!("localhost:{}", stranger.port);
    let encrypted = connect(&endpoint, Some(ADMIN), Some(tls.clone())).await;
    assert_eq!(routed(&encrypted, Some(&endpoint)).await, only("localhost", stranger.port));
    let list = ["topic", "list", "--endpoint", &endpoint, "--access-key", ADMIN.0, "--secret-key-file"];
    ledgermq(&[&list[..], &[cluster.file("admin").as_str()]].concat()).code(4);

    // Its own user gives its clients no rights.
    let gateway =
        cluster.gateway(&["--tls-ca", &trusted, "--access-key", "gateway", "--secret-key-file", &secret]);
    cluster.until_seen(0, &gateway);
    let endpoint = format!("localhost:{}", gateway.port);
    let unsigned = ledgermq(&["cluster", "status", "--endpoint", &endpoint]).code(1);
    assert!(unsigned.err.contains("not signed"), "{unsigned:?}");

    // One client has its own TLS, and the gateway encrypts for the other.
    let newer = connect(&endpoint, Some(ADMIN), Some(tls)).await;
    let mut older = Older::connect((LOOPBACK, gateway.port + BROKER), Some(ADMIN)).await;
    fail_each_node(&mut cluster, &gateway, &newer, &mut older, false).await;
    assert!(gateway.log().contains("clients_moved"), "{}", gateway.log());
}

#[test]
fn a_gateway_takes_a_new_authority_and_ignores_a_broken_file() {
    let cluster = Cluster::start(true);
    let (trusted, secret) = (cluster.file("trusted.pem"), cluster.file("admin"));
    let earlier = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    std::fs::write(&trusted, earlier.cert.pem()).expect("written");
    let gateway = cluster.gateway(&["--tls-ca", &trusted]);
    cluster.until_seen(0, &gateway);
    std::fs::copy(cluster.file("node.pem"), &trusted).expect("copied");
    gateway.logs("new connections use the changed files", 1);
    std::fs::write(&trusted, "no certificate").expect("written");
    gateway.logs("cannot use a changed file", 1);
    let endpoint = format!("localhost:{}", gateway.port);
    ledgermq(&[
        "topic",
        "list",
        "--endpoint",
        &endpoint,
        "--access-key",
        ADMIN.0,
        "--secret-key-file",
        &secret,
    ])
    .code(0);
}

#[test]
fn a_learned_node_leads_no_client_back_to_the_earlier_cluster() {
    let mut cluster = Cluster::start(false);
    let gateway = cluster.gateway(&[]);
    (0..3).for_each(|node| cluster.until_seen(node, &gateway));
    let topics = |port: u16| ledgermq(&["topic", "list", "--endpoint", &format!("{LOOPBACK}:{port}")]);

    for node in &mut cluster.nodes {
        node.end("KILL");
    }
    let port = cluster.nodes[0].port;
    let dev = ["dev", "--bind", &format!("{LOOPBACK}:{port}"), "--data", &cluster.file("later")];
    let mut later = Process::start(&dev, cluster.file("later.log").into(), port);
    gateway.logs("--nodes leads to another cluster now", 1);
    until(|| topics(gateway.port).code == 0, || gateway.log());
    assert!(!topics(gateway.port).out.contains("orders"));

    later.end("KILL");
    (1..3).for_each(|node| cluster.nodes[node] = cluster.launch(node));
    until(|| topics(cluster.nodes[1].port).out.contains("orders"), || cluster.nodes[1].log());
    let answer = topics(gateway.port);
    assert!(answer.code != 0, "{answer:?}");
}

#[tokio::test]
async fn a_single_node_names_the_dialled_address_unless_it_advertises_one() {
    for advertise in [&[][..], &["--advertise", "mq.example"]] {
        let (port, scratch) = (free_base_port(1), tempfile::tempdir().expect("a directory"));
        let (bind, data) = (format!("{LOOPBACK}:{port}"), scratch.path().join("data"));
        let dev = [&["dev", "--bind", &bind, "--data", data.to_str().expect("UTF-8")], advertise].concat();
        let node = Process::start(&dev, scratch.path().join("log"), port);
        let create = || ledgermq(&["topic", "create", "orders", "--endpoint", &bind]);
        until(|| create().code == 0, || node.log());
        node.logs("listening for clients of RocketMQ 4", 1);
        let newer = routed(&connect(&bind, None, None).await, Some("mapped.example:443")).await;
        let older = Older::connect((LOOPBACK, port + NAME_SERVER), None).await.routed().await;
        match advertise.is_empty() {
            true => assert_eq!((newer, older), (only("mapped.example", 443), only(LOOPBACK, port + BROKER))),
            false => {
                assert_eq!((newer, older), (only("mq.example", port), only("mq.example", port + BROKER)))
            }
        }
    }
}

#[test]
fn a_gateway_says_what_to_do() {
    let (port, scratch) = (free_base_port(2), tempfile::tempdir().expect("a directory"));
    let (bind, nobody) = (format!("{LOOPBACK}:{port}"), format!("{LOOPBACK}:{}", port + 10));
    let args = ["gateway", "--nodes", &nobody, "--bind", &bind];
    assert!(ledgermq(&["gateway"]).code(2).err.contains("--nodes"));
    assert!(ledgermq(&[&args[..], &["--silence", "1ms"]].concat()).code(2).err.contains("100ms"));

    let mut gateway = Process::start(&args, scratch.path().join("log"), port);
    gateway.logs("this is not its port for gRPC clients", 1);
    let second = ledgermq(&args).code(1);
    assert!(second.err.contains(&bind) && second.err.contains("--bind"), "{second:?}");
    assert_eq!(gateway.end("TERM"), Some(0));
}
