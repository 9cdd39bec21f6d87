//! Walks all routes of all ports with requests that are too large. The routes come from the node itself, so a new one is walked too.
//! The kernel ends a process that takes too much memory.

mod gateway;
mod grpc;
mod http;
mod unread;

use std::net::{Ipv4Addr, SocketAddr};

use broker::limits::{ERROR_BYTES_MAX, TEXT_BYTES_MAX};
use futures::future::join_all;
use testkit::{BROKER, NAME_SERVER, PEER, Process, command, free_base_port};
use tonic::Code;

use self::gateway::Gateway;
use super::attacks::until;
use super::{MACHINE, Node, memory};
use crate::edge::rocketmq4::client::{Older, code};

const SECRET: &str = "the-secret-of-this-test";
/// The administrator, and a user without rules.
const USERS: [&str; 2] = ["admin", "nobody"];
/// The most that a node may ever need here, beyond its memory after the start.
const GROWTH_MIB_MAX: u64 = 256;
/// An error of the HTTP API has its text, and its values twice.
const REFUSAL_BYTES_MAX: usize = 4 * ERROR_BYTES_MAX;
/// The answer of RocketMQ 4 to a code that is not served.
const NOT_SERVED: i64 = 3;

/// One way into a node, directly or through a gateway.
#[derive(Debug)]
enum Route {
    Http(http::Route),
    Grpc(grpc::Route),
    /// A call of a peer, from a caller that is not of the cluster.
    Peer(grpc::Route),
    /// A request of RocketMQ 4, by its port and its code.
    Older(u16, i32),
}

impl Node {
    /// A node with these lines in its configuration, whose log is kept. Its resident memory should grow by less than `growth_mib`.
    fn configured(lines: &str, growth_mib: u64) -> Node {
        let scratch = tempfile::tempdir().expect("a directory");
        let path = |name: &str| scratch.path().join(name).to_str().expect("UTF-8").to_owned();
        std::fs::write(path("secret"), SECRET).expect("written");
        std::fs::write(path("node.toml"), lines.replace("SECRET_FILE", &path("secret"))).expect("written");
        let port = free_base_port(1);
        let bind = format!("127.0.0.1:{port}");
        let (data, config) = (path("data"), path("node.toml"));
        let args =
            ["dev", "--bind", &bind, "--data", &data, "--config", &config, "--log", "info,remoting=debug"];
        let process = Process::logged(command(&args), path("log"));
        process.until_logged("Ctrl-C stops it");
        memory::cap(&process, 4 * growth_mib);
        Node { process, port, scratch }
    }
}

async fn older_client(port: u16) -> Older {
    Older::connect(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), "walker").await
}

/// The codes of RocketMQ 4 that a port serves.
async fn older_codes(port: u16) -> Vec<i32> {
    let codes: Vec<i32> = (0..3_100).chain(200_000..200_100).collect();
    let served = codes.chunks(50).map(async |codes| {
        let mut older = older_client(port).await;
        let mut served = Vec::new();
        for &code in codes {
            if older.call_as(("nobody", SECRET), code, &[], "").await.code != NOT_SERVED {
                served.push(code);
            }
        }
        served
    });
    join_all(served).await.concat()
}

/// A node with [`USERS`], its gateway, and the table of their routes.
struct Walk {
    node: Node,
    gateway: Gateway,
    routes: Vec<Route>,
    memory_mib: u64,
    /// All routes are walked before the test fails.
    faults: Vec<String>,
}

impl Walk {
    async fn start() -> Walk {
        let node =
            Node::configured("access.enabled = true\naccess.admin_secret = 'SECRET_FILE'", GROWTH_MIB_MAX);
        // A node creates its administrator a moment after its start.
        until(async || http::call(&node, "GET /api/v1/users", "admin", "", b"").await.status == 200).await;
        let user = format!(r#"{{"name": "nobody", "secret": "{SECRET}"}}"#);
        let created = http::call(&node, "POST /api/v1/users", "admin", "", user.as_bytes()).await;
        assert_eq!(created.status, 200, "{}", created.body);
        let mut routes: Vec<_> = http::routes(&node).await.into_iter().map(Route::Http).collect();
        routes.extend(grpc::of_peers(node.port + PEER).into_iter().map(Route::Peer));
        let (gateway, codes) =
            (Gateway::before(&node, 2 * GROWTH_MIB_MAX), older_codes(node.port + BROKER).await);
        for base in [node.port, gateway.port] {
            routes.extend(grpc::of_clients(base).into_iter().map(Route::Grpc));
            routes.extend(codes.iter().map(|code| Route::Older(base + BROKER, *code)));
            // The name server has the handlers of the broker.
            routes.push(Route::Older(base + NAME_SERVER, code::ROUTE));
        }
        assert!(routes.len() > 450, "{routes:?}");
        Walk { memory_mib: node.memory_mib(), node, gateway, routes, faults: Vec::new() }
    }

    fn end(self) {
        assert!(self.faults.is_empty(), "{:#?}", self.faults);
        let grown = self.node.memory_mib().saturating_sub(self.memory_mib);
        assert!(grown < GROWTH_MIB_MAX, "the node grew by {grown} MiB");
        assert!(memory::peak_mib(&self.gateway.process) < GROWTH_MIB_MAX);
        for process in [&self.node.process, &self.gateway.process] {
            let longest = process.log().lines().map(str::len).max();
            assert!(longest < Some(2 * ERROR_BYTES_MAX), "the log has a line of {longest:?} bytes");
        }
    }
}

#[tokio::test]
async fn no_route_repeats_or_logs_a_long_text() {
    let _beside = MACHINE.read().await;
    let mut walk = Walk::start().await;
    let (node, long) = (&walk.node, "n".repeat(25_000));
    for (route, user) in walk.routes.iter().flat_map(|route| USERS.map(|user| (route, user))) {
        let refusals = match route {
            Route::Http(route) => route.refusals_of(node, user, &long).await,
            Route::Grpc(route) | Route::Peer(route) => match route.with_texts(&long) {
                Some(request) => {
                    let returned = if route.returns_a_text() { long.len() } else { 0 };
                    vec![route.call(user, request).await.bytes.saturating_sub(returned)]
                }
                None => continue,
            },
            Route::Older(port, code) => {
                let mut older = older_client(*port).await;
                let names = ["topic", "consumerGroup", "group", "groupName", "key", "queueId", "username"];
                let answer =
                    older.call_as((user, SECRET), *code, &names.map(|name| (name, &*long)), "").await;
                vec![answer.remark.len()]
            }
        };
        if refusals.iter().any(|bytes| *bytes > REFUSAL_BYTES_MAX) {
            walk.faults.push(format!("{route:?} as {user}: {refusals:?}"));
        }
    }
    walk.end();
}

#[tokio::test]
async fn no_route_parses_endless_lists_or_texts() {
    let _beside = MACHINE.read().await;
    let mut walk = Walk::start().await;
    let node = &walk.node;
    let items = format!(r#"{{"messages": [{}{{}}]}}"#, "{},".repeat(80_000));
    let long = "n".repeat(TEXT_BYTES_MAX + 1);
    let text = format!(r#"{{"topic": "{long}"}}"#);
    for route in &walk.routes {
        match route {
            Route::Http(route) if route.reads_json() => {
                for body in [&items, &text] {
                    let answer = http::call(node, &route.line("x"), "admin", "", body.as_bytes()).await;
                    assert_eq!(answer.status, 413, "{route:?}: {}", answer.body);
                }
            }
            Route::Http(_) => {}
            Route::Grpc(route) => {
                for request in route.with_items(3_200_000).into_iter().chain(route.with_first_text(&long)) {
                    let grpc::Answer { code, bytes } = route.call("admin", request).await;
                    // A stream may just end.
                    let is_refused = match route.streams_in {
                        true => code == Code::ResourceExhausted || bytes == 0,
                        false => code == Code::OutOfRange,
                    };
                    if !is_refused {
                        walk.faults.push(format!("{route:?}: {code:?}"));
                    }
                }
            }
            Route::Peer(route) => {
                // Parsed, each item would have at least 24 bytes: more than the node may grow.
                let requests = route.with_items(12_000_000).into_iter().chain(route.with_first_text(&long));
                for request in requests {
                    let code = route.call("admin", request).await.code;
                    if ![Code::FailedPrecondition, Code::OutOfRange].contains(&code) {
                        walk.faults.push(format!("{route:?}: {code:?}"));
                    }
                }
            }
            Route::Older(port, code) => {
                let mut older = older_client(*port).await;
                let answer = older.call_as(("nobody", SECRET), *code, &[], &items).await;
                let has_body = [code::HEARTBEAT, code::LOCK, code::ASSIGNMENT].contains(code);
                if has_body && !answer.remark.contains("too many items") {
                    walk.faults.push(format!("{route:?}: {answer:?}"));
                }
            }
        }
    }
    walk.end();
}

#[tokio::test]
async fn every_refusal_of_the_http_port_arrives() {
    let _beside = MACHINE.read().await;
    let walk = Walk::start().await;
    // More than the buffers of a socket take.
    let body = vec![b' '; 7 << 20];
    let padding = format!("x-padding: {}\r\n", "p".repeat(100_000));
    for route in &walk.routes {
        let Route::Http(route) = route else { continue };
        let answer = http::call(&walk.node, &route.line("x"), "unknown", "", &body).await;
        assert!(answer.status < 500, "{route:?}: {}", answer.body);
        let answer = http::call(&walk.node, &route.line("x"), "admin", &padding, b"").await;
        assert_eq!(answer.status, 431, "{route:?}");
    }
    walk.end();
}
