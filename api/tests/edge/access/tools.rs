//! The operations of tools check their permissions themselves, so a wrong row in a protocol's table opens nothing.

use broker::operations::tools::Reset;
use broker::{Caller, Fault};
use machine::access::Role;
use machine::catalog::TopicType;
use machine::command::OffsetTarget;
use machine::query::By;
use machine::rules::acts::SubscriptionChange;
use raft::node::MessageQuery;
use testkit::test_deadline;
use tonic::Request;

use super::support::{Guarded, Right, SECRET, all_but, only, sign_as};

const READ: Right = ("subscribe", "topic:orders");
const CHANGE: Right = ("update", "group:g");

fn signed_by(user: &str) -> Caller {
    let mut request = Request::new(());
    sign_as(request.metadata_mut(), Some((user, SECRET)));
    grpc::caller::split(request).0
}

fn is_allowed<T>(result: Result<T, Fault>) -> bool {
    match result {
        Ok(_) => true,
        Err(Fault::Forbidden(_)) => false,
        Err(other) => panic!("{other}"),
    }
}

#[tokio::test]
async fn a_search_a_reset_and_a_change_of_mode_demand_their_rights() {
    let guarded = Guarded::start().await;
    guarded.server.topic("orders", TopicType::Mixed, 1).await;
    guarded.group("g").await;
    let broker = guarded.server.edge.as_ref().and_then(|edge| edge.state.upgrade()).expect("the edge runs");
    let catalog = broker.facts.catalog();
    let (topic, consumer) = (catalog.topics.get("orders").unwrap(), catalog.consumers.get("g").unwrap());

    for (user, rules, expected) in [
        ("both", only(&[READ, CHANGE]), [true, true, true]),
        ("no-read", all_but(&[READ]), [false, false, true]),
        ("no-change", all_but(&[CHANGE]), [true, false, false]),
    ] {
        guarded.user(user, Role::Normal, rules).await;
        let caller = signed_by(user);
        let by = By::Time(0, u64::MAX);
        let query = MessageQuery { topic: topic.clone(), by, after: None, limit: 1, from_replica: false };
        let change = SubscriptionChange::Reset(Some(0), OffsetTarget::Offset(0));
        let reset = Reset { consumer, topic, offsets: &[(0, 0)], change };
        let allowed = [
            is_allowed(broker.search(&caller, query, test_deadline()).await),
            is_allowed(broker.reset_offsets(&caller, reset, async {}, test_deadline()).await),
            is_allowed(broker.set_pops(&caller, "g", ("orders".to_owned(), true), test_deadline()).await),
        ];
        assert_eq!(allowed, expected, "{user}");
    }
}
