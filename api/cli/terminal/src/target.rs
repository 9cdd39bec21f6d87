//! The cluster that a command connects to. `client::settings` decides between flags, variables and profiles.

use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use client::access::{Broker, HostPort};
use client::endpoints::Endpoints;
use client::settings::{
    ACCESS_KEY_VARIABLE, ENDPOINT_VARIABLE, Identity, Options, PROFILE_VARIABLE, choose, variables_of_process,
};
pub use client::settings::{Choice, ChosenBy, DEFAULT_ENDPOINT};
use client::{Builder, Client};

use crate::CONNECTION;
pub use crate::advice::CLUSTER_COMMANDS;
use crate::exit::Failure;
pub use crate::identity::CredentialArgs;
use crate::output::note;
use crate::profile::file;

/// Timeout of an admin call. It is longer than any election.
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(15);

/// Calls a method of the admin API with the headers of a `Broker`, and awaits the answer or the `ClientError`. A method that
/// only reads is repeated after a lost connection.
///
/// The form is `ask!(broker.method(request))`. A second argument replaces `ADMIN_TIMEOUT`.
#[macro_export]
macro_rules! ask {
    ($broker:ident.$method:ident($request:expr)) => {
        $crate::ask!($broker.$method($request), $crate::target::ADMIN_TIMEOUT)
    };
    ($broker:ident.$method:ident($request:expr), $timeout:expr) => {{
        let (message, timeout) = ($request, $timeout);
        $broker
            .call_admin(stringify!($method), message, timeout, |mut service, request| async move {
                service.$method(request).await
            })
            .await
    }};
}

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
        // The user of the profile may have more rights than the one that a script meant. `--profile` ignores the variable.
        if self.given.credentials.access_key.as_deref() == Some("")
            && let Some((name, ChosenBy::Default | ChosenBy::Variable)) = &choice.profile
            && let Some(user) = &choice.credentials.access_key
        {
            note(&format!(
                "warning: {ACCESS_KEY_VARIABLE} is empty: acting as user {user} of profile {name}"
            ));
        }
        Ok(())
    }

    /// Connects to a node of the cluster. With several addresses, the connection moves to another node when it is lost.
    pub async fn connect(&self) -> Result<Broker, Failure> {
        let Choice { endpoints, credentials, .. } = self.choice()?;
        Ok(endpoints.connect_tested(credentials.headers()?).await?)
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
mod tests {
    use std::path::{Path, PathBuf};

    use clap::{Args, Command, FromArgMatches};

    use client::settings::{PROFILE_VARIABLE, ProfileFile, VARIABLES, choose};

    use super::{Choice, TargetArgs};

    const FILE: &str = r#"
            default = "dev"
            profiles.dev = { endpoint = "d:1", access_key = "ann", secret_key_file = "/dev.secret" }
            profiles.prod = { endpoint = "p:1,p:2", access_key = "ops", secret_key_file = "prod.secret", tls = true }
            profiles.vault = { endpoint = "v:1", access_key = "ops" }
        "#;

    fn parsed(line: &str) -> TargetArgs {
        let command = TargetArgs::augment_args(Command::new("x")).mut_args(|arg| arg.env(None::<&str>));
        let matches =
            command.args_override_self(true).get_matches_from(format!("x {line}").split_whitespace());
        TargetArgs::from_arg_matches(&matches).unwrap()
    }

    /// `variables` are written as flags, too. The result: the addresses, the user, the file of the secret, and TLS.
    fn chosen(flags: &str, variables: &str) -> Result<String, String> {
        let target =
            TargetArgs { given: parsed(&format!("{variables} {flags}")).given, typed: parsed(flags).typed };
        let is_set = |name: &&str| {
            let flag = name.replace("LEDGERMQ_", "--").replace('_', "-").to_lowercase();
            variables.split(' ').any(|word| word == flag)
        };
        let set: Vec<&str> = VARIABLES.into_iter().filter(is_set).collect();
        let file = ProfileFile::parse(PathBuf::from("/home/profiles.toml"), FILE).unwrap();
        let Choice { endpoints, credentials, .. } = choose(&target.given, &target.typed, &set, || Ok(&file))
            .map_err(|failure| failure.to_string())?;
        let secret = credentials.secret_key_file.as_deref().unwrap_or(Path::new("-")).display();
        let tls = if credentials.tls { " tls" } else { "" };
        Ok(format!("{endpoints} {} {secret}{tls}", credentials.access_key.as_deref().unwrap_or("-")))
    }

    const STAGING: &str = "--endpoint s:1 --access-key sam --secret-key-file /s";

    #[test]
    fn a_flag_precedes_a_variable_and_a_variable_the_default_profile() {
        for (flags, variables, expected) in [
            ("", "", "d:1 ann /dev.secret"),
            ("", "--profile prod", "p:1,p:2 ops /home/prod.secret tls"),
            ("--profile dev", "--profile prod", "d:1 ann /dev.secret"),
            ("", STAGING, "s:1 sam /s"),
            ("--profile prod", STAGING, "p:1,p:2 ops /home/prod.secret tls"),
            ("", "--access-key bob --secret-key-file /b", "d:1 bob /b"),
            ("--secret-key-file /new", "--secret-key-file /b", "d:1 ann /new"),
            ("--profile prod --endpoint p:2", "", "p:2 ops /home/prod.secret tls"),
            ("--endpoint p:2", "--profile prod", "p:2 ops /home/prod.secret tls"),
        ] {
            assert_eq!(chosen(flags, variables).as_deref(), Ok(expected), "{flags}; variables {variables}");
        }
    }

    #[test]
    fn credentials_stay_with_their_cluster_and_their_user() {
        for (flags, variables, expected) in [
            ("--endpoint x:1", "", "x:1 - -"),
            ("", "--endpoint x:1", "x:1 - -"),
            ("--endpoint p:1,x:1", "--profile prod", "p:1,x:1 - -"),
            ("--profile prod --access-key bob", "", "p:1,p:2 bob - tls"),
            ("--profile prod", "--secret-key-file /s", "p:1,p:2 ops /home/prod.secret tls"),
            ("--profile vault", "--secret-key-file /v", "v:1 ops /v"),
            ("--profile vault", STAGING, "v:1 ops -"),
            ("--profile vault --access-key bob", "--access-key sam --secret-key-file /s", "v:1 bob -"),
        ] {
            assert_eq!(chosen(flags, variables).as_deref(), Ok(expected), "{flags}; variables {variables}");
        }
    }

    #[test]
    fn two_clusters_at_once_are_refused() {
        for (flags, variables, expected) in [
            ("--profile prod --endpoint p:1,x:1", "", "x:1 is not an address of profile prod"),
            ("", "--profile prod --endpoint s:1", "LEDGERMQ_PROFILE and LEDGERMQ_ENDPOINT are both set"),
            ("", "--profile prod --access-key sam", "LEDGERMQ_PROFILE and LEDGERMQ_ACCESS_KEY are both set"),
            ("", "--profile=", "LEDGERMQ_PROFILE is empty"),
            ("--profile prod --access-key=", "", "--access-key has no value"),
            ("--profile prd", "", "has no profile prd"),
        ] {
            let refused = chosen(flags, variables).unwrap_err();
            assert!(refused.contains(expected), "{flags}; variables {variables}: {refused}");
        }
    }

    #[test]
    fn all_variables_of_the_options_are_known() {
        let command = TargetArgs::augment_args(Command::new("x"));
        for variable in command.get_arguments().filter_map(|argument| argument.get_env()?.to_str()) {
            assert!(variable == PROFILE_VARIABLE || VARIABLES.contains(&variable), "{variable}");
        }
    }
}
