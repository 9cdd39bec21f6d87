//! One node, and a shell whose `ledgermq` talks to it.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use testkit::{Ended, Process, binary, by, command, ended, free_base_port};

const READY: &str = "Ctrl-C stops it";

pub struct Node {
    /// Its port for gRPC clients.
    pub port: u16,
    pub process: Process,
    pub scratch: TempDir,
}

impl Node {
    pub fn start() -> Node {
        Node::start_by(|dev, _| Process::start(dev, READY))
    }

    /// A node whose process has its log.
    pub fn logged() -> Node {
        Node::logged_with(&[])
    }

    /// As [`Node::logged`], with these variables in its environment.
    pub fn logged_with(variables: &[(&str, &str)]) -> Node {
        let node = Node::start_by(|dev, scratch| {
            let mut command = command(dev);
            command.envs(variables.iter().copied());
            Process::logged(command, scratch.join("log"))
        });
        node.process.until_logged(READY);
        node
    }

    fn start_by(start: impl FnOnce(&[&str], &Path) -> Process) -> Node {
        let scratch = tempfile::tempdir().unwrap();
        let port = free_base_port(1);
        let endpoint = format!("127.0.0.1:{port}");
        let data = scratch.path().join("data");
        let dev = ["dev", "--bind", &endpoint, "--data", data.to_str().unwrap()];
        Node { process: start(&dev, scratch.path()), port, scratch }
    }

    pub fn shell(&self, script: &str) -> Command {
        let programs = Path::new(binary()).parent().unwrap();
        let mut shell = by("bash", &["-ec", script]);
        shell.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()));
        shell.env("LEDGERMQ_ENDPOINT", format!("127.0.0.1:{}", self.port)).current_dir(self.scratch.path());
        shell
    }

    #[track_caller]
    pub fn ends(&self, code: i32, script: &str) -> Ended {
        ended(self.shell(script)).code(code)
    }

    #[track_caller]
    pub fn run(&self, script: &str) -> String {
        self.ends(0, script).out
    }

    #[track_caller]
    pub fn json(&self, script: &str) -> Value {
        self.ends(0, &format!("{script} -o json")).json()
    }

    #[track_caller]
    pub fn fails(&self, code: i32, script: &str, words: &[&str]) {
        let failed = self.ends(code, script);
        assert!(words.iter().all(|word| failed.err.contains(word)), "{script}: {failed:?}");
    }

    pub fn write(&self, name: &str, lines: impl IntoIterator<Item = Value>) {
        let lines: Vec<String> = lines.into_iter().map(|line| line.to_string()).collect();
        fs::write(self.scratch.path().join(name), lines.join("\n")).unwrap();
    }

    #[track_caller]
    pub fn stored(&self, topic: &str) -> u64 {
        let shown = self.json(&format!("ledgermq topic describe {topic}"));
        shown["queues"].as_array().unwrap().iter().map(|queue| queue["messages"].as_u64().unwrap()).sum()
    }

    /// The exported messages, without the fields that the broker sets.
    #[track_caller]
    pub fn exported(&self, topic: &str) -> Vec<Value> {
        let without_place = |line: &str| {
            let mut message: Value = serde_json::from_str(line).unwrap();
            for name in ["topic", "queue", "offset", "stored_unix_ms"] {
                message.as_object_mut().unwrap().remove(name).expect(name);
            }
            message
        };
        self.run(&format!("ledgermq topic export {topic}")).lines().map(without_place).collect()
    }

    #[track_caller]
    pub fn bodies(&self, topic: &str) -> Vec<String> {
        self.exported(topic).iter().map(|message| message["body"].as_str().unwrap().to_owned()).collect()
    }
}

pub fn sorted(mut messages: Vec<Value>) -> Vec<Value> {
    messages.sort_by_key(Value::to_string);
    messages
}
