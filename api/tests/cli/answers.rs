//! A command that succeeds says what it has left undone, and what the user may not expect.

use serde_json::json;

use super::shell::Node;

#[test]
fn a_drain_names_the_groups_that_stop_with_their_only_voter() {
    let node = Node::start();
    let said = node.run("ledgermq cluster drain");
    assert!(said.contains("still leads") && said.contains("g1: sends and receives"), "{said}");
    let drained = node.json("ledgermq cluster drain");
    assert!(drained["still_leads"].as_array().expect("groups").contains(&json!("meta")), "{drained}");
}
