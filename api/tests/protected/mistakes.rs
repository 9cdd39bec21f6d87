//! A wrong port or wrong TLS settings: the error names the mistake, and the option that mends it.

use testkit::{BROKER, HTTP, NAME_SERVER, PEER, ended, until_ok};

use crate::protected::site::{SOURCE, Site, text};

const UNREACHABLE: i32 = 4;
const TLS: &str = "--tls-ca ca.pem";

/// Runs a command at a port. Its error must have the words `error`, and its next step the words `next`.
#[track_caller]
fn fails(site: &Site, port: u16, line: &str, code: i32, [error, next]: [&str; 2]) {
    let line = format!("{line} --endpoint {} -o json", site.address(SOURCE, port));
    let failed = ended(site.bare(&line)).code(code);
    let last = failed.err.lines().chain(failed.out.lines()).find(|line| line.starts_with("{\"code\""));
    let told: serde_json::Value =
        serde_json::from_str(last.unwrap_or(&failed.err)).expect("an error as JSON");
    assert!(told["next"].is_string(), "{line}: {told}");
    assert!(text(&told["error"]).contains(error) && text(&told["next"]).contains(next), "{line}: {told}");
}

#[test]
fn failed_tls_names_tls() {
    let site = Site::with(&[SOURCE]);
    let bench = "bench send --seconds 1";
    for command in ["topic list", "send orders --body x", "receive orders --group g", "cluster status", bench]
    {
        fails(&site, 0, command, UNREACHABLE, ["accepts only TLS", "--tls-ca"]);
    }
    site.certify("other", &[("stranger", "admin")]);
    fails(
        &site,
        0,
        "topic list --tls-ca other.pem",
        UNREACHABLE,
        ["TLS failed: no trusted authority", "--tls-ca"],
    );
    let named = format!("topic list {TLS} --tls-server-name mq.example.com");
    fails(&site, 0, &named, UNREACHABLE, ["TLS failed: certificate not valid for name", "--tls-server-name"]);

    let by = |file: &str| {
        format!("topic list {TLS} --access-key admin --tls-cert {file}.pem --tls-key {file}.key")
    };
    fails(
        &site,
        0,
        &by("stranger"),
        UNREACHABLE,
        ["refuses your TLS certificate", "access.client_authority"],
    );
    ended(site.bare(&format!("{} --endpoint {}", by("admin"), site.address(SOURCE, 0)))).code(0);
}

#[test]
fn the_doctor_names_settings_that_differ() {
    let mut site = Site::with(&[1, 2, 3]);
    ended(site.bare("acl new-key --out other-key")).code(0);
    site.kill(3);
    site.launch(
        3,
        &[("LEDGERMQ_RETENTION__MAX_AGE_MS", "1h"), ("LEDGERMQ_ACCESS__SECRETS_KEY", "other-key")],
    );
    let expected = [
        "differ in retention.max_age_ms",
        "differ in access.secrets_key",
        "access.enabled is true",
        "peer certificate",
    ];
    until_ok(|| {
        let found = ended(site.as_admin(1, "cluster doctor --all")).out;
        if expected.iter().all(|words| found.contains(words)) { Ok(()) } else { Err(found) }
    });
}

#[test]
fn a_wrong_port_names_the_right_one() {
    let mut site = Site::with(&[SOURCE]);
    let right = format!("--endpoint {}", site.address(SOURCE, 0));
    let wrong = [
        (HTTP, ["is an HTTP port", &right]),
        (NAME_SERVER, ["clients of RocketMQ 4", "grpc.bind"]),
        (BROKER, ["clients of RocketMQ 4", "grpc.bind"]),
    ];
    let (peers, with_tls) = (["is the port for peers", &right], format!("topic list {TLS}"));
    for (port, words) in wrong.into_iter().chain([(PEER, peers)]) {
        fails(&site, port, &with_tls, UNREACHABLE, words);
        fails(&site, port, "topic list", UNREACHABLE, ["accepts only TLS", "--tls-ca"]);
    }

    // The same ports with plaintext. That for peers then has no TLS at all.
    site.stop(SOURCE);
    let open = [
        ("LEDGERMQ_GRPC__TLS_ONLY", "false"),
        ("LEDGERMQ_HTTP__TLS_ONLY", "false"),
        ("LEDGERMQ_PEER__TLS_AUTHORITY", ""),
        ("LEDGERMQ_PEER__TLS_CERT", ""),
        ("LEDGERMQ_PEER__TLS_KEY", ""),
        ("LEDGERMQ_PEER__TLS_NAMES", "[]"),
    ];
    site.start(&[SOURCE], &open);
    for (port, words) in wrong {
        fails(&site, port, "topic list", UNREACHABLE, words);
    }
    fails(&site, PEER, "topic list", 1, peers);
    fails(&site, PEER, &with_tls, UNREACHABLE, peers);
}
