//! One receipt acknowledges a run of leases.

use std::time::Duration;

use client::{ErrorKind, Job};
use machine::catalog::TopicType;
use proto::packed::{AcknowledgeRequest, Lease};
use proto::v2::Code;
use wire::packed_message;

use super::packed::{jobs, library, stub};
use crate::edge::support::*;

const HOUR: Duration = Duration::from_secs(3_600);

async fn with_messages(count: usize) -> (Server, Client) {
    let server = Server::start().await;
    let official = server.client("c").await;
    server.topic("jobs", TopicType::Normal, 1).await;
    for number in 0..count {
        official.send(message("jobs", &number.to_string())).await;
    }
    (server, official)
}

#[tokio::test]
async fn each_lease_of_a_run_has_its_own_result() {
    let (server, official) = with_messages(4).await;
    let mut stub = stub(&server).await;
    let mut request = receive("jobs", "g", 20_000);
    request.invisible_duration = Some(seconds(3_600));
    let answer = stub.receive_packed(official.request(request)).await;
    let piece = answer.unwrap().into_inner().message().await.unwrap().expect("a piece").messages;
    let mut messages = Vec::new();
    packed_message::read(&piece, |it, _| messages.push(it)).unwrap();
    let follows: Vec<_> = messages.iter().map(|it| it.head.follows).collect();
    assert_eq!(follows, [false, true, true, true]);

    let run = |first: usize, following| {
        let receipt = piece.slice(messages[first].receipt.clone());
        Lease { receipt, following, ..Lease::default() }
    };
    let damaged = Lease { following: 1, ..Lease::default() };
    let mut acknowledge = async |leases| {
        let request =
            AcknowledgeRequest { topic: Some(resource("jobs")), group: Some(resource("g")), leases };
        let answer = stub.acknowledge_packed(official.request(request)).await.unwrap().into_inner();
        (answer.status.unwrap().code(), Vec::from_iter(answer.failures.iter().map(|it| it.index)))
    };
    // The second run is one lease too long.
    assert_eq!(acknowledge(vec![damaged, run(1, 3), run(0, 0)]).await, (Code::Ok, vec![0, 1, 5]));
    for following in [broker::limits::ACK_ENTRIES_MAX as u32, u32::MAX] {
        assert_eq!(acknowledge(vec![run(0, following)]).await, (Code::BadRequest, vec![]));
    }
}

#[tokio::test]
async fn the_library_acknowledges_only_the_leases_that_it_is_given() {
    let (server, _) = with_messages(6).await;
    let consumer = library(&server).await.consumer("g", "jobs").lease(HOUR);
    let lost = async |jobs: &[Job]| {
        let results = consumer.ack_all(jobs).await;
        Vec::from_iter(
            results.into_iter().map(|it| it.is_err_and(|error| error.kind() == ErrorKind::LeaseLost)),
        )
    };
    let first = jobs(&consumer, 6).await;
    for job in &first[..2] {
        job.give_back().await.unwrap();
    }
    let second = jobs(&consumer, 2).await;
    // These are neighbours in their queue, but the second lease has ended.
    assert_eq!(lost(&[second[0].clone(), first[1].clone()]).await, [false, true]);
    assert_eq!(lost(&[5, 2, 3].map(|at| first[at].clone())).await, [false; 3]);
    for job in [&second[1], &first[4]] {
        job.give_back().await.expect("it is still leased");
    }
    let offsets: Vec<_> = jobs(&consumer, 2).await.iter().map(|job| job.offset()).collect();
    assert_eq!(offsets, [1, 4]);
}
