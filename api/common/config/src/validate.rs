//! Validates a configuration. Reports all problems at once, and changes nothing.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use store::limits::{SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN};

use super::Options;

/// Maximum number of broker groups of a new cluster.
const BROKER_GROUPS_MAX: u32 = 64;
/// Maximum number of nodes in a cluster.
const MEMBERS_MAX: usize = 64;
/// Maximum number of queues of a topic.
const QUEUES_MAX: u32 = 4096;
/// RocksDB thrashes with less memory.
const TABLE_MEMORY_BYTES_MIN: u64 = 8 << 20;
/// A snapshot flushes the tables, so more frequent snapshots cost more than they gain.
const SNAPSHOT_LOG_BYTES_MIN: u64 = 1 << 20;
/// At a lower rate, sending one part of a snapshot takes longer than the receiver's timeout.
const SNAPSHOT_BYTES_PER_SECOND_MIN: u64 = 1 << 20;
/// The cluster is checked ten times in this time. More frequent checks cost more than they gain.
const BALANCE_LEADERS_AFTER_MS_MIN: u64 = 1000;
/// Shorter heartbeats cost more than they gain.
const HEARTBEAT_MS_MIN: u64 = 10;
/// Shortest election timeout in heartbeats. With a shorter one, a single late heartbeat would start an election.
const HEARTBEATS_IN_ELECTION_MIN: u64 = 3;
const NAME_BYTES_MAX: usize = 64;

impl Options {
    /// Returns a message for every problem.
    pub fn validate(&self) -> Result<(), Vec<String>> {
        let mut wrong = Vec::new();
        self.check_cluster(&mut wrong);
        self.check_addresses(&mut wrong);
        self.check_storage(&mut wrong);
        self.check_raft(&mut wrong);
        self.retention.check(self.log.segment_bytes, &mut wrong);
        self.disk.check(&mut wrong);
        self.tier.check(&mut wrong);
        self.tracing.check(&mut wrong);
        self.check_peer_tls(&mut wrong);
        self.access.check(self.cluster.seeds.is_empty() && self.cluster.members.len() < 2, &mut wrong);
        self.oidc.check(self.access.enabled, &mut wrong);
        let queues = self.messaging.default_queues;
        if !(1..=QUEUES_MAX).contains(&queues) {
            wrong
                .push(format!("messaging.default_queues is {queues}: it must be between 1 and {QUEUES_MAX}"));
        }
        self.limits.check(&mut wrong);
        if self.transactions.check_interval_ms.0 < 100 || self.transactions.check_limit == 0 {
            wrong.push(
                "transactions.check_interval_ms must be at least 100ms, and transactions.check_limit at least 1".to_owned(),
            );
        }
        if self.messaging.default_max_attempts == 0 {
            wrong
                .push("messaging.default_max_attempts is 0: a message is delivered at least once".to_owned());
        }
        if wrong.is_empty() { Ok(()) } else { Err(wrong) }
    }

    fn check_cluster(&self, wrong: &mut Vec<String>) {
        check_name("cluster.name", &self.cluster.name, wrong);
        let groups = self.cluster.broker_groups;
        if !(1..=BROKER_GROUPS_MAX).contains(&groups) {
            wrong.push(format!(
                "cluster.broker_groups is {groups}: it must be between 1 and {BROKER_GROUPS_MAX}"
            ));
        }
        if !self.node.name.is_empty() {
            check_name("node.name", &self.node.name, wrong);
        }
        if !self.node.zone.is_empty() {
            check_name("node.zone", &self.node.zone, wrong);
        }
        if !self.cluster.any_node.is_empty() {
            check_host_port("cluster.any_node", &self.cluster.any_node, wrong);
        }
        let members = &self.cluster.members;
        if !self.cluster.seeds.is_empty() {
            self.check_seeds(wrong);
            return;
        }
        if members.is_empty() {
            return;
        }
        if members.len() > MEMBERS_MAX {
            wrong.push(format!("cluster.members lists {} nodes: at most {MEMBERS_MAX}", members.len()));
        }
        if !members.iter().any(|member| member.id == self.node_id()) {
            wrong.push(format!("node.id is {}, but cluster.members lists no such node", self.node_id()));
        }
        let mut seen = BTreeSet::new();
        for member in members {
            check_name("cluster.members.name", &member.name, wrong);
            if member.id == 0 {
                wrong.push(format!("cluster.members: {} has id 0: ids start at 1", member.name));
            }
            for (what, value) in [
                ("id", member.id.to_string()),
                ("name", member.name.clone()),
                ("grpc", member.grpc.clone()),
                ("peer", member.peer.clone()),
            ] {
                if !seen.insert((what, value.clone())) {
                    wrong.push(format!("cluster.members: {what} {value} occurs twice"));
                }
            }
            for (key, address) in [("grpc", &member.grpc), ("http", &member.http), ("peer", &member.peer)] {
                check_host_port(&format!("cluster.members.{key} of {}", member.name), address, wrong);
            }
        }
    }

    fn check_peer_tls(&self, wrong: &mut Vec<String>) {
        let peer = &self.peer;
        let set =
            [&peer.tls_authority, &peer.tls_cert, &peer.tls_key].map(|path| !path.as_os_str().is_empty());
        if set.contains(&true) && set.contains(&false) {
            wrong.push(
                "peer.tls_authority, peer.tls_cert and peer.tls_key belong together: set all of them, or none".to_owned(),
            );
        }
        if !set.contains(&true) && !peer.tls_names.is_empty() {
            wrong.push("peer.tls_names needs peer.tls_authority: set both, or neither of them".to_owned());
        }
    }

    /// Checks for clusters that assign the node ids.
    fn check_seeds(&self, wrong: &mut Vec<String>) {
        let seeds = &self.cluster.seeds;
        if !self.cluster.members.is_empty() {
            wrong.push(
                "cluster.seeds and cluster.members are both set: with seeds the cluster stores its own list of members"
                    .to_owned(),
            );
        }
        if self.node.id != 0 {
            wrong.push(format!(
                "node.id is {}, but with cluster.seeds the cluster assigns ids: remove node.id",
                self.node.id
            ));
        }
        if self.node.name.is_empty() {
            wrong.push(
                "node.name is empty: with cluster.seeds every node needs a unique name that never changes (the pod's or the \
                 machine's)"
                    .to_owned(),
            );
        }
        if seeds.len() > MEMBERS_MAX {
            wrong.push(format!("cluster.seeds lists {} nodes: at most {MEMBERS_MAX}", seeds.len()));
        }
        let mut seen = BTreeSet::new();
        for seed in seeds {
            check_host_port("cluster.seeds", seed, wrong);
            if !seen.insert(seed) {
                wrong.push(format!("cluster.seeds: {seed} occurs twice"));
            }
        }
        let nobody = |address: &str| address.starts_with("0.0.0.0:") || address.starts_with("[::]:");
        for (key, address) in
            [("peer.advertise", self.peer_address()), ("grpc.advertise", self.grpc_address())]
        {
            if nobody(&address) {
                wrong.push(format!(
                    "{key} is empty, and other machines cannot connect to {address}: write the host and port of this \
                     node for them"
                ));
            }
        }
    }

    fn grpc_address(&self) -> String {
        match self.grpc.advertise.is_empty() {
            true => self.grpc.bind.clone(),
            false => self.grpc.advertise.clone(),
        }
    }

    fn check_addresses(&self, wrong: &mut Vec<String>) {
        let mut binds = vec![
            ("grpc.bind", &self.grpc.bind),
            ("http.bind", &self.http.bind),
            ("peer.bind", &self.peer.bind),
        ];
        binds.extend(self.remoting.binds());
        for (key, bind) in &binds {
            if bind.parse::<SocketAddr>().is_err() {
                wrong
                    .push(format!("{key} is `{bind}`: write an IP address and a port, such as 0.0.0.0:8081"));
            }
        }
        for (index, (key, bind)) in binds.iter().enumerate() {
            for (other, other_bind) in &binds[index + 1..] {
                if bind == other_bind && !bind.ends_with(":0") {
                    wrong.push(format!("{key} and {other} are both {bind}"));
                }
            }
        }
        for (key, address) in [
            ("grpc.advertise", &self.grpc.advertise),
            ("http.advertise", &self.http.advertise),
            ("peer.advertise", &self.peer.advertise),
            ("remoting.broker_advertise", &self.remoting.broker_advertise),
        ] {
            if !address.is_empty() {
                check_host_port(key, address, wrong);
            }
        }
        for neighbour in &self.grpc.takeover_binds {
            if !neighbour.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback()) {
                wrong.push(format!(
                    "grpc.takeover_binds has `{neighbour}`: write a loopback address and a port"
                ));
            }
        }
        let (cert, key) = (&self.grpc.tls_cert, &self.grpc.tls_key);
        if cert.as_os_str().is_empty() != key.as_os_str().is_empty() {
            wrong.push("grpc.tls_cert and grpc.tls_key belong together: one is set, the other is not".into());
        }
    }

    fn check_storage(&self, wrong: &mut Vec<String>) {
        if self.node.data.as_os_str().is_empty() {
            wrong.push("node.data is empty: write the path of a directory".to_owned());
        }
        let segment = self.log.segment_bytes;
        if !(SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX).contains(&segment.0) {
            wrong.push(format!("log.segment_bytes is {segment}: it must be between 64MiB and 4095MiB"));
        }
        let cache = self.log.tail_cache_bytes;
        if cache.0 > 4 << 30 {
            wrong.push(format!("log.tail_cache_bytes is {cache}: it must be at most 4GiB"));
        }
        let memory = self.tables.memory_bytes;
        if memory.0 < TABLE_MEMORY_BYTES_MIN {
            wrong.push(format!("tables.memory_bytes is {memory}: it must be at least 8MiB"));
        }
    }

    fn check_raft(&self, wrong: &mut Vec<String>) {
        let (heartbeat, election) = (self.raft.heartbeat_ms.0, self.raft.election_timeout_ms.0);
        if heartbeat < HEARTBEAT_MS_MIN {
            wrong.push(format!("raft.heartbeat_ms is {heartbeat}: it must be at least {HEARTBEAT_MS_MIN}"));
        }
        if election < heartbeat.saturating_mul(HEARTBEATS_IN_ELECTION_MIN) {
            wrong.push(format!(
                "raft.election_timeout_ms is {election}: it must be at least {HEARTBEATS_IN_ELECTION_MIN} \
                 heartbeats of {heartbeat} ms"
            ));
        }
        let snapshot = self.raft.snapshot_log_bytes;
        if snapshot.0 < SNAPSHOT_LOG_BYTES_MIN {
            wrong.push(format!("raft.snapshot_log_bytes is {snapshot}: it must be at least 1MiB"));
        }
        let rate = self.raft.snapshot_bytes_per_second;
        if rate.0 > 0 && rate.0 < SNAPSHOT_BYTES_PER_SECOND_MIN {
            wrong.push(format!(
                "raft.snapshot_bytes_per_second is {rate}: it must be at least 1MiB, or 0 for unlimited"
            ));
        }
        let balance = self.raft.balance_leaders_after_ms;
        if balance.0 > 0 && balance.0 < BALANCE_LEADERS_AFTER_MS_MIN {
            wrong.push(format!(
                "raft.balance_leaders_after_ms is {balance}: it must be at least 1s, or 0 for never"
            ));
        }
    }
}

fn check_name(key: &str, name: &str, wrong: &mut Vec<String>) {
    let fits = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(fits) {
        wrong.push(format!(
            "{key} is `{name}`: it must have 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`"
        ));
    }
}

fn check_host_port(key: &str, address: &str, wrong: &mut Vec<String>) {
    let valid = address
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0));
    if !valid {
        wrong.push(format!("{key} is `{address}`: write host:port, such as broker1.example.com:8081"));
    }
}

#[cfg(test)]
mod tests {
    use wire::values::{ByteCount, Millis};

    use super::super::Member;
    use super::*;

    fn complaints(change: impl FnOnce(&mut Options)) -> String {
        let mut options = Options::default();
        change(&mut options);
        let before = options.clone();
        let complaints = options.validate().unwrap_err().join("\n");
        assert_eq!(options, before, "validate() rewrote something");
        complaints
    }

    fn member(id: u64) -> Member {
        let port = |offset: u64| format!("127.0.0.1:{}", 8080 + offset + 10 * id);
        Member { id, name: format!("node{id}"), grpc: port(1), http: port(2), peer: port(3) }
    }

    #[test]
    fn an_address_that_the_members_overrule_is_reported() {
        let mut options = Options::default();
        options.grpc.advertise = "proxy:443".into();
        assert!(options.overruled_addresses().is_empty());
        options.cluster.members = vec![member(1), member(2)];
        options.http.advertise = member(1).http;
        let warnings = options.overruled_addresses();
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(
            warnings[0].starts_with("grpc.advertise is proxy:443, but clients are sent to 127.0.0.1:8091")
        );
    }

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Options::default().validate(), Ok(()));
    }

    #[test]
    fn each_wrong_value_is_named() {
        type Change = fn(&mut Options);
        let cases: [(&str, Change); 31] = [
            ("cluster.name", |o| o.cluster.name = "a b".into()),
            ("cluster.broker_groups", |o| o.cluster.broker_groups = 0),
            ("node.data", |o| o.node.data = "".into()),
            ("node.zone is `eu west`", |o| o.node.zone = "eu west".into()),
            ("lists no such node", |o| o.cluster.members = vec![member(2), member(3)]),
            ("id 1 occurs twice", |o| o.cluster.members = vec![member(1), member(1)]),
            ("cluster.members.grpc of node1", |o| {
                o.cluster.members = vec![Member { grpc: "nowhere".into(), ..member(1) }];
            }),
            ("grpc.bind is `localhost`", |o| o.grpc.bind = "localhost".into()),
            ("both 127.0.0.1:8082", |o| o.grpc.bind = "127.0.0.1:8082".into()),
            ("grpc.takeover_binds has `10.0.0.1:8081`", |o| {
                o.grpc.takeover_binds = vec!["10.0.0.1:8081".into()];
            }),
            ("belong together", |o| o.grpc.tls_cert = "cert.pem".into()),
            ("log.segment_bytes is 1KiB", |o| o.log.segment_bytes = ByteCount(1024)),
            ("tables.memory_bytes", |o| o.tables.memory_bytes = ByteCount(1)),
            ("retention.max_age_ms", |o| o.retention.max_age_ms = Millis(0)),
            ("retention.log_bytes is 1GiB", |o| o.retention.log_bytes = ByteCount(1 << 30)),
            ("retention.clean_at is `4 am`", |o| o.retention.clean_at = "4 am".into()),
            ("disk.refuse_percent are 75, 95 and 90", |o| o.disk.clean_percent = 95),
            ("write `refuse` or `delete`", |o| o.disk.when_full = "block".to_owned()),
            ("disk.check_interval_ms is 1ms", |o| o.disk.check_interval_ms = Millis(1)),
            ("raft.election_timeout_ms", |o| o.raft.election_timeout_ms = Millis(200)),
            ("raft.snapshot_bytes_per_second is 1KiB", |o| {
                o.raft.snapshot_bytes_per_second = ByteCount(1024)
            }),
            ("raft.balance_leaders_after_ms is 1ms", |o| o.raft.balance_leaders_after_ms = Millis(1)),
            ("raft.snapshot_log_bytes is 1KiB", |o| o.raft.snapshot_log_bytes = ByteCount(1024)),
            ("node.id is 3, but with cluster.seeds", |o| {
                (o.cluster.seeds, o.node.name, o.node.id) = (vec!["a:1".into()], "a".into(), 3);
            }),
            ("node.name is empty", |o| o.cluster.seeds = vec!["a:1".into()]),
            ("cluster.any_node", |o| o.cluster.any_node = "no-port".into()),
            ("a:1 occurs twice", |o| o.cluster.seeds = vec!["a:1".into(), "a:1".into()]),
            ("cluster.seeds and cluster.members are both set", |o| {
                (o.cluster.seeds, o.cluster.members) = (vec!["a:1".into()], vec![member(1)]);
            }),
            ("cannot connect to 0.0.0.0:8083", |o| {
                (o.cluster.seeds, o.peer.bind) = (vec!["a:1".into()], "0.0.0.0:8083".into());
            }),
            ("messaging.default_queues", |o| o.messaging.default_queues = 0),
            ("messaging.default_max_attempts", |o| o.messaging.default_max_attempts = 0),
        ];
        for (expected, change) in cases {
            let complaints = complaints(change);
            assert!(complaints.contains(expected), "{expected:?} is not in {complaints:?}");
        }
    }

    #[test]
    fn everything_wrong_is_said_at_once() {
        let complaints = complaints(|o| {
            o.cluster.broker_groups = 99;
            o.messaging.default_queues = 0;
        });
        assert_eq!(complaints.lines().count(), 2, "{complaints}");
    }
}
