//! Clients that are slow, or send nonsense.

use std::time::Duration;

use broker::connections::usage::LimitedResource;
use serde_json::json;
use testkit::BEFORE_TIMERS;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::client::*;
use crate::edge::support::*;

const LARGEST: usize = 16 << 20;

#[tokio::test]
async fn unfinished_frames_use_limited_memory() {
    let change = |options: &mut broker::EdgeOptions| {
        options.limits.request_bytes = LARGEST;
        options.limits.address_share_percent = 100;
    };
    let server = Server::start_with(1, change).await;
    let remoting = serve(&server).await;
    let state = server.edge.as_ref().and_then(|edge| edge.state.upgrade()).expect("the edge runs");
    let mut slow = TcpStream::connect(remoting.broker).await.expect("a connection");
    slow.write_all(&(LARGEST as u32).to_be_bytes()).await.expect("the broker reads");
    let held = async {
        while state.usage.held(LimitedResource::RequestBytes) < LARGEST {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(BEFORE_TIMERS, held).await.expect("the frame has its memory");

    // There is no memory for another request, so it waits in its socket.
    let mut client = Older::connect(remoting.broker, "c").await;
    let waiting = client.ask(code::ROUTE, &[("topic", "TBW102")], b"").await;
    let early = timeout(Duration::from_millis(200), client.answer(waiting)).await;
    assert!(early.is_err(), "{early:?}");
    drop(slow);
    client.answer(waiting).await.ok();
}

#[tokio::test]
async fn nonsense_ends_the_connection_or_gets_an_error() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    for bytes in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0, 0, 0, 4, 9, 0, 0, 0], &[0, 0, 0, 6, 0, 0, 0, 2, b'{', b']']]
    {
        let mut stream = TcpStream::connect(remoting.broker).await.expect("a connection");
        stream.write_all(bytes).await.expect("the broker reads");
        let ended = timeout(BEFORE_TIMERS, stream.read_u8()).await.expect("in time");
        assert!(ended.is_err(), "{bytes:?}");
    }
    let mut client = Older::connect(remoting.broker, "c").await;
    let long = "x".repeat(513);
    let named = client.call(code::MEMBERS, &[("consumerGroup", long.as_str())], b"").await;
    let why = "the field consumerGroup has 513 bytes; at most 512 are allowed";
    assert_eq!((named.code, named.remark.as_str()), (29, why));
    let topics: Vec<_> = (0..1_001).map(|number| json!({"topic": number.to_string()})).collect();
    let heartbeat =
        json!({"clientID": "c", "consumerDataSet": [{"groupName": "g", "subscriptionDataSet": topics}]});
    let refused = client.call(code::HEARTBEAT, &[], heartbeat.to_string().as_bytes()).await;
    assert_eq!(refused.code, 29, "{}", refused.remark);
    assert!(!server.node.catalog().consumers.contains_key("g"), "a refused client creates nothing");
    let groups: Vec<_> = (0..1_001).map(|number| json!({"groupName": format!("p{number}")})).collect();
    let heartbeat = json!({"clientID": "c", "producerDataSet": groups});
    let refused = client.call(code::HEARTBEAT, &[], heartbeat.to_string().as_bytes()).await;
    assert!(refused.remark.contains("1001 groups"), "{refused:?}");
}
