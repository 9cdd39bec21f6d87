//! A waiting receive, after its filter has changed or its client has left.

use machine::catalog::TopicType;
use proto::v2::{Code, NotifyClientTerminationRequest};
use testkit::PATIENCE;

use crate::edge::sessions::subscribe;
use crate::edge::support::*;

#[tokio::test]
async fn a_waiting_receive_skips_nothing_by_an_outdated_filter() {
    let server = Server::start_for_long_polls(1).await;
    let (old, new) = (server.client("old").await, server.client("new").await);
    for topic in ["own-receive", "new-client", "goodbye"] {
        server.topic(topic, TopicType::Normal, 1).await;
        let mut narrow = receive(topic, "g", HOUR_MS);
        narrow.filter_expression.as_mut().unwrap().expression = "a".into();
        let change = async {
            server.until_polled().await;
            match topic {
                "own-receive" => assert!(old.bodies(receive(topic, "g", 100)).await.is_empty()),
                "new-client" => subscribe(&new, "g", topic, "*").await,
                _ => {
                    let goodbye = old.request(NotifyClientTerminationRequest { group: Some(resource("g")) });
                    old.stub.clone().notify_client_termination(goodbye).await.unwrap();
                }
            }
        };
        let (ended, ()) = tokio::join!(tokio::time::timeout(PATIENCE, old.receive(narrow)), change);
        assert_eq!(ended.expect(topic).0.code, Code::MessageNotFound as i32, "{topic}");
        for tag in ["b", "a"] {
            new.send(message_with(topic, tag, |system| system.tag = Some(tag.into()))).await;
        }
        assert_eq!(new.bodies(receive(topic, "g", 20_000)).await, ["b", "a"], "{topic}");
    }
}
