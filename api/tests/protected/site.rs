//! Protected nodes, set up as docs/cluster.md says, and their administrator.

use std::fs;
use std::io::{self, BufReader, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;
use testkit::{BROKER, Ended, HTTP, Machines, NAME_SERVER, PATIENCE, Process, command, ended, until_ok};

/// The secret of the user `admin`.
pub const SECRET: &str = "the-secret-of-the-administrator";
/// The number of the node that is a cluster of its own, named `source`. Nodes 1 to 3 are the seeds of the others. The ports
/// after its own are for a gateway.
pub const SOURCE: usize = 6;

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
    machines: Machines,
}

impl Site {
    /// Creates the keys, and starts these nodes.
    pub fn with(nodes: &[usize]) -> Site {
        let mut site = Site { machines: Machines::with_seeds(&[1, 2, 3]) };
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

    /// The directory of the site.
    pub fn directory(&self) -> PathBuf {
        self.machines.path("")
    }

    /// Writes a file of the site.
    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.machines.path(name), text).expect("written");
    }

    /// Reads a file of the site.
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.machines.path(name)).expect("a file")
    }

    /// One of a node's ports: 0 is that for clients.
    pub fn address(&self, node: usize, port: u16) -> String {
        self.machines.address(node, port)
    }

    fn settings(&self, node: usize) -> String {
        let cluster = if node == SOURCE { "cluster.name = 'source'\ncluster.seeds = []\n" } else { "" };
        format!(
            "{cluster}node.name = 'node{node}'\nnode.zone = 'zone{}'\ntier.place = 'file://{}'\n\
             grpc.tls_only = true\ngrpc.tls_cert = 'node.pem'\ngrpc.tls_key = 'node.key'\nhttp.tls_only = true\n\
             peer.tls_authority = 'ca.pem'\npeer.tls_names = ['127.0.0.1']\npeer.tls_cert = 'node.pem'\npeer.tls_key = 'node.key'\n\
             remoting.enabled = true\nremoting.name_server_bind = {:?}\nremoting.broker_bind = {:?}\n\
             access.enabled = true\naccess.secrets_key = 'secrets-key'\naccess.admin_secret = 'secret'\n\
             access.client_authority = 'users.pem'",
            node.min(3),
            self.machines.file("tier"),
            self.address(node, NAME_SERVER),
            self.address(node, BROKER),
        )
    }

    /// Starts a node with more environment variables, and does not wait for it.
    pub fn launch(&mut self, node: usize, environment: &[(&str, &str)]) {
        self.machines.start_with(node, &self.settings(node), environment);
    }

    /// Starts nodes with more environment variables, and waits until each one is ready and knows the administrator.
    pub fn start(&mut self, nodes: &[usize], environment: &[(&str, &str)]) {
        fs::create_dir_all(self.machines.path("tier")).expect("a directory");
        for &node in nodes {
            self.launch(node, environment);
        }
        for &node in nodes {
            until_ok(|| {
                let mut status = [0; 12];
                let asked = self.https(node, "GET /readyz HTTP/1.0\r\n\r\n");
                let read = asked.and_then(|mut answer| io::Read::read_exact(&mut answer, &mut status));
                let is_ready = read.is_ok() && status.ends_with(b" 200");
                let knows = is_ready && ended(self.as_admin(node, "user list")).code == 0;
                if knows { Ok(()) } else { Err(self.machines.log(node)) }
            });
        }
    }

    /// Starts a command in the background, with its output in a file.
    pub fn spawn(&self, command: Command, log: &str) -> Process {
        Process::logged(command, self.machines.path(log))
    }

    /// Kills a node.
    pub fn kill(&mut self, node: usize) {
        self.machines.kill(node);
    }

    /// Stops a node as systemd does.
    pub fn stop(&mut self, node: usize) {
        self.machines.signal(node, "TERM");
        assert_eq!(self.machines.exit_code(node), Some(0));
    }

    /// A command with only the arguments in this line.
    pub fn bare(&self, line: &str) -> Command {
        let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
        command.current_dir(self.machines.path(""));
        command
    }

    /// A command at a node, with TLS but without a user.
    pub fn as_nobody(&self, node: usize, line: &str) -> Command {
        let mut command = self.bare(line);
        command.env("LEDGERMQ_ENDPOINT", self.address(node, 0)).args(["--tls-ca", "ca.pem"]);
        command
    }

    /// A command of the administrator at a node.
    pub fn as_admin(&self, node: usize, line: &str) -> Command {
        let mut command = self.as_nobody(node, line);
        command.args(["--access-key", "admin", "--secret-key-file", "secret"]);
        command
    }

    /// Runs a command of the administrator, which must succeed.
    #[track_caller]
    pub fn run(&self, node: usize, line: &str) -> Ended {
        ended(self.as_admin(node, line)).code(0)
    }

    /// Sends a request to a node's HTTP port. Returns the connection with the answer.
    pub fn https(&self, node: usize, request: &str) -> io::Result<impl io::BufRead + use<>> {
        self.https_at(&self.address(node, HTTP), request)
    }

    /// As [`Site::https`], at any address with the certificate of the nodes.
    pub fn https_at(&self, address: &str, request: &str) -> io::Result<impl io::BufRead + use<>> {
        let mut roots = RootCertStore::empty();
        let authority = CertificateDer::from_pem_file(self.machines.path("ca.pem"));
        roots.add(authority.expect("a certificate")).expect("a root");
        let config = ClientConfig::builder_with_provider(Arc::new(credentials::crypto::provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let name = ServerName::try_from("127.0.0.1").expect("a name");
        let session = ClientConnection::new(Arc::new(config), name).expect("a session");
        let socket = TcpStream::connect(address)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        let mut stream = StreamOwned::new(session, socket);
        stream.write_all(request.as_bytes())?;
        Ok(BufReader::new(stream))
    }
}
