//! `ledgermq gateway` with real processes, and routes that name the dialled address.

mod choice;
mod clients;
mod processes;

use std::collections::BTreeSet;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;

use client::access::{Broker, Headers};
use client::credentials::Credentials;
use client::tls::ClientTls;
use testkit::{BROKER, NAME_SERVER, Process, command, free_base_port, ledgermq, until};

use self::clients::{Older, routed, send};
use self::processes::{ADMIN, Cluster, Gateway};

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
    gateway: &Gateway,
    newer: &Broker,
    older: &mut Older,
    is_killed: bool,
) {
    (1..=3).for_each(|node| cluster.until_seen(node, gateway));
    older.joins("reader").await;
    let mut offsets = vec![send(newer, "FIRST").await.expect("a send")];
    for node in 1..=3 {
        let (older_id, newer_id) = (format!("OLDER{node}"), format!("NEWER{node}"));
        cluster.machines.signal(node, "STOP");
        let asked = older.starts_send(&older_id).await;
        let fail = async {
            if is_killed {
                cluster.machines.kill(node);
            }
        };
        let (sent, ()) = tokio::join!(send(newer, &newer_id), fail);
        offsets.push(sent.expect("a send"));
        offsets.push(older.ends_send(asked, &older_id).await);
        // Without a new heartbeat.
        older.until_members(&["reader"]).await;
        older.joins("reader").await;
        match is_killed {
            true => cluster.launch(node),
            false => cluster.machines.signal(node, "CONT"),
        }
        cluster.machines.until_ready(&[node]);
        cluster.until_seen(node, gateway);
    }
    offsets.push(send(newer, "LAST").await.expect("a send"));
    assert_eq!(offsets.iter().collect::<BTreeSet<_>>().len(), 8, "two sends share an offset: {offsets:?}");
}

#[tokio::test]
async fn clients_of_both_protocols_outlive_every_killed_node() {
    let mut cluster = Cluster::start(false);
    let gateway = cluster.gateway(&[]);
    (1..=3).for_each(|node| cluster.until_seen(node, &gateway));
    let newer = connect(&format!("{LOOPBACK}:{}", gateway.port), None, None).await;
    assert_eq!(routed(&newer, None).await, only(LOOPBACK, gateway.port));
    assert_eq!(routed(&newer, Some("mapped.example:443")).await, only("mapped.example", 443));
    let mut names = Older::connect((LOOPBACK, gateway.port + NAME_SERVER), None).await;
    assert_eq!(names.routed().await, only(LOOPBACK, gateway.port + BROKER));

    // Other clients still get the advertised addresses.
    let direct = connect(&cluster.endpoint(1), None, None).await;
    let advertised: BTreeSet<String> = (1..=3).map(|node| cluster.endpoint(node)).collect();
    let direct_routes = routed(&direct, Some("mapped.example:443")).await;
    assert!(direct_routes.is_subset(&advertised), "{direct_routes:?}");
    let direct_routes =
        Older::connect((LOOPBACK, cluster.machines.port(1) + NAME_SERVER), None).await.routed().await;
    assert!(direct_routes.iter().all(|address| address.starts_with("localhost:")), "{direct_routes:?}");

    let mut older = Older::connect((LOOPBACK, gateway.port + BROKER), None).await;
    fail_each_node(&mut cluster, &gateway, &newer, &mut older, true).await;

    // A consumer learns of a new member at another node.
    for node in 1..=3 {
        older.until_members(&["reader"]).await;
        older.forget();
        let mut second = Older::connect((LOOPBACK, cluster.machines.port(node) + BROKER), None).await;
        second.joins("second").await;
        older.hears_of_a_change().await;
    }

    drop((newer, names, older));
    assert_eq!(gateway.process.end("TERM"), Some(0));
}

#[tokio::test]
async fn a_go_consumer_is_told_to_send_failed_messages_back_through_its_gateway() {
    let cluster = Cluster::start(false);
    let gateway = cluster.gateway(&[]);
    (1..=3).for_each(|node| cluster.until_seen(node, &gateway));
    let port = gateway.port + BROKER;
    let mut java = Older::connect((LOOPBACK, port), None).await;
    let asked = java.starts_send("FIRST").await;
    java.ends_send(asked, "FIRST").await;
    assert_ne!(java.store_port().await, port);
    let mut go = Older::connect((LOOPBACK, port), None).await;
    go.language = "GO";
    assert_eq!(go.store_port().await, port);
}

#[tokio::test]
async fn clients_of_a_protected_cluster_outlive_every_silent_node() {
    let mut cluster = Cluster::start(true);
    let (trusted, secret) = (cluster.file("node.pem"), cluster.file("gateway"));
    let tls = ClientTls::trusting(Path::new(&trusted), None).expect("a certificate");
    let made = cluster.admin(1, &["user", "create", "gateway", "-o", "json"]).code(0).json();
    std::fs::write(&secret, made["secret_key"].as_str().expect("a secret")).expect("written");
    cluster
        .admin(1, &["acl", "create", "gateway", "--resource", "cluster:ledgermq", "--actions", "get"])
        .code(0);

    // Without a user it learns no address and says so, but serves its clients. Plaintext stays plaintext, and is refused.
    let stranger = cluster.gateway(&[]);
    stranger.process.until_logged("name all nodes in --nodes");
    assert!(
        !stranger.process.log().contains(&format!(":{}", cluster.machines.port(2))),
        "{}",
        stranger.process.log()
    );
    let endpoint = format!("localhost:{}", stranger.port);
    let encrypted = connect(&endpoint, Some(ADMIN), Some(tls.clone())).await;
    assert_eq!(routed(&encrypted, Some(&endpoint)).await, only("localhost", stranger.port));
    let list = ["topic", "list", "--endpoint", &endpoint, "--access-key", ADMIN.0, "--secret-key-file"];
    ledgermq(&[&list[..], &[cluster.file("admin").as_str()]].concat()).code(4);

    // Its own user gives its clients no rights.
    let gateway =
        cluster.gateway(&["--tls-ca", &trusted, "--access-key", "gateway", "--secret-key-file", &secret]);
    cluster.until_seen(1, &gateway);
    let endpoint = format!("localhost:{}", gateway.port);
    let unsigned = ledgermq(&["cluster", "status", "--endpoint", &endpoint]).code(1);
    assert!(unsigned.err.contains("not signed"), "{unsigned:?}");

    // One client has its own TLS, and the gateway encrypts for the other.
    let newer = connect(&endpoint, Some(ADMIN), Some(tls)).await;
    let mut older = Older::connect((LOOPBACK, gateway.port + BROKER), Some(ADMIN)).await;
    fail_each_node(&mut cluster, &gateway, &newer, &mut older, false).await;
    assert!(gateway.process.log().contains("clients_moved"), "{}", gateway.process.log());
}

#[test]
fn a_gateway_takes_a_new_authority_and_ignores_a_broken_file() {
    let cluster = Cluster::start(true);
    let (trusted, secret) = (cluster.file("trusted.pem"), cluster.file("admin"));
    let earlier = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    std::fs::write(&trusted, earlier.cert.pem()).expect("written");
    let gateway = cluster.gateway(&["--tls-ca", &trusted]);
    cluster.until_seen(1, &gateway);
    std::fs::copy(cluster.file("node.pem"), &trusted).expect("copied");
    gateway.process.until_logged("new connections use the changed files");
    std::fs::write(&trusted, "no certificate").expect("written");
    gateway.process.until_logged("cannot use a changed file");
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
fn a_gateway_logs_that_a_certificate_has_another_name() {
    let cluster = Cluster::start(true);
    let gateway =
        cluster.gateway(&["--tls-ca", &cluster.file("node.pem"), "--tls-server-name", "mq.example"]);
    cluster.until_seen(1, &gateway);
    let mut client = TcpStream::connect((LOOPBACK, gateway.port)).expect("a connection");
    client.write_all(b"PRI").expect("written");
    let names_cause =
        |line: &str| line.contains("TLS with a node fails") && line.contains("not valid for name");
    until("the cause is logged", || gateway.process.log().lines().any(names_cause));
}

#[test]
fn a_learned_node_leads_no_client_back_to_the_earlier_cluster() {
    let mut cluster = Cluster::start(false);
    let gateway = cluster.gateway(&[]);
    (1..=3).for_each(|node| cluster.until_seen(node, &gateway));
    let topics = |port: u16| ledgermq(&["topic", "list", "--endpoint", &format!("{LOOPBACK}:{port}")]);

    (1..=3).for_each(|node| cluster.machines.kill(node));
    let port = cluster.machines.port(1);
    let dev = ["dev", "--bind", &format!("{LOOPBACK}:{port}"), "--data", &cluster.file("later")];
    let later = Process::logged(command(&dev), cluster.file("later.log"));
    gateway.process.until_logged("--nodes leads to another cluster now");
    until("the later cluster answers", || topics(gateway.port).code == 0);
    assert!(!topics(gateway.port).out.contains("orders"));

    later.kill();
    (2..=3).for_each(|node| cluster.launch(node));
    until("the earlier cluster answers", || topics(cluster.machines.port(2)).out.contains("orders"));
    let answer = topics(gateway.port);
    assert!(answer.code != 0, "{answer:?}");
}

#[tokio::test]
async fn a_single_node_names_the_dialled_address_unless_it_advertises_one() {
    for advertise in [&[][..], &["--advertise", "mq.example"]] {
        let (port, scratch) = (free_base_port(1), tempfile::tempdir().expect("a directory"));
        let (bind, data) = (format!("{LOOPBACK}:{port}"), scratch.path().join("data"));
        let dev = [&["dev", "--bind", &bind, "--data", data.to_str().expect("UTF-8")], advertise].concat();
        let node = Process::logged(command(&dev), scratch.path().join("log"));
        let create = || ledgermq(&["topic", "create", "orders", "--endpoint", &bind]);
        until("the node answers", || create().code == 0);
        node.until_logged("listening for clients of RocketMQ 4");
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

    let gateway = Process::logged(command(&args), scratch.path().join("log"));
    gateway.until_logged("this is not its port for gRPC clients");
    let second = ledgermq(&args).code(1);
    assert!(second.err.contains(&bind) && second.err.contains("--bind"), "{second:?}");
    assert_eq!(gateway.end("TERM"), Some(0));
}
