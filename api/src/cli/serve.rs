//! `ledgermq serve`

use std::path::PathBuf;

use clap::Args;
use config::Options;
use operate::free_ports::FreePorts;
use operate::node_settings::NodeSettings;
use terminal::exit::Failure;
use terminal::output::line;

use super::node::NodeArgs;

const HELP: &str = "Examples:
  ledgermq serve --config /etc/ledgermq/node.toml
  ledgermq serve --print-config > node.toml
  LEDGERMQ_LOG__SEGMENT_BYTES=256MiB ledgermq serve --config node.toml

Every key has a default. An environment variable LEDGERMQ_SECTION__KEY overrides a key of the file. On SIGTERM the node
finishes requests in flight, transfers its leaderships, and exits with 0. Port 0 in an address means a free port. With -o json
the node prints its addresses in one line, when it is ready.

On a network address, the client and HTTP ports need access control and TLS, and the peer port needs certificates.
Without them, the node starts only with --insecure.";

/// Arguments of `serve`.
#[derive(Debug, Args)]
#[command(after_help = HELP, after_long_help = long_help())]
pub struct ServeArgs {
    /// The configuration file (TOML)
    #[arg(long, short = 'c', value_name = "FILE", required_unless_present = "print_config")]
    config: Option<PathBuf>,
    /// Print the effective configuration and exit
    #[arg(long, conflicts_with = "output")]
    print_config: bool,
    #[command(flatten)]
    node: NodeArgs,
}

fn long_help() -> String {
    format!("{HELP}\n\nThe keys; --print-config shows their values:\n{}", config::keys::list())
}

impl ServeArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let mut options = NodeSettings::read(self.config.as_deref())?.over(&Options::default(), &[])?;
        if self.print_config {
            line(options.to_toml().trim_end());
            return Ok(());
        }
        let _reserved = FreePorts::assign(&mut options)?;
        self.node.check(&options)?;
        self.node.run(options, None).await
    }
}
