//! The known configuration keys, suggestions for misspelled ones, and overrides from environment variables.

use toml::{Table, Value};
use wire::old_names::CONFIGURATION_KEYS;

use super::{Options, old_keys};

/// Prefix of the environment variables that override keys.
const ENV_PREFIX: &str = "LEDGERMQ_";
/// Also sets `cluster.any_node`. The chart uses it, because older images refuse a variable of an unknown key, and ignore this one.
const ANY_NODE: &str = "LEDGERMQ_ANY_NODE";
/// The keys of an entry of `[[cluster.members]]`.
const MEMBER_KEYS: [&str; 5] = ["id", "name", "grpc", "http", "peer"];
/// Largest edit distance of a misspelling.
const DISTANCE_MAX: usize = 3;
/// The width of the list of all keys, and the column where the keys of a section begin.
const LIST_WIDTH: usize = 80;
const KEYS_COLUMN: usize = 17;

/// All keys with their defaults. A written configuration leaves out an empty `cluster.any_node`, because older versions refuse the key.
pub(crate) fn defaults() -> Table {
    let mut table = Table::try_from(Options::default()).expect("options are plain tables");
    let cluster = table.get_mut("cluster").and_then(Value::as_table_mut).expect("options have this section");
    cluster.insert("any_node".to_owned(), Value::String(String::new()));
    table
}

/// The sections, with their keys and defaults.
fn known() -> Vec<(String, Table)> {
    let keys = |value: Value| match value {
        Value::Table(section) => section,
        _ => Table::new(),
    };
    defaults().into_iter().map(|(section, value)| (section, keys(value))).collect()
}

/// All keys by section, for the help of the command line.
pub fn list() -> String {
    let mut lines = Vec::new();
    for (section, keys) in known() {
        let name = format!("  [{section}]");
        let mut line = format!("{name:<KEYS_COLUMN$}");
        for key in keys.keys() {
            if line.len() + key.len() > LIST_WIDTH {
                lines.push(line.trim_end().to_owned());
                line = " ".repeat(KEYS_COLUMN);
            }
            line.push_str(key);
            line.push(' ');
        }
        lines.push(line.trim_end().to_owned());
    }
    lines.join("\n")
}

/// An error for every unknown section and key of a file.
pub fn unknown_in(table: &Table) -> Vec<String> {
    let known = known();
    let sections: Vec<&str> = known.iter().map(|(section, _)| section.as_str()).collect();
    let mut sentences = Vec::new();
    for (section, value) in table {
        let Some((_, keys)) = known.iter().find(|(name, _)| name == section) else {
            sentences.push(sentence("section", section, &sections, |name| format!("[{name}]")));
            continue;
        };
        // The parser rejects a section of a wrong type.
        let Value::Table(entries) = value else { continue };
        let keys: Vec<&str> = keys.keys().map(String::as_str).collect();
        for key in entries.keys().filter(|key| !keys.contains(&key.as_str())) {
            sentences.push(sentence("key", key, &keys, |name| format!("{section}.{name}")));
        }
        if let Some(Value::Array(members)) = entries.get("members") {
            sentences.extend(unknown_in_members(members));
        }
    }
    sentences
}

fn unknown_in_members(members: &[Value]) -> Vec<String> {
    let keys = members.iter().filter_map(Value::as_table).flat_map(Table::keys);
    keys.filter(|key| !MEMBER_KEYS.contains(&key.as_str()))
        .map(|key| sentence("key", key, &MEMBER_KEYS, |name| format!("cluster.members.{name}")))
        .collect()
}

/// The variable that overrides a key.
pub fn variable(section: &str, key: &str) -> String {
    format!("{ENV_PREFIX}{}__{}", section.to_ascii_uppercase(), key.to_ascii_uppercase())
}

/// Overrides keys of a table by variables `LEDGERMQ_SECTION__KEY=value`. Returns an error for every variable without a key.
pub fn overlay(table: &mut Table, environment: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    let known = known();
    let variables: Vec<(String, &str, (&str, &Value))> = known
        .iter()
        .flat_map(|(section, keys)| {
            keys.iter().map(move |(key, default)| (section.as_str(), (key.as_str(), default)))
        })
        .map(|(section, key)| (variable(section, key.0), section, key))
        .collect();
    let names: Vec<&str> = variables.iter().map(|(name, ..)| name.as_str()).collect();
    let mut sentences = Vec::new();
    for (name, text) in environment {
        let name = if name == ANY_NODE { variable("cluster", "any_node") } else { name };
        if !name.starts_with(ENV_PREFIX) || !name.contains("__") {
            continue;
        }
        let present = old_keys::present(&name);
        match variables.iter().find(|(known, ..)| *known == present) {
            Some((_, section, (key, default))) => {
                let entry = table.entry(*section).or_insert_with(|| Value::Table(Table::new()));
                if let Value::Table(entries) = entry {
                    // Without `peer.tls_names` a node admits more peers, and without `cluster.seeds` it founds a cluster.
                    let has_list =
                        entries.get(*key).and_then(Value::as_array).is_some_and(|list| !list.is_empty());
                    if has_list && text.trim().is_empty() {
                        sentences.push(format!(
                            "`{name}` is empty, and would clear `{section}.{key}`: unset it, or set it to []"
                        ));
                    }
                    entries.insert((*key).to_owned(), value_of(&text, default));
                }
            }
            None => sentences.push(sentence("variable", &name, &names, str::to_owned)),
        }
    }
    sentences
}

/// A warning for every variable that has one underscore between a section and its key, unless the right variable is set, too.
/// Only exact names count, because the command line and Kubernetes have similar variables with the same prefix.
pub fn ignored(environment: &[(String, String)]) -> Vec<String> {
    let is_set = |wanted: &str| environment.iter().any(|(name, _)| name == wanted);
    let mut names: Vec<String> =
        CONFIGURATION_KEYS.iter().map(|(section, _, old)| variable(section, old)).collect();
    for (section, keys) in known() {
        names.extend(keys.keys().map(|key| variable(&section, key)));
    }
    let mut sentences = Vec::new();
    for right in names {
        let wrong = right.replace("__", "_");
        if is_set(&wrong) && !is_set(&right) {
            sentences.push(format!("`{wrong}` is ignored: did you mean `{right}`, with two underscores?"));
        }
    }
    sentences
}

/// Why the value of a variable is invalid for its key. `None` if it is valid, or the variable has no key.
pub fn refusal(name: &str, value: &str) -> Option<String> {
    let mut table = Table::new();
    overlay(&mut table, [(name.to_owned(), value.to_owned())]);
    let read: Result<Options, toml::de::Error> = table.try_into();
    read.err().map(|error| error.to_string())
}

/// Converts a variable's text to the type of the key's default. Invalid text stays a string, so that the parser rejects it with
/// the key's name. Surrounding whitespace is removed, because text from a file ends with a line break. Surrounding quotes are
/// removed, because Docker passes them on from its files and lists of variables.
fn value_of(text: &str, default: &Value) -> Value {
    let text = unquoted(text.trim());
    let value = match default {
        Value::Boolean(_) => boolean(text).map(Value::Boolean),
        Value::Integer(_) => text.parse().ok().map(Value::Integer),
        Value::Array(_) => Some(Value::Array(values_of(text))),
        _ => None,
    };
    value.unwrap_or_else(|| Value::String(text.to_owned()))
}

fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

fn unquoted(text: &str) -> &str {
    let within =
        |quote: char| text.strip_prefix(quote)?.strip_suffix(quote).filter(|rest| !rest.contains(quote));
    within('"').or_else(|| within('\'')).unwrap_or(text)
}

/// Parses a list: `["a", "b"]` as in TOML, `a, b`, or `[a, b]`. Values cannot contain spaces.
fn values_of(text: &str) -> Vec<Value> {
    let parsed: Result<Table, _> = format!("value = {text}").parse();
    match parsed.ok().and_then(|mut table| table.remove("value")) {
        Some(Value::Array(values)) => values,
        _ => text
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
            .unwrap_or(text)
            .split(|c: char| c == ',' || c.is_whitespace())
            .filter(|it| !it.is_empty())
            .map(|it| Value::String(unquoted(it).to_owned()))
            .collect(),
    }
}

fn sentence(what: &str, wrong: &str, known: &[&str], print: impl Fn(&str) -> String) -> String {
    let wrong_printed = print(wrong);
    match nearest(wrong, known) {
        Some(name) => format!("unknown {what} `{wrong_printed}`: did you mean `{}`?", print(name)),
        None if what == "variable" => {
            format!("unknown variable `{wrong_printed}`: `ledgermq serve --help` lists every key")
        }
        None => format!("unknown {what} `{wrong_printed}`: the {what}s are {}", known.join(", ")),
    }
}

/// The known name that is most similar to a misspelled one, if it is similar enough.
fn nearest<'a>(wrong: &str, known: &[&'a str]) -> Option<&'a str> {
    let (distance, name) = known.iter().map(|name| (distance(wrong, name), *name)).min()?;
    (distance <= DISTANCE_MAX && distance < name.chars().count().max(2)).then_some(name)
}

/// The "optimal string alignment" distance: the insertions, deletions, replacements and swaps of neighbours that turn one text
/// into the other.
fn distance(from: &str, to: &str) -> usize {
    let (from, to): (Vec<char>, Vec<char>) = (from.chars().collect(), to.chars().collect());
    let mut rows = vec![vec![0; to.len() + 1]; from.len() + 1];
    for i in 0..=from.len() {
        for j in 0..=to.len() {
            rows[i][j] = if i == 0 || j == 0 {
                i + j
            } else {
                let replaced = rows[i - 1][j - 1] + usize::from(from[i - 1] != to[j - 1]);
                let mut best = replaced.min(rows[i - 1][j] + 1).min(rows[i][j - 1] + 1);
                if i > 1 && j > 1 && from[i - 1] == to[j - 2] && from[i - 2] == to[j - 1] {
                    best = best.min(rows[i - 2][j - 2] + 1);
                }
                best
            };
        }
    }
    rows[from.len()][to.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_has_every_key_and_fits_a_terminal() {
        let list = list();
        assert!(list.lines().all(|line| line.len() <= LIST_WIDTH), "{list}");
        let words: Vec<&str> = list.split_whitespace().collect();
        for (section, keys) in known() {
            assert!(words.contains(&format!("[{section}]").as_str()), "{section}: {list}");
            for key in keys.keys() {
                assert!(words.contains(&key.as_str()), "{section}.{key}: {list}");
            }
        }
    }

    #[test]
    fn distances() {
        assert_eq!(distance("name", "name"), 0);
        assert_eq!(distance("nmae", "name"), 1);
        assert_eq!(distance("nam", "name"), 1);
        assert_eq!(distance("", "name"), 4);
    }

    #[test]
    fn a_variable_has_the_type_of_its_key() {
        let (text, number, flag, array) = (
            Value::String(String::new()),
            Value::Integer(1),
            Value::Boolean(false),
            Value::Array(Vec::new()),
        );
        assert_eq!(value_of("1001", &text), Value::String("1001".into()), "a name may be a number");
        assert_eq!(value_of("secret\n", &text), Value::String("secret".into()));
        assert_eq!(value_of("7", &number), Value::Integer(7));
        assert_eq!(value_of("10s", &number), Value::String("10s".into()));
        for yes in ["true", "True", "yes", "on", "1"] {
            assert_eq!(value_of(yes, &flag), Value::Boolean(true), "{yes}");
        }
        for no in ["false", "No", "OFF", "0"] {
            assert_eq!(value_of(no, &flag), Value::Boolean(false), "{no}");
        }
        assert_eq!(value_of("maybe", &flag), Value::String("maybe".into()));
        let both = Value::Array(vec![Value::String("a:1".into()), Value::String("b:2".into())]);
        for list in [
            "a:1,b:2",
            "a:1, b:2",
            " a:1 ,b:2,\n",
            "a:1 b:2",
            "a:1\nb:2\n",
            "[\"a:1\", \"b:2\"]",
            "['a:1', 'b:2',]",
            "[a:1, b:2]",
            "\"a:1\", \"b:2\"",
            "\"a:1,b:2\"",
        ] {
            assert_eq!(value_of(list, &array), both, "{list:?}");
        }
        assert_eq!(value_of("", &array), array);
        let addresses = ["[::1]:1", "[::2]:2"].map(|address| Value::String(address.into()));
        assert_eq!(value_of("[::1]:1,[::2]:2", &array), Value::Array(addresses.to_vec()));
    }

    #[test]
    fn quotes_around_a_variable_are_none_of_its_value() {
        for (value, default) in [
            (Value::String("blue".into()), Value::String(String::new())),
            (Value::Integer(7), Value::Integer(1)),
            (Value::Boolean(true), Value::Boolean(false)),
        ] {
            let plain = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            for quoted in [format!("\"{plain}\""), format!("'{plain}'\n")] {
                assert_eq!(value_of(&quoted, &default), value, "{quoted}");
            }
        }
        let text = Value::String(String::new());
        for kept in ["\"", "a\"", "'a\"", "it's"] {
            assert_eq!(value_of(kept, &text), Value::String(kept.into()), "{kept}");
        }
    }

    /// Parses a whole configuration, with variables in the forms that people use.
    #[test]
    fn variables_are_read_as_people_write_them() {
        let variables = [
            ("LEDGERMQ_NODE__NAME", "1001"),
            ("LEDGERMQ_GRPC__TLS_ONLY", "True"),
            ("LEDGERMQ_HTTP__TLS_ONLY", "yes"),
            ("LEDGERMQ_MESSAGING__AUTO_CREATE_TOPICS", "off"),
            ("LEDGERMQ_MESSAGING__AUTO_CREATE_GROUPS", "on"),
            ("LEDGERMQ_ACCESS__ADMIN_SECRET", "/run/secrets/admin\n"),
            ("LEDGERMQ_CLUSTER__SEEDS", "a:1, b:2"),
            ("LEDGERMQ_PEER__TLS_AUTHORITY", "ca.pem"),
            ("LEDGERMQ_PEER__TLS_CERT", "node.pem"),
            ("LEDGERMQ_PEER__TLS_KEY", "node.key"),
            ("LEDGERMQ_PEER__TLS_NAMES", "1001"),
        ];
        let environment = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let options = Options::parse("[node]\nname = \"red\"\n", "node.toml", environment).unwrap();
        assert_eq!(options.node.name, "1001");
        assert!(options.grpc.tls_only && options.http.tls_only);
        assert!(!options.messaging.auto_create_topics && options.messaging.auto_create_groups);
        assert_eq!(options.access.admin_secret.to_str(), Some("/run/secrets/admin"));
        assert_eq!(options.cluster.seeds, ["a:1", "b:2"]);
        assert_eq!(options.peer.tls_names, ["1001"]);
    }

    #[test]
    fn only_a_key_with_one_underscore_gets_a_warning() {
        let warnings = |names: &[&str]| {
            let set = |name: &&str| (format!("{ENV_PREFIX}{name}"), "1".to_owned());
            ignored(&names.iter().map(set).collect::<Vec<_>>())
        };
        let expected =
            "`LEDGERMQ_NODE_ZONE` is ignored: did you mean `LEDGERMQ_NODE__ZONE`, with two underscores?";
        assert_eq!(warnings(&["NODE_ZONE"]), [expected]);
        assert_eq!(warnings(&["MESSAGING_DEFAULT_MAX_ATTEMPTS", "RETENTION_KEEP_MS"]).len(), 2);
        assert!(warnings(&["NODE_ZONE", "NODE__ZONE"]).is_empty());
        assert!(warnings(&["ACCESS_KEY", "ANY_NODE", "ENDPOINT", "TLS_CERT"]).is_empty());
        // Kubernetes sets these for services such as `ledgermq-http`.
        assert!(warnings(&["HTTP_PORT", "GRPC_PORT", "PEER_SERVICE_HOST", "PORT_8081_TCP"]).is_empty());
    }
}
