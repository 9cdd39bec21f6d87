//! `ledgermq dev`

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use config::remoting::RemotingSection;
use config::{Options, SMALL_SEGMENT_BYTES, environment};
use terminal::exit::Failure;
use terminal::output::try_line;
use terminal::shell::export_path;

use super::insecure::InsecureArgs;
use crate::boot;

/// The usual port for gRPC clients.
pub const GRPC_PORT: u16 = 8081;

/// Arguments of `dev`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq dev
  ledgermq dev --bind 0.0.0.0 --advertise 192.168.1.7 --insecure

The node serves clients on PORT, HTTP on PORT+1, and uses PORT+2 on loopback for peers. Clients of RocketMQ 4 find it at 9876
(its broker uses 10911), or with another PORT than 8081 at PORT+3 (PORT+6). Topics and consumer groups are created when they are
first used. Ctrl-C stops the node; its data is kept for the next start. On a nearly full disk it refuses messages, unless
LEDGERMQ_DISK__BOUNDS=false is set.")]
pub struct DevArgs {
    /// The address to listen on
    #[arg(long, default_value = "127.0.0.1:8081", value_name = "ADDR[:PORT]", value_parser = bind)]
    bind: SocketAddr,
    /// The data directory
    #[arg(long, default_value = "ledgermq-data", value_name = "DIR")]
    data: PathBuf,
    /// The address that clients connect to, if it is not the one above
    #[arg(long, value_name = "HOST[:PORT]")]
    advertise: Option<String>,
    #[command(flatten)]
    insecure: InsecureArgs,
}

/// Parses `--bind`.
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
        let insecure = self.insecure.clone();
        let mut options = self.options();
        // The disk is that of a developer, and may be fuller than a broker's should be.
        let of_disk = environment().filter(|(name, _)| name.starts_with("LEDGERMQ_DISK__"));
        let set =
            Options::parse("", "the defaults", of_disk).map_err(|error| Failure::Usage(error.to_string()))?;
        options.disk = set.disk;
        options.validate().map_err(|wrong| Failure::Usage(wrong.join("\n")))?;
        insecure.check(&options)?;
        check_ports(&options)?;
        boot::run(options, welcome).await
    }

    fn options(self) -> Options {
        let mut options = Options::default();
        let at = |offset: u16| SocketAddr::new(self.bind.ip(), self.bind.port() + offset).to_string();
        // This node never has peers, so the peer port is only on loopback.
        let alone =
            if self.bind.ip().is_loopback() { self.bind.ip() } else { IpAddr::from(Ipv4Addr::LOCALHOST) };
        options.cluster.name = "dev".to_owned();
        options.node.data = self.data;
        options.log.segment_bytes = SMALL_SEGMENT_BYTES;
        options.grpc.bind = at(0);
        options.http.bind = at(1);
        options.remoting = RemotingSection::beside(self.bind, self.bind.port() == GRPC_PORT);
        options.peer.bind = SocketAddr::new(alone, self.bind.port() + 2).to_string();
        options.grpc.advertise = match self.advertise {
            Some(host) if host.contains(':') => host,
            Some(host) => format!("{host}:{}", self.bind.port()),
            None => String::new(),
        };
        options
    }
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

fn welcome(options: &Options) {
    let at = options.advertised();
    let flag = if at == "127.0.0.1:8081" { String::new() } else { format!(" --endpoint {at}") };
    let path = export_path().map_or_else(String::new, |command| format!("\n  {command}"));
    let older = match options.remoting.enabled {
        true => format!("\n           {} (name server for RocketMQ 4)", options.remoting.name_server_bind),
        false => String::new(),
    };
    let printed = try_line(&format!(
        "LedgerMQ {} is ready.
  clients  {} (RocketMQ 5 gRPC, TLS and plaintext){older}
  console  http://{}/ (open it in a browser; it also sends messages)
  data     {}

This terminal shows the node's log. Type in another one:{path}
  ledgermq send demo --body hello{flag}
  ledgermq receive demo --group g{flag}
  ledgermq message list demo{flag}
  ledgermq stuck{flag}

`message list` shows the newest messages, `stuck` what holds up others. `ledgermq --help` lists all commands.
Ctrl-C stops it. Its data is kept for the next start.",
        env!("CARGO_PKG_VERSION"),
        options.grpc.bind,
        options.http.bind,
        options.node.data.display(),
    ));
    if let Err(error) = printed {
        tracing::warn!(%error, "cannot write to standard output");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_follow_the_first() {
        let args = DevArgs {
            bind: bind("0.0.0.0:9000").unwrap(),
            data: "x".into(),
            advertise: Some("broker.example.com".into()),
            insecure: InsecureArgs::default(),
        };
        let options = args.options();
        assert_eq!(
            (options.http.bind.as_str(), options.peer.bind.as_str()),
            ("0.0.0.0:9001", "127.0.0.1:9002")
        );
        assert_eq!(options.advertised(), "broker.example.com:9000");
        assert_eq!(options.remoting_advertised(), "broker.example.com:9006");
        assert_eq!(options.validate(), Ok(()));
        assert!(bind("localhost").is_err() && bind("1.2.3.4:65535").is_err() && bind("1.2.3.4:0").is_err());
        assert_eq!(bind("1.2.3.4").unwrap().port(), 8081);
    }
}
