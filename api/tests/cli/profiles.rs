//! Several clusters: profiles, several addresses, and the authorities of the machine.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use testkit::{Ended, Printing, Process, command, ended, free_base_port};

type Variables<'a> = &'a [(&'a str, &'a str)];

/// A user with a home directory.
struct User(tempfile::TempDir);

impl User {
    fn new() -> User {
        User(tempfile::tempdir().expect("a directory"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
        for name in ["LEDGERMQ_PROFILES_FILE", "XDG_CONFIG_HOME", "SSL_CERT_DIR"] {
            command.env_remove(name);
        }
        command.env("HOME", self.0.path()).current_dir(self.0.path());
        command
    }

    fn run(&self, line: &str) -> Ended {
        self.with(&[], line)
    }

    fn with(&self, variables: Variables, line: &str) -> Ended {
        let mut command = self.command(line);
        command.envs(variables.iter().copied());
        ended(command)
    }

    #[track_caller]
    fn fails(&self, variables: Variables, line: &str, code: i32, words: &str) {
        let failed = self.with(variables, line).code(code);
        assert!(failed.err.contains(words), "`{line}` must say {words:?}: {failed:#?}");
    }

    /// Starts a node with TLS and access control, and saves the administrator's secret as `prod.secret`.
    fn prod(&self) -> (Process, String) {
        let (port, config) = (free_base_port(1), self.path("prod.toml"));
        let text = format!(
            "[node]\ndata = {:?}\n[log]\nsegment_bytes = \"64MiB\"\n[access]\nenabled = true\n\
             [grpc]\nbind = \"127.0.0.1:{port}\"\ntls_only = true\n\
             [http]\nbind = \"127.0.0.1:{}\"\n[peer]\nbind = \"127.0.0.1:{}\"\n",
            self.path("prod"),
            port + 1,
            port + 2
        );
        std::fs::write(&config, text).expect("written");
        let serve = ["serve", "--config", config.to_str().expect("UTF-8")];
        let node = Process::start(&serve, "export LEDGERMQ_ACCESS_KEY");
        let secret =
            node.greeting.split("secret key  ").nth(1).and_then(|rest| rest.split_whitespace().next());
        std::fs::write(self.path("prod.secret"), secret.expect("a secret")).expect("written");
        (node, format!("127.0.0.1:{port}"))
    }

    /// Starts a node without protection.
    fn dev(&self) -> (Process, String) {
        let (address, data) = (format!("127.0.0.1:{}", free_base_port(1)), self.path("dev"));
        let dev = ["dev", "--bind", &address, "--data", data.to_str().expect("UTF-8")];
        (Process::start(&dev, "Ctrl-C stops it"), address)
    }

    /// The cluster that a command reaches: each has a topic `in-NAME`.
    #[track_caller]
    fn reaches(&self, variables: Variables, flags: &str) -> &'static str {
        let listed = self.with(variables, &format!("{flags} topic list")).code(0).out;
        ["dev", "prod"].into_iter().find(|name| listed.contains(&format!("in-{name}"))).expect("a topic")
    }
}

const FILE: &str = ".config/ledgermq/profiles.toml";
const AUTHORITY: &str = "prod/tls/self-signed.cert.pem";
const ADMIN: &str = "--access-key admin --secret-key-file prod.secret";

fn unused_address() -> String {
    format!("127.0.0.1:{}", free_base_port(1))
}

#[test]
fn each_command_reaches_the_cluster_that_its_user_means() {
    let user = User::new();
    let ((_dev, dev), (_prod, prod), down) = (user.dev(), user.prod(), unused_address());
    user.run(&format!("profile create dev --endpoint {dev}")).code(0);
    user.run(&format!("profile create prod --endpoint {down},{prod} --tls-ca {AUTHORITY} {ADMIN}")).code(0);
    for name in ["dev", "prod"] {
        assert_eq!(user.run(&format!("--profile {name} topic create in-{name}")).code(0).err, "");
    }
    let mut elsewhere = user.command("topic list --profile prod");
    elsewhere.current_dir(user.path("dev"));
    ended(elsewhere).code(0);

    // The default profile is named before a question is asked.
    user.run("profile use prod").code(0);
    assert_eq!(user.reaches(&[], ""), "prod");
    let asked = user.run("topic delete in-prod").code(2);
    assert!(
        asked.err.starts_with(&format!("note: using the default profile prod ({down},{prod})\n")),
        "{asked:?}"
    );

    // If the profile's TLS were used for `dev`, its certificate would be refused.
    assert_eq!(user.reaches(&[], &format!("--endpoint {dev}")), "dev");
    assert_eq!(user.reaches(&[("LEDGERMQ_ENDPOINT", &dev)], ""), "dev");
    assert_eq!(user.reaches(&[("LEDGERMQ_PROFILE", "dev")], ""), "dev");
    assert_eq!(user.reaches(&[("LEDGERMQ_PROFILE", "prod")], &format!("--endpoint {dev}")), "dev");
    assert_eq!(user.reaches(&[("LEDGERMQ_PROFILE", "dev")], "--profile prod"), "prod");
    let stranger = [("LEDGERMQ_ACCESS_KEY", "eve"), ("LEDGERMQ_SECRET_KEY", "the-secret-of-eve")];
    let of_dev = [stranger[0], stranger[1], ("LEDGERMQ_ENDPOINT", &dev)];
    assert_eq!(user.reaches(&of_dev, "--profile prod"), "prod");
    user.fails(&stranger, "topic list", 1, "with LEDGERMQ_ACCESS_KEY, LEDGERMQ_SECRET_KEY");
    let warning = "warning: LEDGERMQ_ACCESS_KEY is empty: acting as user admin of profile prod";
    user.fails(&[("LEDGERMQ_ACCESS_KEY", "")], "topic list", 0, warning);
    user.fails(
        &[],
        &format!("--profile prod --endpoint {dev} topic list"),
        2,
        "is not an address of profile prod",
    );
    user.fails(&[("LEDGERMQ_PROFILE", "prod"), ("LEDGERMQ_ENDPOINT", &dev)], "topic list", 2, "are both set");
    let other_host = down.replace("127.0.0.1", "http://localhost");
    user.fails(&[], &format!("bench send --http {other_host}"), 2, "is not a host of profile prod");

    // A secret from the environment, as a password manager gives it.
    user.run(&format!("profile create vault --endpoint {prod} --tls-ca {AUTHORITY} --access-key admin"))
        .code(0);
    let secret = std::fs::read_to_string(user.path("prod.secret")).unwrap();
    assert_eq!(user.reaches(&[("LEDGERMQ_SECRET_KEY", &secret)], "--profile vault"), "prod");
    let of_another = [("LEDGERMQ_SECRET_KEY", secret.as_str()), ("LEDGERMQ_ENDPOINT", &dev)];
    user.fails(&of_another, "--profile vault topic list", 2, "has no secret");

    // Printed commands stay with their cluster, although the default is another one.
    user.run("topic create later --type delay --profile dev").code(0);
    for (variables, flags) in [
        (&[][..], "--profile dev"),
        (&[("LEDGERMQ_PROFILE", "dev")], ""),
        (&[("LEDGERMQ_ENDPOINT", dev.as_str())], ""),
    ] {
        let sent = user.with(variables, &format!("{flags} send later --body x --delay 1h")).code(0).out;
        user.run(sent.rsplit_once("ledgermq ").expect("a command").1).code(0);
    }
    let missing = user.run("--profile dev -o json topic describe orders").code(1);
    let next = serde_json::from_str::<Value>(&missing.err).expect("JSON")["next"].clone();
    assert_eq!(next, "create it with `ledgermq --profile dev topic create orders`");

    // Commands that act on one node, or need no cluster, do not guess.
    user.fails(&[], "cluster drain", 2, "name one with --profile prod --endpoint HOST:PORT");
    assert_eq!(user.reaches(&[], &format!("--profile prod --endpoint {prod}")), "prod");
    user.fails(&[("LEDGERMQ_PROFILE", "prod")], "log salvage dev", 2, "--to <FILE>");
    user.run("bench send --messages 10 --rate 100").code(0);

    // Under load an answer may come too late. Then the shell gets no names.
    let deadline = Instant::now() + Duration::from_secs(60);
    for (words, expected) in [
        ("topic describe in", "in-prod\n"),
        ("--profile dev topic describe in", "in-dev\n"),
        ("topic list --profile p", "prod\n"),
        ("--profile v", "vault\n"),
        ("profile use d", "dev\n"),
    ] {
        while user.run(&format!("complete -- {words}")).code(0).out != expected {
            assert!(Instant::now() < deadline, "{words}");
        }
    }

    // `--tls` trusts the authorities of the machine, and no others.
    let (trusting, doubting) =
        ([("SSL_CERT_FILE", AUTHORITY)], [("SSL_CERT_FILE", "dev/tls/self-signed.cert.pem")]);
    let flags = format!("--tls --endpoint {prod} {ADMIN}");
    assert_eq!(user.reaches(&trusting, &flags), "prod");
    assert_eq!(
        user.reaches(&[trusting[0], ("LEDGERMQ_TLS", "1")], &format!("--endpoint {prod} {ADMIN}")),
        "prod"
    );
    user.fails(&doubting, &format!("{flags} topic list"), 4, "no trusted authority has signed");
    user.fails(&trusting, &format!("{flags} topic list --tls-server-name mq.test"), 4, "not valid for name");
    user.fails(
        &[("SSL_CERT_FILE", "missing.pem")],
        &format!("{flags} topic list"),
        2,
        "no trusted authorities",
    );
    user.with(&trusting, &format!("profile create public {flags}")).code(0);
    assert_eq!(user.reaches(&trusting, "--profile public"), "prod");
    user.fails(&[], &format!("--endpoint {down},{prod} topic list"), 4, &format!("{prod} accepts only TLS"));
}

#[test]
fn profiles_are_created_shown_and_deleted() {
    let (user, first, second) = (User::new(), unused_address(), unused_address());
    assert_eq!(user.run("profile list -o json").code(0).json()["profiles"], json!([]));
    assert_eq!(user.run("profile show -o json").code(0).json()["endpoint"], "127.0.0.1:8081");
    user.fails(&[], &format!("--profile a --endpoint {first} topic list"), 2, "has no profile a");
    assert!(!user.path(".config").exists(), "only a change creates the file");

    std::fs::write(user.path("prod.secret"), "sixteen-letters.\n").unwrap();
    let exported = [("LEDGERMQ_TLS_CA", "of-another-cluster.pem")];
    user.with(&exported, &format!("profile create a --endpoint {first},{second} {ADMIN} --use")).code(0);
    let saved = std::fs::read_to_string(user.path(FILE)).unwrap();
    assert!(!saved.contains("sixteen") && !saved.contains("another"), "{saved}");
    assert_eq!(user.path(FILE).metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let shown = user.run("-o json profile show").code(0).json();
    assert_eq!(
        (&shown["name"], &shown["default"], &shown["tls"]),
        (&json!("a"), &json!(true), &json!(false))
    );
    assert_eq!(shown["secret_key_file"], json!(user.path("prod.secret").canonicalize().unwrap()));
    user.fails(
        &[],
        "topic list",
        4,
        &format!("cannot reach {first}: nothing listens; nor {second}: nothing listens"),
    );

    for (line, code, words) in [
        ("create a --endpoint b:1", 1, "--replace"),
        ("create ../b --endpoint b:1", 2, "a name has"),
        ("create b --endpoint b:1 --secret-key-file prod.secret", 2, "--secret-key-file needs --access-key"),
        ("create b --endpoint b:1 --tls-ca missing.pem", 2, "missing.pem"),
        ("create b --endpoint b:1 --tls-ca prod.secret", 2, "no certificate"),
        ("use b", 2, "choose one of a"),
        ("delete b", 2, "choose one of a"),
        ("list --profile a", 2, "--profile"),
    ] {
        user.fails(&[], &format!("profile {line}"), code, words);
    }
    assert_eq!(std::fs::read_to_string(user.path(FILE)).unwrap(), saved);
    user.fails(
        &[("LEDGERMQ_PROFILES_FILE", "typo")],
        "topic list --profile a",
        2,
        "typo, which does not exist",
    );
    user.fails(&[("LEDGERMQ_PROFILES_FILE", ".config")], "profile use --none", 2, "not a regular file");

    user.run(&format!("profile create a --endpoint {second} --replace")).code(0);
    user.fails(&[], "topic list", 4, "`ledgermq profile show a`");
    user.fails(&[("LEDGERMQ_ENDPOINT", &first)], "profile use a", 0, "until you unset LEDGERMQ_ENDPOINT");
    assert_eq!(
        user.run("profile delete a -o json").code(0).json(),
        json!({ "deleted": "a", "was_default": true })
    );
    assert_eq!(user.run("profile show -o json").code(0).json()["name"], Value::Null);

    // A damaged file is kept, and stops only the commands that need it.
    std::fs::write(user.path(FILE), "default = ").unwrap();
    for line in ["profile show", "profile create b --endpoint b:1"] {
        user.fails(&[], line, 2, "profiles.toml: line 1");
    }
    user.fails(&[], &format!("topic list --endpoint {first}"), 4, "nothing listens");
    assert_eq!(std::fs::read_to_string(user.path(FILE)).unwrap(), "default = ");
}

#[test]
fn concurrent_changes_of_a_linked_file_are_all_kept() {
    let user = User::new();
    std::fs::create_dir_all(user.path("xdg/ledgermq")).unwrap();
    std::fs::write(user.path("dotfile"), "").unwrap();
    std::os::unix::fs::symlink(user.path("dotfile"), user.path("xdg/ledgermq/profiles.toml")).unwrap();
    let start = |number| {
        let mut create = user.command(&format!("profile create p{number} --endpoint b:1"));
        create.env("XDG_CONFIG_HOME", user.path("xdg")).stdout(Stdio::null()).spawn().expect("it runs")
    };
    for mut child in (0..8).map(start).collect::<Vec<_>>() {
        assert!(child.wait().unwrap().success());
    }
    let listed = user.with(&[("LEDGERMQ_PROFILES_FILE", "dotfile")], "profile list -o json").code(0).json();
    assert_eq!(listed["profiles"].as_array().map(Vec::len), Some(8), "{listed}");
}

/// Relays the connections of `address` to `to`, until the sender is dropped. Then they are cut, and the thread ends.
fn relay(address: &str, to: String) -> (mpsc::Sender<()>, std::thread::JoinHandle<()>) {
    let (listener, (running, cut)) = (TcpListener::bind(address).expect("a free port"), mpsc::channel());
    listener.set_nonblocking(true).unwrap();
    let relaying = std::thread::spawn(move || {
        let mut clients = Vec::new();
        while cut.recv_timeout(Duration::from_millis(2)) == Err(mpsc::RecvTimeoutError::Timeout) {
            let Ok((client, _)) = listener.accept() else { continue };
            let server = TcpStream::connect(&to).expect("the node listens");
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            }
            clients.push(client);
        }
        for client in clients {
            let _ = client.shutdown(Shutdown::Both);
        }
    });
    (running, relaying)
}

#[test]
fn a_command_uses_the_address_that_answers() {
    let user = User::new();
    let (_dev, dev) = user.dev();
    // The system accepts connections for these, and nothing ever answers.
    let holes: Vec<TcpListener> = (0..10).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let silent: String = holes.iter().map(|hole| format!("{},", hole.local_addr().unwrap())).collect();
    let began = Instant::now();
    user.with(&[("LEDGERMQ_ENDPOINT", &format!("{silent}{dev}"))], "topic create t --queues 1").code(0);
    assert!(began.elapsed() < Duration::from_secs(25), "it waited 3 s for each silent address");

    // `--from-replica` reads over its first connection, and asks for no other brokers.
    let send = |body: &str| user.run(&format!("--endpoint {dev} send t --body {body}")).code(0);
    send("before");
    let (first, second) = (unused_address(), unused_address());
    let (running, relaying) = relay(&first, dev.clone());
    let both = format!("{first},{second}");
    let reader = Printing::start(&[
        "--endpoint",
        &both,
        "receive",
        "t",
        "--pull",
        "--from",
        "first",
        "--follow",
        "--from-replica",
    ]);
    while !reader.line().contains("before") {}
    drop(running);
    relaying.join().unwrap();
    let _running = relay(&second, dev.clone());
    send("after");
    while !reader.line().contains("after") {}
}
