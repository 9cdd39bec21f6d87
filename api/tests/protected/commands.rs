//! Walks the whole command tree. Each command is refused without a user, and then does its work for the administrator.

use std::collections::{BTreeMap, BTreeSet};

use testkit::{Ended, ended, ledgermq, until_ok};

use crate::protected::site::{Faults, SOURCE, Site, text};

/// The commands that take no user, so they have no case here.
const WITHOUT_USER: &[&str] = &[
    // They run nodes. `local` keeps the secret of its own cluster: see cli/access.rs.
    "dev",
    "serve",
    "local start",
    "local status",
    "local stop",
    "local kill",
    "local restart",
    // They work on the files of a stopped node.
    "cluster restore",
    "cluster repair",
    "log inspect",
    "log check",
    "log messages",
    // They need no cluster.
    "acl new-key",
    "bench echo-server",
    "completion",
    "manual",
    "profile delete",
    "profile list",
    "profile show",
    "profile use",
];

/// All commands without subcommands, also hidden ones. The script for bash has a line `PARENT,NAME)` for each command, and
/// then `cmd="ID"`.
fn commands_of_the_binary() -> BTreeSet<String> {
    let script = ledgermq(&["completion", "bash"]).code(0).out;
    let lines: Vec<&str> = script.lines().map(str::trim).collect();
    let mut paths = BTreeMap::from([("ledgermq", String::new())]);
    let mut leaves = BTreeSet::new();
    for pair in lines.windows(2) {
        let case = pair[0].strip_suffix(')').and_then(|case| case.split_once(','));
        let Some(((parent, name), id)) = case.zip(pair[1].strip_prefix("cmd=")) else { continue };
        let Some(above) = paths.get(parent).filter(|_| name != "help") else { continue };
        leaves.remove(above);
        let path = format!("{above} {name}").trim().to_owned();
        leaves.insert(path.clone());
        paths.insert(id.trim_matches('"'), path);
    }
    leaves
}

struct Walk {
    site: Site,
    all: BTreeSet<String>,
    walked: BTreeSet<String>,
    faults: Faults,
}

impl Walk {
    /// Checks that a command is refused without a user, and that its error says how to name one.
    #[track_caller]
    fn refused(&mut self, line: &str) {
        let command = self.all.iter().find(|command| format!("{line} ").starts_with(&format!("{command} ")));
        self.walked.insert(command.unwrap_or_else(|| panic!("the binary has no `{line}`")).clone());
        let refused = ended(self.site.as_nobody(1, line));
        // A bundle is also written without the cluster, with a warning.
        let code = i32::from(!line.starts_with("debug bundle"));
        let holds = refused.code == code && refused.err.contains("--access-key");
        self.faults.unless(holds, || format!("`{line}` without a user: {refused:#?}"));
    }

    /// A case: the command is refused, and then prints these words for the administrator.
    #[track_caller]
    fn case(&mut self, line: &str, words: &str) -> Ended {
        self.refused(line);
        let done = ended(self.site.as_admin(1, line));
        // Some commands continue after a call of theirs was refused.
        let is_whole = [&done.out, &done.err].iter().all(|printed| !printed.contains("--access-key"));
        let holds = done.code == 0 && done.out.contains(words) && is_whole;
        self.faults.unless(holds, || format!("`{line}` must print {words:?}: {done:#?}"));
        done
    }

    /// Waits until a command of the administrator prints these words: the work of a case shows a moment later.
    #[track_caller]
    fn shows(&self, line: &str, words: &str) -> Ended {
        until_ok(|| match ended(self.site.as_admin(1, line)) {
            done if done.code == 0 && done.out.contains(words) => Ok(done),
            other => Err((line, words, other)),
        })
    }
}

#[track_caller]
fn printed(done: &Ended, name: &str) -> String {
    text(&done.json()[name]).to_owned()
}

#[test]
fn every_command_works_for_an_administrator_and_for_nobody_else() {
    let (site, all) = (Site::with(&[1, 2, 3, SOURCE]), commands_of_the_binary());
    let mut walk = Walk { site, all, walked: BTreeSet::new(), faults: Faults::default() };
    topics_and_groups(&mut walk);
    waiting_messages(&mut walk);
    users(&mut walk);
    definitions(&mut walk);
    other_cluster(&mut walk);
    tools(&mut walk);
    profiles(&mut walk);
    replicas(&mut walk);
    nodes(&mut walk);

    for command in WITHOUT_USER {
        let help = ended(walk.site.bare(&format!("{command} --help"))).code(0).out;
        assert!(!help.contains("--access-key"), "`{command}` takes a user, so it needs a case");
        walk.walked.insert((*command).to_owned());
    }
    let missing: Vec<_> = walk.all.symmetric_difference(&walk.walked).collect();
    assert!(missing.is_empty(), "these commands need a case in this file, or no longer exist: {missing:?}");
    walk.faults.are_none();
}

fn topics_and_groups(walk: &mut Walk) {
    walk.case("topic create orders --queues 1", "orders");
    walk.case("topic list", "orders");
    walk.case("topic update orders --queues 2", "orders");
    walk.case("topic describe orders", "orders");
    walk.case("topic spread orders --yes", "orders");
    walk.case("group create billing --from first", "billing");
    walk.case("group update billing --max-attempts 1", "billing");
    walk.case("group subscribe billing orders", "billing");
    walk.case("group list", "billing");
    walk.shows("top --once", "billing");
    walk.case("top --once", "billing");
    walk.case("group describe billing", "billing");
    let id = printed(&walk.case("send orders --body first --key 4711 -o json", "id"), "message_id");
    walk.case("message list orders", "first");
    walk.case("message query orders --key 4711", &id);
    walk.case(&format!("message trace {id} --topic orders"), &id);
    walk.case("group pause billing", "billing");
    walk.case(&format!("message why {id} --group billing --topic orders"), "paused");
    walk.case("group resume billing", "billing");
    walk.case("receive orders --group billing --max 1 --wait 60s --nack", "first");
    walk.shows("dlq list billing", &id);
    walk.case("dlq list billing", &id);
    walk.case("dlq export billing", "first");
    walk.case("dlq retry billing --all", "1 retried");
    walk.case("receive orders --group billing --max 1 --wait 60s --nack", "first");
    walk.shows("dlq list billing", &id);
    walk.case("dlq resend billing --all --yes", "1 resent");
    walk.case("receive orders --group billing --max 1 --wait 60s --nack", "first");
    walk.shows("dlq list billing", &id);
    walk.case("dlq discard billing --all --yes", "1 discarded");
    walk.case("receive orders --pull --from first --max 1 --wait 60s", "first");
    walk.case("stuck --longer-than 1h", "nothing is stuck");
    walk.case("group offsets billing orders", "LAG");
    walk.case("group reset-offset billing orders --from first --yes", "LAG");
    walk.case("group delete-subscription billing orders --yes", "billing");
    walk.case("group delete billing --yes", "billing");
    walk.case("topic export orders --out orders.jsonl", "2 messages");
    walk.case("topic import imported --from-file orders.jsonl", "imported");
    walk.shows("message list imported", "first");
    walk.case("topic purge orders --yes", "2 messages");

    walk.site.run(1, "topic create prices --compact");
    walk.site.run(1, "send prices --key EURUSD --body 1.17");
    walk.case("topic get prices --key EURUSD", "1.17");
    walk.case("topic delete prices --yes", "prices");

    walk.site.run(1, "topic create archive --tier");
    walk.shows("tier status", "archive");
    walk.case("tier status", "g1");
    walk.case("tier check", "INTACT");
}

fn waiting_messages(walk: &mut Walk) {
    walk.site.run(1, "topic create late --type delay");
    let sent = walk.site.run(1, "send late --body later --delay 1h -o json");
    let id = printed(&sent, "message_id");
    walk.case("timer list", &id);
    walk.case(&format!("message recall late {}", printed(&sent, "recall_handle")), &id);
    let id = printed(
        &walk.case("send late --body later --delay 1h --timer-key 4711 -o json", "4711"),
        "message_id",
    );
    walk.case("timer move late --key 4711 --delay 2h", &id);
    walk.case("timer cancel late --key 4711", &id);

    walk.site.run(1, "topic create payments --type transaction");
    for end in ["commit", "rollback"] {
        let sent = walk.site.run(1, "send payments --body half --transaction leave-open -o json");
        let (id, transaction) = (printed(&sent, "message_id"), printed(&sent, "transaction_id"));
        walk.case("transaction list", &id);
        walk.case(&format!("transaction {end} payments {transaction} --id {id} --yes"), &id);
    }
}

fn users(walk: &mut Walk) {
    walk.case("user create shop", "shop");
    walk.case("user list", "shop");
    walk.case("acl create shop --resource topic:orders --actions get", "topic:orders");
    walk.case("acl update shop --resource topic:orders --actions publish", "publish");
    walk.case("acl list shop", "publish");
    walk.case("acl test shop --resource topic:orders --action publish", "yes");
    walk.case("acl delete shop --resource topic:orders --yes", "topic:orders");
    walk.case("user update shop --disable", "shop");
    walk.case("user delete shop --yes", "shop");
}

fn definitions(walk: &mut Walk) {
    for (command, topic) in [("apply", "planned"), ("definitions apply", "declared")] {
        walk.site.write("definitions.toml", &format!("[topics.{topic}]\nqueues = 1\n"));
        walk.case(&format!("{command} -f definitions.toml"), topic);
        walk.case("definitions export", topic);
    }
}

/// The source is protected, too.
fn other_cluster(walk: &mut Walk) {
    walk.site.run(SOURCE, "topic create feed --queues 1");
    walk.site.run(SOURCE, "send feed --body copied");
    let from = walk.site.address(SOURCE, 0);
    let keys = "--from-user admin --from-secret-file secret --from-tls-ca ca.pem";
    walk.case(&format!("mirror create dr --from {from} --topics feed {keys}"), "copies");
    walk.shows("message list feed", "copied");
    walk.case("mirror pause dr", "paused");
    walk.case("mirror list", "paused");
    walk.case("mirror update dr --topics feed,more*", "dr");
    walk.case("mirror resume dr", "resumed");
    walk.case("mirror status dr", "feed");
    walk.case("mirror promote dr --yes", "feed");
    walk.case("mirror delete dr --yes", "deleted");

    walk.site.run(SOURCE, "send rescued --body salvaged");
    walk.site.stop(SOURCE);
    walk.case(&format!("log salvage node{SOURCE} --endpoint {}", walk.site.address(1, 0)), "2 were sent");
    walk.shows("message list rescued", "salvaged");
}

/// `profile create` connects to no cluster, so nothing refuses it. The user that it saves must work, here by certificate.
fn profiles(walk: &mut Walk) {
    let nodes = [1, 2, 3].map(|node| walk.site.address(node, 0)).join(",");
    let user = "--tls-ca ca.pem --access-key admin --tls-cert admin.pem --tls-key admin.key";
    for line in [&format!("profile create site --endpoint {nodes} {user}"), "--profile site cluster status"] {
        let mut command = walk.site.bare(line);
        command.env("LEDGERMQ_PROFILES_FILE", "profiles.toml");
        ended(command).code(0);
    }
    walk.walked.insert("profile create".to_owned());
}

fn tools(walk: &mut Walk) {
    let briefly = "--messages 20 --rate 200";
    walk.case(&format!("bench send {briefly}"), "messages/s");
    walk.case(&format!("bench receive {briefly}"), "messages/s");
    walk.case(&format!("bench e2e {briefly}"), "messages/s");
    walk.case(&format!("bench ceiling {briefly} --data ceiling"), "broker");
    walk.case("verify --seconds 2 --rate 50 --types normal", "held");
    walk.case("debug bundle --out bundle.tar.gz --digest -o json", "metrics/node3.txt");
}

fn replicas(walk: &mut Walk) {
    walk.case("cluster status", "node3");
    walk.case("cluster doctor --all", "certificate");
    walk.case("cluster digest", "equal");
    walk.case("cluster feature-level --raise --yes", "feature level");
    walk.case("cluster log-time --set --yes", "log time");
    walk.case("cluster transfer-leader g1 --to node2", "node 2");
    walk.case("cluster remove-voter node3 --group g1 --yes", "VOTERS");
    walk.case("cluster add-voter node3 --group g1", "1 2 3");
    walk.case("cluster rebalance --yes", "node3");
    walk.case("cluster spread-zones --yes", "stops nothing");
}

/// The fourth node gets the only replica of a broker group, and is lost with it. The fifth replaces the third.
fn nodes(walk: &mut Walk) {
    walk.site.start(&[4], &[]);
    let gateway = SOURCE + 1;
    let line = format!(
        "gateway --grpc-only --bind {} --nodes {}",
        walk.site.address(gateway, 0),
        walk.site.address(4, 0)
    );
    let _gateway = walk.site.spawn(walk.site.as_admin(4, &line), "gateway.log");
    walk.case("cluster add-node node4", "node4");
    walk.case("cluster add-groups --nodes node2", "g2");
    walk.case("cluster move-replica g2 --from node2 --to node4 --yes", "moved");
    // The copy of g2 comes from another node than the endpoint.
    walk.case("cluster backup backup", "g2");
    walk.site.kill(4);
    walk.shows("cluster give-up g2 --dry-run", "Nothing was changed");
    walk.case("cluster give-up g2 --yes", "g3");
    walk.case("cluster remove-node node4 --yes", "node4");

    // Only with its user can the gateway have learned the other nodes. That user is not lent to its clients.
    until_ok(|| {
        Some(ended(walk.site.as_admin(gateway, "topic list")))
            .filter(|done| done.code == 0)
            .ok_or_else(|| walk.site.read("gateway.log"))
    });
    let plain = format!("topic list --endpoint {}", walk.site.address(gateway, 0));
    assert!(ended(walk.site.bare(&plain)).code(1).err.contains("--access-key"));
    walk.walked.insert("gateway".to_owned());

    walk.site.start(&[5], &[]);
    walk.case("cluster replace-node node3 node5 --yes", "node5");
    walk.case("cluster drain", "node");

    // The first node only watches how g1 loses its two voters.
    walk.site.run(1, "cluster remove-voter node1 --group g1 --yes");
    walk.site.run(2, "topic create missed-by-node-1 --broker-group g1");
    // A recovery is refused if node 1 has an entry that node 2 lacks. So node 1 misses a write, which needs both voters.
    walk.site.kill(1);
    walk.site.run(2, "send missed-by-node-1 --timeout 60s");
    walk.site.kill(2);
    walk.site.kill(5);
    walk.site.launch(1, &[]);
    walk.shows("cluster status", "node5");
    let recover = "cluster recover --data node2 --group g1 --yes";
    walk.refused(recover);
    walk.shows(recover, "the only voter of g1");
}
