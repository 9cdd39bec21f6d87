//! A node that starts after a crash has no leader yet, and must still know every change of the catalog that it had applied.

use testkit::{Machines, ledgermq, until};

#[test]
fn r12_a_crash_does_not_bring_back_a_deleted_rule() {
    let mut machines = Machines::with_seeds(&[1, 2, 3]).steady();
    let (key, secret) = (machines.file("key"), machines.file("secret"));
    ledgermq(&["acl", "new-key", "--out", &key]).code(0);
    std::fs::write(&secret, "correct-horse-battery-staple").expect("written");
    let access =
        format!("access.enabled = true\naccess.secrets_key = {key:?}\naccess.admin_secret = {secret:?}\n");
    (1..=3).for_each(|node| machines.start_with(node, &access, &[]));
    machines.until_ready(&[1, 2, 3]);
    let admin = |machines: &Machines, args: &[&str]| {
        machines.cli(1, &[args, &["--access-key", "admin", "--secret-key-file", &secret]].concat())
    };
    admin(&machines, &["user", "create", "shop"]).code(0);
    for topic in ["topic:kept", "topic:revoked"] {
        admin(&machines, &["acl", "create", "shop", "--resource", topic, "--actions", "publish"]).code(0);
    }
    admin(&machines, &["acl", "delete", "shop", "--resource", "topic:revoked", "--yes"]).code(0);

    (1..=3).for_each(|node| machines.kill(node));
    machines.start_with(1, &access, &[]);
    until("n1 answers", || admin(&machines, &["acl", "list"]).code == 0);
    let rules = admin(&machines, &["acl", "list"]).out;
    assert!(rules.contains("topic:kept") && !rules.contains("topic:revoked"), "{rules}");
}
