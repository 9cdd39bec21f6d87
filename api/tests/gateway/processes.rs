//! Real nodes and gateways. The nodes do not stand in for each other.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use crate::cli_process::ports::free_base_port;
use crate::cli_process::{Ended, command, ledgermq};

pub const PATIENCE: Duration = Duration::from_secs(90);
pub const ADMIN: (&str, &str) = ("admin", "the-secret-of-the-first-administrator");
/// The distances of the ports for RocketMQ 4 from the one for gRPC.
pub const NAME_SERVER: u16 = 3;
pub const BROKER: u16 = 6;

/// Waits until something holds. `shown` describes the state if it never does.
pub fn until(mut holds: impl FnMut() -> bool, shown: impl Fn() -> String) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "not in time: {}", shown());
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// A process with its log in a file. It is killed on drop.
pub struct Process {
    child: Child,
    log: PathBuf,
    /// Its port for gRPC clients.
    pub port: u16,
}

impl Process {
    pub fn start(args: &[&str], log: PathBuf, port: u16) -> Process {
        let file = File::create(&log).expect("a log");
        let child = command(args).stdout(file.try_clone().expect("a log")).stderr(file).spawn();
        Process { child: child.expect("the binary runs"), log, port }
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("a log")
    }

    /// Waits until its log has a text this many times.
    pub fn logs(&self, text: &str, times: usize) {
        until(|| self.log().matches(text).count() >= times, || format!("{text:?} in\n{}", self.log()));
    }

    pub fn signal(&self, name: &str) {
        let sent = Command::new("kill").args([&format!("-{name}"), &self.child.id().to_string()]).status();
        assert!(sent.expect("kill runs").success());
    }

    /// Sends a signal, and returns the exit code.
    pub fn end(&mut self, signal: &str) -> Option<i32> {
        self.signal(signal);
        self.child.wait().expect("it was started here").code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("{}:\n{}", self.log.display(), self.log());
        }
    }
}

/// Three nodes with the topic `orders`.
pub struct Cluster {
    pub nodes: Vec<Process>,
    base: u16,
    is_protected: bool,
    scratch: tempfile::TempDir,
}

impl Cluster {
    /// `is_protected`: with access control, and only TLS. The certificate is for `localhost`, not for an IP address.
    pub fn start(is_protected: bool) -> Cluster {
        let scratch = tempfile::tempdir().expect("a directory");
        let mut cluster = Cluster { nodes: Vec::new(), base: free_base_port(3), is_protected, scratch };
        if is_protected {
            let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
            fs::write(cluster.file("node.pem"), made.cert.pem()).expect("written");
            fs::write(cluster.file("node.key"), made.signing_key.serialize_pem()).expect("written");
            fs::write(cluster.file("admin"), ADMIN.1).expect("written");
            ledgermq(&["acl", "new-key", "--out", &cluster.file("secrets-key")]).code(0);
        }
        cluster.nodes = (0..3).map(|node| cluster.launch(node)).collect();
        (0..3).for_each(|node| cluster.until_ready(node));
        // The first user is created after the start.
        let list = || cluster.admin(0, &["topic", "list"]);
        until(|| list().code == 0, || list().err);
        cluster.admin(0, &["topic", "create", "orders", "--queues", "1"]).code(0);
        cluster
    }

    /// The path of a file in its directory.
    pub fn file(&self, name: &str) -> String {
        self.scratch.path().join(name).to_str().expect("UTF-8").to_owned()
    }

    /// Starts a node, with the data that it had.
    pub fn launch(&self, node: usize) -> Process {
        let at = |node: usize, above: u16| format!("127.0.0.1:{}", self.base + 10 * node as u16 + above);
        let port = self.base + 10 * node as u16;
        let protection = match self.is_protected {
            false => String::new(),
            true => format!(
                "tls_only = true\ntls_cert = {:?}\ntls_key = {:?}\n\
                 [access]\nenabled = true\nsecrets_key = {:?}\nadmin_secret = {:?}\n",
                self.file("node.pem"),
                self.file("node.key"),
                self.file("secrets-key"),
                self.file("admin")
            ),
        };
        let text = format!(
            "[cluster]\nseeds = {:?}\n[node]\nname = \"node{node}\"\ndata = {:?}\n[log]\nsegment_bytes = \"64MiB\"\n\
             [http]\nbind = {:?}\n[peer]\nbind = {:?}\n[remoting]\nenabled = true\nname_server_bind = {:?}\n\
             broker_bind = {:?}\n[grpc]\nbind = {:?}\nadvertise = \"localhost:{port}\"\n{protection}",
            [at(0, 2), at(1, 2), at(2, 2)],
            self.file(&format!("data{node}")),
            at(node, 1),
            at(node, 2),
            at(node, NAME_SERVER),
            at(node, BROKER),
            at(node, 0),
        );
        let config = self.file(&format!("node{node}.toml"));
        fs::write(&config, text).expect("written");
        Process::start(&["serve", "--config", &config], self.file(&format!("node{node}.log")).into(), port)
    }

    /// Runs a command at a node, as the administrator.
    pub fn admin(&self, node: usize, args: &[&str]) -> Ended {
        let (endpoint, trusted, secret) = (self.endpoint(node), self.file("node.pem"), self.file("admin"));
        let user = ["--tls-ca", &trusted, "--access-key", ADMIN.0, "--secret-key-file", &secret];
        let user = if self.is_protected { &user[..] } else { &[] };
        ledgermq(&[args, &["--endpoint", &endpoint], user].concat())
    }

    /// Waits until the cluster can lose another node than this one.
    pub fn until_ready(&self, node: usize) {
        let ask = || {
            let mut stream = TcpStream::connect(("127.0.0.1", self.nodes[node].port + 1))?;
            stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
            io::read_to_string(stream)
        };
        until(|| ask().is_ok_and(|answer| answer.starts_with("HTTP/1.1 200")), || format!("{:?}", ask()));
    }

    pub fn endpoint(&self, node: usize) -> String {
        format!("localhost:{}", self.nodes[node].port)
    }

    /// Starts a gateway that is given only the first node.
    pub fn gateway(&self, more: &[&str]) -> Process {
        let (port, first) = (free_base_port(1), self.endpoint(0));
        let bind = format!("127.0.0.1:{port}");
        let args = [&["gateway", "--nodes", &first, "--bind", &bind, "--silence", "200ms"], more].concat();
        Process::start(&args, self.file(&format!("gateway{port}.log")).into(), port)
    }

    /// Waits until a gateway has heard from a node since it last missed it.
    pub fn until_seen(&self, node: usize, gateway: &Process) {
        let address = format!("address=127.0.0.1:{}", self.nodes[node].port);
        let last = || gateway.log().lines().rfind(|line| line.contains(&address)).map(str::to_owned);
        until(|| last().is_some_and(|line| line.contains("node answers")), || gateway.log());
    }
}
