//! Protected nodes, set up as docs/cluster.md says, and their administrator.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;

use crate::cli_process::ports::free_base_port;
use crate::cli_process::{Background, Ended, command, ended};

/// The secret of the user `admin`.
pub const SECRET: &str = "the-secret-of-the-administrator";
/// The number of the node that is a cluster of its own, named `source`. Nodes 1 to 3 are the seeds of the others.
pub const SOURCE: u16 = 6;
/// The distances of a node's other ports from its port for clients.
pub const HTTP: u16 = 1;
pub const PEER: u16 = 2;
pub const NAME_SERVER: u16 = 3;
pub const BROKER: u16 = 6;

/// The distance between the ports of two nodes.
const PORTS_A_NODE: u16 = 10;
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Repeats `look` until it succeeds.
#[track_caller]
pub fn until<T, E: std::fmt::Debug>(mut look: impl FnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match look() {
            Ok(found) => return found,
            Err(last) => assert!(Instant::now() < deadline, "not within {PATIENCE:?}: {last:#?}"),
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// The text of a JSON string.
#[track_caller]
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string"))
}

/// The cases of a walk that failed. The walk continues after them, so that one run shows all.
#[derive(Default)]
pub struct Faults(usize);

impl Faults {
    /// Prints and counts a fault unless its case holds.
    pub fn unless(&mut self, holds: bool, fault: impl FnOnce() -> String) {
        if !holds {
            eprintln!("FAULT: {}", fault());
            self.0 += 1;
        }
    }

    /// Fails the test if there was a fault.
    #[track_caller]
    pub fn are_none(&self) {
        assert_eq!(self.0, 0, "cases failed: see the lines with FAULT");
    }
}

/// A directory with keys and data, and the nodes that run in it. All commands run in that directory.
pub struct Site {
    // Before the directory: the nodes must end before their files go.
    nodes: BTreeMap<u16, Background>,
    dir: tempfile::TempDir,
    base_port: u16,
}

impl Site {
    /// Creates the keys, and starts these nodes.
    pub fn with(nodes: &[u16]) -> Site {
        let dir = tempfile::tempdir().expect("a directory");
        // The ports after those of the source are for a gateway.
        let mut site = Site { nodes: BTreeMap::new(), dir, base_port: free_base_port(SOURCE + 1) };
        site.certify("ca", &[("node", "127.0.0.1")]);
        site.certify("users", &[("admin", "admin")]);
        site.write("secret", SECRET);
        ended(site.bare("acl new-key --out secrets-key")).code(0);
        site.start(nodes, &[]);
        site
    }

    /// Writes `AUTHORITY.pem`, and `FILE.pem` and `FILE.key` for each file and the name in its certificate.
    pub fn certify(&self, authority: &str, holders: &[(&str, &str)]) {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, authority);
        let issuer =
            CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("signed");
        self.write(&format!("{authority}.pem"), &issuer.pem());
        for (file, name) in holders {
            let key = KeyPair::generate().expect("a key");
            let params = CertificateParams::new([(*name).to_owned()]).expect("a name");
            self.write(&format!("{file}.pem"), &params.signed_by(&key, &issuer).expect("signed").pem());
            self.write(&format!("{file}.key"), &key.serialize_pem());
        }
    }

    /// Writes a file of the site.
    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).expect("written");
    }

    /// Reads a file of the site.
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).expect("a file")
    }

    /// One of a node's ports: 0 is that for clients.
    pub fn address(&self, node: u16, port: u16) -> String {
        format!("127.0.0.1:{}", self.base_port + (node - 1) * PORTS_A_NODE + port)
    }

    fn settings(&self, node: u16) -> String {
        let at = |port| self.address(node, port);
        let cluster = match node {
            SOURCE => "name = \"source\"".to_owned(),
            _ => format!("seeds = {:?}", [1, 2, 3].map(|seed| self.address(seed, PEER))),
        };
        let certificate = "tls_cert = \"node.pem\"\ntls_key = \"node.key\"";
        format!(
            "[cluster]\n{cluster}\n[node]\nname = \"node{node}\"\ndata = \"node{node}\"\nzone = \"zone{}\"\n\
             [log]\nsegment_bytes = \"64MiB\"\n[tier]\nplace = \"file://{}/tier\"\n\
             [grpc]\nbind = {:?}\ntls_only = true\n{certificate}\n[http]\nbind = {:?}\ntls_only = true\n\
             [peer]\nbind = {:?}\ntls_authority = \"ca.pem\"\ntls_names = [\"127.0.0.1\"]\n{certificate}\n\
             [remoting]\nenabled = true\nname_server_bind = {:?}\nbroker_bind = {:?}\n\
             [access]\nenabled = true\nsecrets_key = \"secrets-key\"\nadmin_secret = \"secret\"\n\
             client_authority = \"users.pem\"\n",
            node.min(3),
            self.dir.path().display(),
            at(0),
            at(HTTP),
            at(PEER),
            at(NAME_SERVER),
            at(BROKER),
        )
    }

    /// Starts nodes with more environment variables, and waits until each one is ready and knows the administrator.
    pub fn start(&mut self, nodes: &[u16], environment: &[(&str, &str)]) {
        fs::create_dir_all(self.dir.path().join("tier")).expect("a directory");
        for &node in nodes {
            self.write(&format!("node{node}.toml"), &self.settings(node));
            let mut serve = self.bare(&format!("serve --config node{node}.toml"));
            serve.envs(environment.iter().copied());
            self.nodes.insert(node, self.spawn(serve, &format!("node{node}.log")));
        }
        for &node in nodes {
            until(|| {
                let mut status = [0; 12];
                let asked = self.https(node, "GET /readyz HTTP/1.0\r\n\r\n");
                let read = asked.and_then(|mut answer| io::Read::read_exact(&mut answer, &mut status));
                let is_ready = read.is_ok() && status.ends_with(b" 200");
                let knows = is_ready && ended(self.as_admin(node, "user list")).code == 0;
                if knows { Ok(()) } else { Err(self.read(&format!("node{node}.log"))) }
            });
        }
    }

    /// Starts a command in the background, with its output in a file.
    pub fn spawn(&self, mut command: Command, log: &str) -> Background {
        let log = File::create(self.dir.path().join(log)).expect("a file");
        command.stdout(log.try_clone().expect("a copy")).stderr(log);
        Background { child: command.spawn().expect("the binary runs"), greeting: String::new() }
    }

    /// Kills a node.
    pub fn kill(&mut self, node: u16) {
        self.nodes.remove(&node).expect("it runs").kill();
    }

    /// Stops a node as systemd does.
    pub fn stop(&mut self, node: u16) {
        assert_eq!(self.nodes.remove(&node).expect("it runs").signal("TERM"), Some(0));
    }

    /// A command with only the arguments in this line.
    pub fn bare(&self, line: &str) -> Command {
        let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
        command.current_dir(self.dir.path());
        command
    }

    /// A command at a node, with TLS but without a user.
    pub fn as_nobody(&self, node: u16, line: &str) -> Command {
        let mut command = self.bare(line);
        command.env("LEDGERMQ_ENDPOINT", self.address(node, 0)).args(["--tls-ca", "ca.pem"]);
        command
    }

    /// A command of the administrator at a node.
    pub fn as_admin(&self, node: u16, line: &str) -> Command {
        let mut command = self.as_nobody(node, line);
        command.args(["--access-key", "admin", "--secret-key-file", "secret"]);
        command
    }

    /// Runs a command of the administrator, which must succeed.
    #[track_caller]
    pub fn run(&self, node: u16, line: &str) -> Ended {
        ended(self.as_admin(node, line)).code(0)
    }

    /// Sends a request to a node's HTTP port. Returns the connection with the answer.
    pub fn https(&self, node: u16, request: &str) -> io::Result<impl io::BufRead + use<>> {
        let mut roots = RootCertStore::empty();
        let authority = CertificateDer::from_pem_file(self.dir.path().join("ca.pem"));
        roots.add(authority.expect("a certificate")).expect("a root");
        let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let name = ServerName::try_from("127.0.0.1").expect("a name");
        let session = ClientConnection::new(Arc::new(config), name).expect("a session");
        let socket = TcpStream::connect(self.address(node, HTTP))?;
        socket.set_read_timeout(Some(PATIENCE))?;
        let mut stream = StreamOwned::new(session, socket);
        stream.write_all(request.as_bytes())?;
        Ok(BufReader::new(stream))
    }
}
