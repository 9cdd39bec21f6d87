//! The configuration of the nodes, with the placeholders of `chaos`.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::Path;

/// The client port of every node. Each node has its own address.
pub const GRPC_PORT: u16 = 8081;
pub(super) const HTTP_PORT: u16 = 8082;
const PEER_PORT: u16 = 8083;
/// The ports of a clone are higher by this number: it shares its address with the source of a mirror.
pub(super) const CLONE_PORTS_ABOVE: u16 = 10;

/// Returns the TOML file of a node, as a template for `chaos`. Segments are small and snapshots frequent, so that a short run
/// covers what usually takes long. The disk settings fit small images. A transaction that is never ended expires two seconds
/// after its first transaction check.
pub fn node_settings(nodes: usize, broker_groups: usize, on_images: bool) -> String {
    let mut text = format!("[cluster]\nname = \"jepsen\"\nbroker_groups = {broker_groups}\n");
    for node in 1..=nodes {
        let _ = write!(
            text,
            "\n[[cluster.members]]\nid = {node}\nname = \"node{node}\"\n\
             grpc = \"{{address.{node}}}:{GRPC_PORT}\"\nhttp = \"{{address.{node}}}:{HTTP_PORT}\"\n\
             peer = \"{{address.{node}}}:{PEER_PORT}\"\n"
        );
    }
    let spare = if on_images { "64MiB" } else { "1GiB" };
    let _ = write!(
        text,
        "\n[node]\nid = {{node}}\ndata = \"{{directory}}/data\"\n\
         \n[grpc]\nbind = \"{{address}}:{GRPC_PORT}\"\n\
         \n[http]\nbind = \"{{address}}:{HTTP_PORT}\"\n\
         \n[peer]\nbind = \"{{address}}:{PEER_PORT}\"\n\
         \n[log]\nsegment_bytes = \"64MiB\"\ntail_cache_bytes = \"16MiB\"\n\
         \n[tables]\nmemory_bytes = \"32MiB\"\n\
         \n[raft]\nsnapshot_log_bytes = \"1MiB\"\nsnapshot_entries_kept = 256\n\
         \n[retention]\ncheck_interval_ms = 500\n\
         \n[disk]\nspare_bytes = \"{spare}\"\n\
         \n[messaging]\nauto_create_topics = false\nauto_create_groups = false\n\
         \n[transactions]\ncheck_after_ms = 2000\ncheck_interval_ms = 1000\ncheck_limit = 2\n"
    );
    text
}

/// Returns the TOML file of a clone of a node: the same settings, but with this name, address and data directory.
pub(super) fn clone_settings(
    broker_groups: usize,
    nodes: &[IpAddr],
    (node, name): (usize, &str),
    host: IpAddr,
    data: &Path,
) -> String {
    let mut text = node_settings(nodes.len(), broker_groups, true)
        .replace(&format!("{{address.{node}}}"), "{address}")
        .replace(&format!("\"node{node}\""), &format!("{name:?}"))
        .replace("{node}", &node.to_string())
        .replace("{directory}/data", &data.display().to_string());
    for port in [GRPC_PORT, HTTP_PORT, PEER_PORT] {
        text = text.replace(&format!("{{address}}:{port}"), &format!("{host}:{}", port + CLONE_PORTS_ABOVE));
    }
    for (other, address) in (1..).zip(nodes) {
        text = text.replace(&format!("{{address.{other}}}"), &address.to_string());
    }
    text
}

/// Returns the TOML file of the source of a mirror, a cluster of one node. `grpc`: its `host:port` for clients.
pub(crate) fn source_settings(grpc: &str, data: &Path) -> String {
    let host = grpc.rsplit_once(':').map_or(grpc, |(host, _)| host);
    format!(
        "[cluster]\nname = \"source\"\n[node]\ndata = {data:?}\n[log]\nsegment_bytes = \"64MiB\"\n\
         [grpc]\nbind = \"{grpc}\"\n[http]\nbind = \"{host}:{HTTP_PORT}\"\n[peer]\nbind = \"{host}:{PEER_PORT}\"\n"
    )
}
