//! The user's settings for a node. `dev`, `local start` and `serve` all read them here.
//!
//! Each of these overrides the one before: the defaults of the command, the file, the variables, and the flags of the command.

use std::path::Path;

use config::{Options, OptionsError, environment, keys};
use terminal::exit::Failure;
use toml::{Table, Value};
use wire::old_names::CONFIGURATION_KEYS;

/// A configuration file, and the variables `LEDGERMQ_SECTION__KEY`.
#[derive(Debug)]
pub struct NodeSettings {
    file: Option<String>,
    text: String,
    variables: Vec<(String, String)>,
    /// The keys that the file and the variables set. They are not validated yet.
    given: Table,
}

impl NodeSettings {
    /// Reads the file, if there is one, and the environment of this process.
    pub fn read(file: Option<&Path>) -> Result<NodeSettings, Failure> {
        let read = |path: &Path| {
            credentials::text::read(path).map_err(|source| {
                Failure::Usage(OptionsError::Read { path: path.to_owned(), source }.to_string())
            })
        };
        let text = file.map(read).transpose()?.unwrap_or_default();
        let variables: Vec<(String, String)> = environment().collect();
        for warning in keys::ignored(&variables) {
            tracing::warn!("{warning}");
        }
        Ok(NodeSettings::of(file.map(|path| path.display().to_string()), text, variables))
    }

    /// Settings from the text of a file, and from variables.
    pub fn of(file: Option<String>, text: String, variables: Vec<(String, String)>) -> NodeSettings {
        // `over` reports the mistakes in both.
        let mut given: Table = text.parse().unwrap_or_default();
        keys::overlay(&mut given, variables.iter().cloned());
        NodeSettings { file, text, variables, given }
    }

    /// The value that the user has given to a key, such as `grpc.bind`.
    pub fn get(&self, key: &str) -> Option<&Value> {
        let (section, name) = key.split_once('.')?;
        let entries = self.given.get(section)?;
        let old = CONFIGURATION_KEYS.iter().find(|known| (known.0, known.1) == (section, name));
        entries.get(name).or_else(|| entries.get(old?.2))
    }

    /// The validated configuration: these settings over the `defaults` of a command. The keys in `flags` keep their values of
    /// `defaults`, because the command line has set them.
    pub fn over(&self, defaults: &Options, flags: &[&str]) -> Result<Options, Failure> {
        let table = |options: &Options| {
            Table::try_from(options)
                .map_err(|error| Failure::Usage(format!("a setting is not valid: {error}")))
        };
        let usual = table(&Options::default())?;
        // The command's values are passed as further variables, so that mistakes in the file keep their line numbers.
        let mut variables = self.variables.clone();
        for (section, entries) in &table(defaults)? {
            for (name, value) in entries.as_table().into_iter().flatten() {
                let key = format!("{section}.{name}");
                let is_usual = usual.get(section).and_then(|entries| entries.get(name)) == Some(value);
                if flags.contains(&key.as_str()) || !is_usual && self.get(&key).is_none() {
                    variables.push((keys::variable(section, name), as_variable(value)));
                }
            }
        }
        let origin = self.file.as_deref().unwrap_or("the defaults");
        Options::parse(&self.text, origin, variables).map_err(|error| match &self.file {
            Some(file) => Failure::Usage(format!("{file}:\n{error}")),
            None => Failure::Usage(error.to_string()),
        })
    }
}

/// A value as the text of a variable. Quotes keep the blanks at the ends of a string.
fn as_variable(value: &Value) -> String {
    match value {
        Value::String(text) => match ['"', '\''].into_iter().find(|quote| !text.contains(*quote)) {
            Some(quote) => format!("{quote}{text}{quote}"),
            None => text.clone(),
        },
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str, variables: &[(&str, &str)]) -> NodeSettings {
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        NodeSettings::of(Some("node.toml".to_owned()), text.to_owned(), variables.collect())
    }

    #[test]
    fn each_source_overrides_the_one_before() {
        let mut defaults = Options::default();
        defaults.cluster.name = "command".into();
        defaults.node.name = "command".into();
        defaults.node.zone = "command".into();
        defaults.node.data = " it's here ".into();
        let file = "[node]\nname = \"file\"\nzone = \"file\"\n[grpc]\nbind = \"127.0.0.1:1\"\n";
        let variables = [("LEDGERMQ_NODE__ZONE", "variable"), ("LEDGERMQ_GRPC__BIND", "127.0.0.1:2")];
        let options = settings(file, &variables).over(&defaults, &["grpc.bind"]).unwrap();
        let names = [&options.cluster.name, &options.node.name, &options.node.zone];
        assert_eq!(names, ["command", "file", "variable"]);
        assert_eq!((options.grpc.bind, options.node.data), (defaults.grpc.bind, defaults.node.data));
    }

    #[test]
    fn the_old_name_of_a_key_overrides_a_default() {
        let mut defaults = Options::default();
        defaults.access.secrets_key = "of-the-command".into();
        let options = settings("[access]\nseal_key = \"own\"\n", &[]).over(&defaults, &[]).unwrap();
        assert_eq!(options.access.secrets_key, Path::new("own"));
    }

    #[test]
    fn settings_are_validated_together_with_the_defaults() {
        let small = settings("[retention]\nlog_bytes = \"256MiB\"\n", &[]);
        let refused = small.over(&Options::default(), &[]).unwrap_err().to_string();
        assert!(refused.starts_with("node.toml:\nretention.log_bytes"), "{refused}");
        let mut defaults = Options::default();
        defaults.log.segment_bytes = config::SMALL_SEGMENT_BYTES;
        assert!(small.over(&defaults, &[]).is_ok());
    }
}
