//! Checks that clients would survive the loss of a machine.

use proto::admin::{Client, ClusterStatusResponse};
use wire::localized::LocalizedText;

use crate::{Finding, Level};

/// Runs the check. A caller may not be allowed to see all clients, so no finding says that all is well.
pub fn finding(status: &ClusterStatusResponse, clients: &[Client]) -> Option<Finding> {
    // The clients of a single node have nowhere to go.
    let mut direct = clients.iter().filter(|client| client.direct && status.nodes.len() > 1);
    let first = direct.next()?;
    let found = LocalizedText::new(
        "clients_without_gateway",
        "clients on other machines connect without a gateway ({count}, such as {address}): if a node's machine is lost, their \
         sends fail or stall for a minute",
    );
    let advice = LocalizedText::new(
        "run_a_gateway",
        "run `ledgermq gateway` beside each application, and point its clients at that",
    );
    let found = found.with("count", 1 + direct.count()).with("address", &first.address);
    Some(Finding::new(Level::Warn, "failover", "cluster", found, advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_direct_clients_of_several_nodes_are_named() {
        let of =
            |nodes| ClusterStatusResponse { nodes: vec![Default::default(); nodes], ..Default::default() };
        let client = |address: &str, direct| Client { address: address.into(), direct, ..Client::default() };
        let clients = [client("10.0.0.7:1", false), client("10.0.0.8:2", true), client("10.0.0.9:3", true)];
        let found = finding(&of(3), &clients).expect("a warning").found.to_string();
        assert!(found.contains("(2, such as 10.0.0.8:2)"), "{found}");
        assert_eq!(finding(&of(3), &clients[..1]), None);
        assert_eq!(finding(&of(1), &clients), None);
    }
}
