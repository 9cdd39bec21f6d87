//! The cluster that a command connects to. `client::settings` decides between flags, variables and profiles.

use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use client::access::{Broker, HostPort};
use client::endpoints::Endpoints;
pub use client::settings::{Choice, ChosenBy, DEFAULT_ENDPOINT};
use client::settings::{
    ENDPOINT_VARIABLE, Identity, Options, PROFILE_VARIABLE, choose, variables_of_process,
};
use client::{Builder, Client};

use crate::CONNECTION;
pub use crate::advice::CLUSTER_COMMANDS;
use crate::exit::Failure;
pub use crate::identity::CredentialArgs;
use crate::output::note;
use crate::profile::file;

/// Timeout of an admin call. It is longer than any election.
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(15);

/// `--endpoint`, `--profile`
#[derive(Clone, Debug, Args)]
pub(crate) struct ConnectionOptions {
    /// Any node of the cluster, or several separated by commas: the command uses a node that answers
    #[arg(
        long,
        env = ENDPOINT_VARIABLE,
        default_value = DEFAULT_ENDPOINT,
        value_name = "HOST:PORT",
        help_heading = CONNECTION
    )]
    pub endpoint: Option<Endpoints>,
    /// Use the addresses, the user and the certificates of this profile: see `ledgermq profile`
    #[arg(long, env = PROFILE_VARIABLE, value_name = "PROFILE", help_heading = CONNECTION)]
    pub profile: Option<String>,
    #[command(flatten)]
    pub credentials: CredentialArgs,
}

impl ConnectionOptions {
    /// Only the options that are on the command line.
    fn typed(&self, matches: &ArgMatches) -> Options {
        let is_typed = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        let all = self.credentials.identity();
        Options {
            endpoint: self.endpoint.clone().filter(|_| is_typed("endpoint")),
            profile: self.profile.clone().filter(|_| is_typed("profile")),
            credentials: Identity {
                access_key: all.access_key.filter(|_| is_typed("access_key")),
                secret_key_file: all.secret_key_file.filter(|_| is_typed("secret_key_file")),
                tls: is_typed("tls"),
                tls_ca: all.tls_ca.filter(|_| is_typed("tls_ca")),
                tls_server_name: all.tls_server_name.filter(|_| is_typed("tls_server_name")),
                tls_cert: all.tls_cert.filter(|_| is_typed("tls_cert")),
                tls_key: all.tls_key.filter(|_| is_typed("tls_key")),
                ignores_secret_variable: false,
            },
        }
    }
}

/// The options that say how to reach a cluster. Parsing them reads no file.
#[derive(Clone, Debug)]
pub struct TargetArgs {
    /// From flags and variables. The default address is left out, because a profile precedes it.
    pub(crate) given: Box<Options>,
    /// From flags alone.
    pub(crate) typed: Box<Options>,
}

impl TargetArgs {
    /// The cluster of the command in a whole command line. `None` if the command connects to none.
    pub fn of_command(mut matches: &ArgMatches) -> Option<TargetArgs> {
        while let Some((_, inner)) = matches.subcommand() {
            matches = inner;
        }
        let has_cluster = matches!(matches.try_get_one::<Endpoints>("endpoint"), Ok(Some(_)))
            || matches!(matches.try_get_one::<String>("profile"), Ok(Some(_)));
        has_cluster.then(|| TargetArgs::from_arg_matches(matches).ok())?
    }

    /// The cluster of a command without flags.
    pub(crate) fn of_environment() -> Result<TargetArgs, Failure> {
        let matches = TargetArgs::augment_args(Command::new("ledgermq")).try_get_matches_from(["ledgermq"]);
        matches.and_then(|matches| TargetArgs::from_arg_matches(&matches)).map_err(|error| {
            let text = error.to_string();
            let sentence = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
            Failure::Usage(sentence.to_owned()).advise("check the variables that start with LEDGERMQ_")
        })
    }

    /// The addresses and credentials that flags, variables and profiles result in.
    pub fn choice(&self) -> Result<Choice, Failure> {
        Ok(choose(&self.given, &self.typed, &variables_of_process(), file::of_user)?)
    }

    /// Whether a flag or a variable has an address.
    pub(crate) fn has_endpoint(&self) -> bool {
        self.given.endpoint.is_some()
    }

    /// Refuses options that contradict each other. Names the default profile if it applies: it may have been chosen long ago,
    /// in another terminal. Call this before a command asks for confirmation.
    pub fn announce(&self) -> Result<(), Failure> {
        let choice = self.choice()?;
        if let Some((name, ChosenBy::Default)) = &choice.profile {
            let with = match choice.variables.is_empty() {
                true => String::new(),
                false => format!(", with {}", choice.variables.join(", ")),
            };
            note(&format!("note: using the default profile {name} ({}){with}", choice.endpoints));
        }
        Ok(())
    }

    /// Connects to a node of the cluster. With several addresses, the connection moves to another node when it is lost.
    pub async fn connect(&self) -> Result<Broker, Failure> {
        let Choice { endpoints, credentials, .. } = self.choice()?;
        Ok(endpoints.connect(credentials.headers()?).await?)
    }

    /// Connects the client library to the cluster.
    pub async fn client(&self) -> Result<Client, Failure> {
        let Choice { endpoints, credentials, .. } = self.choice()?;
        Ok(Builder::of(endpoints, credentials.headers()?).connect().await?)
    }

    /// The only address, for a command that acts on one certain node. `what` names the command.
    pub fn single(&self, what: &str) -> Result<HostPort, Failure> {
        let endpoints = self.choice()?.endpoints;
        endpoints.single().cloned().ok_or_else(|| {
            Failure::Usage(format!("{what} needs one address, not {endpoints}"))
                .advise(format!("name one with {}", self.flags_for_one_node()))
        })
    }
}

/// Says how to reach a broker that starts on this machine, if commands without options use a profile.
pub fn note_other_default() {
    let choice = TargetArgs::of_environment().and_then(|target| target.choice());
    if let Ok(Choice { profile: Some((name, _)), endpoints, .. }) = choice {
        note(&format!(
            "note: commands without --endpoint use profile {name} ({endpoints}). Add --endpoint to reach another broker"
        ));
    }
}

impl FromArgMatches for TargetArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<TargetArgs, clap::Error> {
        let mut given = ConnectionOptions::from_arg_matches(matches)?;
        given.endpoint.take_if(|_| matches.value_source("endpoint") == Some(ValueSource::DefaultValue));
        let (typed, credentials) = (Box::new(given.typed(matches)), given.credentials.identity());
        let given = Box::new(Options { endpoint: given.endpoint, profile: given.profile, credentials });
        Ok(TargetArgs { given, typed })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        TargetArgs::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

impl Args for TargetArgs {
    fn augment_args(command: Command) -> Command {
        ConnectionOptions::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        TargetArgs::augment_args(command)
    }
}

/// As [`TargetArgs`], for a command that also works without a cluster. No default applies: the user must name the cluster.
#[derive(Clone, Debug)]
pub struct OptionalTargetArgs(pub Option<TargetArgs>);

impl FromArgMatches for OptionalTargetArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<OptionalTargetArgs, clap::Error> {
        Ok(OptionalTargetArgs(TargetArgs::of_command(matches)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        OptionalTargetArgs::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

impl Args for OptionalTargetArgs {
    fn augment_args(command: Command) -> Command {
        TargetArgs::augment_args(command).mut_arg("endpoint", |endpoint| endpoint.default_value(None::<&str>))
    }

    fn augment_args_for_update(command: Command) -> Command {
        OptionalTargetArgs::augment_args(command)
    }
}

#[cfg(test)]
mod tests;
