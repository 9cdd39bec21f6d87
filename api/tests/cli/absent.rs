//! Absent input is no statement.

use testkit::ended;

use super::shell::Node;

#[test]
fn no_kind_of_absent_input_is_pruned() {
    let node = Node::start();
    node.run(
        "echo '[topics.audit]' > common.toml; ledgermq apply -f common.toml; ledgermq send orders --body one",
    );
    for (make, said) in [
        ("mkdir team", "directory team has no"),
        ("mkdir team; touch team/README.md team/.git", "directory team has no"),
        ("mkdir -p team/module; echo '[topics]' > team/own.toml", "directory team/module has no"),
        ("mkdir team; echo '[topics]' > team/own.toml; ln -s ../gone team/link", "team/link leads nowhere"),
        ("touch team", "team is empty"),
        ("echo '# [topics.orders]' > team", "team has no definitions"),
        ("echo '{}' > team", "team has no definitions"),
        ("mkdir team; echo '{\"topics\": null}' > team/own.json", "team/own.json has no definitions"),
    ] {
        node.run(&format!("rm -rf team; {make}"));
        node.fails(2, "ledgermq apply -f common.toml -f team --prune --yes", &[said, "nothing was changed"]);
        node.fails(0, "ledgermq apply -f common.toml -f team", &[said]);
        node.fails(
            0,
            "ledgermq apply -f common.toml -f team --prune --dry-run",
            &[said, "a real run is refused"],
        );
    }
    node.fails(0, "ledgermq apply -f common.toml -f team --prune=rules", &["has no definitions"]);
    for absent in [
        "rm -r team; ln -s gone team; ledgermq apply -f team",
        "true | ledgermq apply -f -",
        "echo '# nothing' | ledgermq apply -f -",
    ] {
        node.fails(2, &format!("{absent} -f common.toml --prune --yes"), &["nothing was changed"]);
    }
    node.run("ledgermq topic describe orders");

    node.run("rm team; mkdir -p team/secrets; touch team/secrets/shop; echo '[topics]' > team/own.toml");
    node.run(r"printf 'topics:\n  orders: {}\n' > team/more.yaml");
    node.fails(
        2,
        "ledgermq apply -f common.toml -f team --prune --yes",
        &["more.yaml", "may define topic orders"],
    );
    node.run("echo 'name: orders' > team/more.yaml");
    node.run("ledgermq apply -f common.toml -f team --prune --yes");
    node.ends(1, "ledgermq topic describe orders");
}

#[test]
fn a_broker_says_that_it_ends_with_its_input() {
    let node = Node::start();
    let dev = "TMPDIR=. ledgermq dev --temporary --until-stdin-closes -o json --log error";
    node.fails(0, &format!("{dev} </dev/null"), &["standard input has ended", "pass a pipe"]);
    node.fails(0, &format!("true | {dev}"), &["standard input is closed"]);
}

/// The keys come from the parser's own list, so a new key is tried, too.
#[test]
fn no_empty_value_drops_a_key_of_a_definition() {
    let node = Node::start();
    let apply = |content: String| {
        std::fs::write(node.scratch.path().join("one.toml"), content).unwrap();
        ended(node.shell("ledgermq apply -f one.toml --dry-run"))
    };
    let rule = "users.a.rules = [{ resource = '*', actions = ['get'], KEY }]";
    for place in ["topics.a.KEY", "groups.a.KEY", "users.a.KEY", rule] {
        let error = apply(place.replace("KEY", "unknown = 1")).code(2).err;
        let keys: Vec<&str> = error.split('`').skip(3).step_by(2).collect();
        assert!(keys.len() >= 4, "{error}");
        for (key, empty) in keys.iter().flat_map(|key| ["''", "[]"].map(|empty| (*key, empty))) {
            // These two lists are the things themselves, and no options that limit something.
            let is_statement = matches!((key, empty), ("subscriptions" | "rules", "[]"));
            let applied = apply(place.replace("KEY", &format!("{key} = {empty}")));
            assert_eq!(applied.code, if is_statement { 0 } else { 2 }, "{key} = {empty}: {applied:?}");
        }
    }
}

#[test]
fn directories_that_are_too_deep_are_refused() {
    let node = Node::start();
    node.run("mkdir -p 1/2/3/4/5/6/7/8; echo '[topics.a]' > 1/2/3/4/5/6/7/8/own.toml; ledgermq apply -f 1");
    node.fails(2, "mkdir 1/2/3/4/5/6/7/8/9; ledgermq apply -f 1", &["more than 8 levels"]);
}
