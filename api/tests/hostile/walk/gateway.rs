//! A gateway, and frames that never end: it keeps each frame of RocketMQ 4 until its last byte.

use std::net::Ipv4Addr;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use gateway::limits::{FRAME_BYTES_MAX, FRAME_WAIT_MAX, PASSING_BYTES_MAX};
use testkit::{BROKER, Process, command, free_base_port};
use tokio::io::{self, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::Instant;

use super::{GROWTH_MIB_MAX, older_client};
use crate::edge::rocketmq4::client::code;
use crate::hostile::{MACHINE, Node, memory};

/// Frames of the largest size that fit into a gateway.
const FITTING: usize = PASSING_BYTES_MAX / FRAME_BYTES_MAX;

pub struct Gateway {
    pub process: Process,
    pub port: u16,
}

impl Gateway {
    /// The gateway of a node. It may allocate `cap_mib` more than after its start.
    pub fn before(node: &Node, cap_mib: u64) -> Gateway {
        let port = free_base_port(1);
        let (nodes, bind) = (format!("127.0.0.1:{}", node.port), format!("127.0.0.1:{port}"));
        // On a busy machine a shorter silence would end connections.
        let args = ["gateway", "--nodes", &nodes, "--bind", &bind, "--silence", "2s"];
        let process = Process::logged(command(&args), node.scratch.path().join("gateway.log"));
        process.until_logged("node answers");
        memory::cap(&process, cap_mib);
        Gateway { process, port }
    }

    /// Sends an [`unfinished`] frame. The connection keeps it in the gateway.
    async fn begin(&self, from: Ipv4Addr, frame: &[u8]) -> io::Result<TcpStream> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((from, 0).into())?;
        let mut stream = socket.connect((Ipv4Addr::LOCALHOST, self.port + BROKER).into()).await?;
        stream.write_all(frame).await?;
        Ok(stream)
    }
}

/// A frame of nearly the largest size, without its last bytes.
fn unfinished() -> Vec<u8> {
    let mut frame = vec![0; FRAME_BYTES_MAX - 8];
    frame[..4].copy_from_slice(&(FRAME_BYTES_MAX as u32 - 4).to_be_bytes());
    frame
}

#[tokio::test]
async fn unfinished_frames_wait_in_their_sockets_and_small_ones_and_other_addresses_pass() {
    let _beside = MACHINE.read().await;
    let node = Node::configured("", GROWTH_MIB_MAX);
    let gateway = Gateway::before(&node, 2 * (PASSING_BYTES_MAX >> 20) as u64);
    let (frame, started) = (unfinished(), Instant::now());
    let begin = || gateway.begin(Ipv4Addr::LOCALHOST, &frame);
    let mut writing: FuturesUnordered<_> = (0..3 * FITTING).map(|_| begin()).collect();
    let mut next_with_room = async || loop {
        match writing.next().await.expect("a writer") {
            Ok(stream) => break stream,
            // On a busy machine the time of a frame can end first.
            Err(error) => {
                assert!((FRAME_WAIT_MAX..4 * FRAME_WAIT_MAX).contains(&started.elapsed()), "{error}")
            }
        }
        writing.push(begin());
    };
    let mut held = Vec::new();
    while held.len() < FITTING {
        held.push(next_with_room().await);
    }
    gateway.begin(Ipv4Addr::new(127, 0, 0, 2), &frame).await.expect("another address has its share");
    let answer = older_client(gateway.port + BROKER).await.call(code::ROUTE, &[], b"").await;
    assert!(answer.remark.contains("topic"), "{answer:?}");
    drop(held.pop());
    next_with_room().await;
}

#[tokio::test]
async fn the_kernel_ends_a_process_at_its_cap() {
    let _beside = MACHINE.read().await;
    let node = Node::configured("", GROWTH_MIB_MAX);
    let mut gateway = Gateway::before(&node, 16);
    let (frame, mut held) = (unfinished(), Vec::new());
    for _ in 0..FITTING {
        held.extend(gateway.begin(Ipv4Addr::LOCALHOST, &frame).await);
    }
    assert_eq!(gateway.process.exit_code(), None);
    assert!(gateway.process.log().contains("memory allocation of"));
}
