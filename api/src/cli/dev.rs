//! `ledgermq dev`

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use config::remoting::RemotingSection;
use config::{Options, SMALL_SEGMENT_BYTES};
use credentials::secrets_key::SecretsKey;
use operate::free_ports::FreePorts;
use operate::limits::TEMPORARY_SEGMENT_BYTES;
use operate::node_settings::NodeSettings;
use terminal::exit::Failure;
use terminal::shell::export_path;
use wire::values::ByteCount;

use super::node::NodeArgs;
use super::temporary;

/// The usual port for gRPC clients.
pub const GRPC_PORT: u16 = 8081;

/// Arguments of `dev`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq dev
  ledgermq dev --bind 0.0.0.0 --advertise 192.168.1.7 --insecure
  LEDGERMQ_MESSAGING__AUTO_CREATE_TOPICS=false ledgermq dev
  ledgermq dev --temporary --until-stdin-closes -o json

The node serves clients on PORT, HTTP on PORT+1, and uses PORT+2 on loopback for peers. Clients of RocketMQ 4 find it at 9876
(its broker uses 10911), or with another PORT than 8081 at PORT+3 (PORT+6). With PORT 0 all of them are free ports. Topics and
consumer groups are created when they are first used. Ctrl-C stops the node; its data is kept for the next start. On a nearly
full disk it refuses messages, unless LEDGERMQ_DISK__BOUNDS=false is set.

The file of --config and the variables LEDGERMQ_SECTION__KEY apply as for `ledgermq serve`, and flags override both. With -o json
the node prints its addresses in one line, when it is ready. docs/testing.md has fixtures for tests.")]
pub struct DevArgs {
    /// The address to listen on; port 0: free ports [default: 127.0.0.1:8081, or port 0 with --temporary]
    #[arg(long, value_name = "ADDR[:PORT]", value_parser = bind_or_any)]
    bind: Option<SocketAddr>,
    /// The data directory [default: ledgermq-data]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// For tests: use free ports, and a small data directory in TMPDIR that is removed at the end
    #[arg(long, conflicts_with = "data")]
    temporary: bool,
    /// The address that clients connect to, if it is not that of --bind
    #[arg(long, value_name = "HOST[:PORT]")]
    advertise: Option<String>,
    /// A configuration file (TOML), as for `ledgermq serve`
    #[arg(long, short = 'c', value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    node: NodeArgs,
}

/// Parses `--bind`, which may have port 0.
fn bind_or_any(text: &str) -> Result<SocketAddr, String> {
    text.parse().ok().filter(|address: &SocketAddr| address.port() == 0).map_or_else(|| bind(text), Ok)
}

/// Parses an address with a fixed port.
pub fn bind(text: &str) -> Result<SocketAddr, String> {
    let address = SocketAddr::from_str(text)
        .or_else(|_| IpAddr::from_str(text).map(|ip| SocketAddr::new(ip, GRPC_PORT)))
        .map_err(|_| format!("`{text}` is not an IP address with or without a port, such as 0.0.0.0:8081"))?;
    match address.port() {
        1..=65_533 => Ok(address),
        port => Err(format!(
            "port {port} cannot be used: choose one from 1 to 65533, because the next two ports are needed too"
        )),
    }
}

impl DevArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let settings = NodeSettings::read(self.config.as_deref())?;
        let (mut options, _reserved) = self.options(&settings)?;
        if self.temporary {
            self.make_temporary(&mut options, &settings)?;
        }
        self.node.check(&options)?;
        check_ports(&options)?;
        let welcome = welcome(&options, self.temporary);
        self.node.run(options, Some(welcome)).await
    }

    /// The configuration, and the reservation of its free ports.
    fn options(&self, settings: &NodeSettings) -> Result<(Options, FreePorts), Failure> {
        let configured = settings.get("grpc.bind").and_then(|bind| bind.as_str()?.parse().ok());
        let usual = SocketAddr::from((Ipv4Addr::LOCALHOST, if self.temporary { 0 } else { GRPC_PORT }));
        let mut defaults = defaults(self.bind.or(configured).unwrap_or(usual));
        // The disk of a build machine is often nearly full, and tests write little.
        defaults.disk.bounds &= !self.temporary;
        let mut options = settings.over(&defaults, self.bind.map(|_| "grpc.bind").as_slice())?;
        let reserved = FreePorts::assign(&mut options)?;
        if let Some(data) = &self.data {
            options.node.data.clone_from(data);
        }
        if let Some(host) = &self.advertise {
            let port = options.grpc.bind.rsplit_once(':').map_or("", |(_, port)| port);
            options.grpc.advertise = if host.contains(':') { host.clone() } else { format!("{host}:{port}") };
        }
        options.validate().map_err(|wrong| Failure::Usage(wrong.join("\n")))?;
        Ok((options, reserved))
    }

    /// Gives the node a new directory. This follows the validation, which refuses such small segments for lasting data.
    fn make_temporary(&self, options: &mut Options, settings: &NodeSettings) -> Result<(), Failure> {
        options.node.data = temporary::create()?;
        if settings.get("log.segment_bytes").is_none() {
            options.log.segment_bytes = ByteCount(TEMPORARY_SEGMENT_BYTES);
        }
        let access = &mut options.access;
        if self.node.prints_json() && access.enabled && access.admin_secret.as_os_str().is_empty() {
            access.admin_secret = options.node.data.join("access").join("admin-secret");
            // A random key also works as a secret.
            SecretsKey::make(&access.admin_secret).map_err(|error| Failure::Failed(error.to_string()))?;
        }
        Ok(())
    }
}

/// The configuration of a node whose other ports follow the port for clients.
fn defaults(bind: SocketAddr) -> Options {
    let at = |ip: IpAddr, distance: u16| match bind.port() {
        0 => SocketAddr::new(ip, 0).to_string(),
        port => SocketAddr::new(ip, port.saturating_add(distance)).to_string(),
    };
    // This node never has peers, so the peer port is only on loopback.
    let alone = if bind.ip().is_loopback() { bind.ip() } else { IpAddr::from(Ipv4Addr::LOCALHOST) };
    let mut options = Options::default();
    options.cluster.name = "dev".to_owned();
    options.log.segment_bytes = SMALL_SEGMENT_BYTES;
    options.grpc.bind = bind.to_string();
    options.http.bind = at(bind.ip(), 1);
    options.peer.bind = at(alone, 2);
    options.remoting = RemotingSection::beside(bind, bind.port() == GRPC_PORT);
    if bind.port() == 0 {
        options.remoting.name_server_bind = bind.to_string();
        options.remoting.broker_bind = bind.to_string();
    }
    options
}

/// The node's own error names only the port that it opens first, which is not the one of `--bind`.
fn check_ports(options: &Options) -> Result<(), Failure> {
    let remoting = options.remoting.binds().into_iter().map(|(_, bind)| bind);
    for bind in [&options.grpc.bind, &options.http.bind, &options.peer.bind].into_iter().chain(remoting) {
        if let Err(error) = TcpListener::bind(bind)
            && error.kind() == ErrorKind::AddrInUse
        {
            return Err(Failure::Failed(format!(
                "another process uses {bind}, perhaps another broker: stop it, or choose other ports, for example with --bind \
                 127.0.0.1:9081"
            )));
        }
    }
    Ok(())
}

fn welcome(options: &Options, is_temporary: bool) -> String {
    let at = options.advertised();
    let flag = if at == "127.0.0.1:8081" { String::new() } else { format!(" --endpoint {at}") };
    let path = export_path().map_or_else(String::new, |command| format!("\n  {command}"));
    let older = match options.remoting.enabled {
        true => format!("\n           {} (name server for RocketMQ 4)", options.remoting.name_server_bind),
        false => String::new(),
    };
    let scheme = if options.http.tls_only { "https" } else { "http" };
    let data = if is_temporary { "is then removed" } else { "is kept for the next start" };
    format!(
        "LedgerMQ {} is ready.
  clients  {} (RocketMQ 5 gRPC, TLS and plaintext){older}
  console  {scheme}://{}/ (open it in a browser; it also sends messages)
  data     {}

This terminal shows the node's log. Type in another one:{path}
  ledgermq send demo --body hello{flag}
  ledgermq receive demo --group g{flag}
  ledgermq message list demo{flag}
  ledgermq stuck{flag}

`message list` shows the newest messages, `stuck` what holds up others. `ledgermq --help` lists all commands.
Ctrl-C stops it. Its data {data}.",
        env!("CARGO_PKG_VERSION"),
        options.grpc.bind,
        options.http.bind,
        options.node.data.display(),
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        dev: DevArgs,
    }

    fn options(line: &str, file: &str) -> Options {
        let settings = NodeSettings::of(None, file.to_owned(), Vec::new());
        Line::parse_from(line.split(' ')).dev.options(&settings).unwrap().0
    }

    #[test]
    fn ports_follow_the_first() {
        let file = "[grpc]\nbind = \"127.0.0.1:7000\"\n";
        assert_eq!(options("dev", file).http.bind, "127.0.0.1:7001");
        let options = options("dev --bind 0.0.0.0:9000 --advertise broker.example.com", file);
        assert_eq!(
            (options.http.bind.as_str(), options.peer.bind.as_str()),
            ("0.0.0.0:9001", "127.0.0.1:9002")
        );
        assert_eq!(options.advertised(), "broker.example.com:9000");
        assert_eq!(options.remoting_advertised(), "broker.example.com:9006");
        assert!(bind("localhost").is_err() && bind("1.2.3.4:65535").is_err() && bind("1.2.3.4:0").is_err());
        assert_eq!(bind("1.2.3.4").unwrap().port(), 8081);
    }

    #[test]
    fn free_ports_are_advertised() {
        let options = options("dev --bind 127.0.0.1:0 --advertise localhost", "");
        let (grpc, remoting) = (&options.grpc.bind, &options.remoting);
        let binds =
            [grpc, &options.http.bind, &options.peer.bind, &remoting.name_server_bind, &remoting.broker_bind];
        assert!(binds.iter().all(|bind| !bind.ends_with(":0")), "{binds:?}");
        assert_eq!(BTreeSet::from(binds).len(), binds.len(), "{binds:?}");
        assert_eq!(options.advertised(), grpc.replace("127.0.0.1", "localhost"));
        assert_eq!(options.remoting_advertised(), remoting.broker_bind.replace("127.0.0.1", "localhost"));
    }
}
