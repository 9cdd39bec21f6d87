//! Nodes whose data directories can be wiped, copied and rolled back.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, UNIX_EPOCH};

use serde_json::Value;
use tempfile::TempDir;

use crate::cli_process::ports::free_base_port;
use crate::cli_process::{Ended, command, ledgermq};

const PATIENCE: Duration = Duration::from_secs(90);
const PLACES: usize = 6;

#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "timeout: {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// How an image gets back onto a machine.
#[derive(Clone, Copy)]
pub enum Image {
    /// File by file.
    Files,
    /// As a whole disk: the files keep their times of creation.
    Disk,
}

/// Machines 1 to 6, each with ports and a data directory. Machine 1 runs the node `n1`, and so on.
pub struct Machines {
    dir: TempDir,
    base: u16,
    pub seeds: Vec<usize>,
    running: [Option<Child>; PLACES + 1],
}

impl Machines {
    /// Three seeds that are ready, with the topic `t`. Node 1 leads its broker group.
    pub fn three() -> Machines {
        let mut machines = Machines::with_seeds(&[1, 2, 3]);
        machines.found();
        machines
    }

    /// No node runs yet.
    pub fn with_seeds(seeds: &[usize]) -> Machines {
        let (dir, base) = (tempfile::tempdir().expect("a directory"), free_base_port(PLACES as u16));
        Machines { dir, base, seeds: seeds.to_vec(), running: Default::default() }
    }

    pub fn found(&mut self) {
        self.start_all(&[1, 2, 3]);
        self.cli(1, &["topic", "create", "t", "--queues", "1"]).code(0);
        self.lead("g1", 1);
    }

    pub fn lead(&self, group: &str, machine: usize) {
        let to = format!("n{machine}");
        until("a transfer", || {
            self.cli(machine, &["cluster", "transfer-leader", group, "--to", &to]).code == 0
        });
    }

    fn address(&self, machine: usize, port: u16) -> String {
        format!("127.0.0.1:{}", self.base + 10 * (machine as u16 - 1) + port)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn data(&self, machine: usize) -> String {
        self.path(&format!("data{machine}")).to_str().expect("UTF-8").to_owned()
    }

    pub fn start(&mut self, machine: usize) {
        self.start_as(machine, &format!("n{machine}"));
    }

    pub fn start_all(&mut self, machines: &[usize]) {
        machines.iter().for_each(|machine| self.start(*machine));
        self.until_ready(machines);
    }

    pub fn start_as(&mut self, machine: usize, name: &str) {
        let seeds: Vec<String> = self.seeds.iter().map(|seed| self.address(*seed, 2)).collect();
        let [grpc, http, peer] = [0, 1, 2].map(|port| self.address(machine, port));
        let (config, data) = (self.path(&format!("{machine}.toml")), self.data(machine));
        let text = format!(
            "[cluster]\nseeds = {seeds:?}\n[node]\nname = {name:?}\ndata = {data:?}\n[grpc]\nbind = {grpc:?}\n\
             [http]\nbind = {http:?}\n[peer]\nbind = {peer:?}\n[log]\nsegment_bytes = \"64MiB\"\n"
        );
        fs::write(&config, text).expect("written");
        let log = File::create(self.path(&format!("{machine}.log"))).expect("a file");
        let mut serve = command(&["serve", "--config", config.to_str().expect("UTF-8")]);
        let child = serve.stdout(Stdio::null()).stderr(log).spawn().expect("the binary runs");
        assert!(self.running[machine].replace(child).is_none(), "machine {machine} runs already");
    }

    /// What the last process of a machine has logged.
    pub fn log(&self, machine: usize) -> String {
        fs::read_to_string(self.path(&format!("{machine}.log"))).expect("UTF-8")
    }

    #[track_caller]
    pub fn until_logged(&self, machine: usize, words: &str) {
        until(words, || self.log(machine).contains(words));
    }

    pub fn signal(&self, machine: usize, name: &str) {
        let process = self.running[machine].as_ref().expect("it runs").id().to_string();
        assert!(
            Command::new("kill").args([&format!("-{name}"), &process]).status().expect("kill runs").success()
        );
    }

    pub fn kill(&mut self, machine: usize) {
        self.signal(machine, "KILL");
        self.exit_code(machine);
    }

    /// Waits until the process of a machine has ended.
    #[track_caller]
    pub fn exit_code(&mut self, machine: usize) -> Option<i32> {
        let child = self.running[machine].as_mut().expect("it was started");
        until("the end of a node", || child.try_wait().expect("a child").is_some());
        self.running[machine].take()?.wait().expect("a child").code()
    }

    pub fn wipe(&mut self, machine: usize) {
        self.kill(machine);
        fs::remove_dir_all(self.data(machine)).expect("its data");
    }

    /// Takes an image of the data directory of a running node, as after a crash.
    pub fn save(&self, machine: usize, image: &str) {
        self.signal(machine, "STOP");
        copy(Path::new(&self.data(machine)), &self.path(image));
        self.signal(machine, "CONT");
    }

    /// Replaces the data directory of a machine that does not run.
    pub fn load(&self, machine: usize, image: &str, kind: Image) {
        let data = PathBuf::from(self.data(machine));
        if data.exists() {
            fs::remove_dir_all(&data).expect("its data");
        }
        copy(&self.path(image), &data);
        if let Image::Disk = kind {
            let path = data.join("run.json");
            let mut run: Value = serde_json::from_slice(&fs::read(&path).expect("read")).expect("JSON");
            let created = fs::metadata(&path).and_then(|it| it.created()).expect("a time of creation");
            run["birth"] = (created.duration_since(UNIX_EPOCH).expect("after 1970").as_nanos() as u64).into();
            fs::write(path, run.to_string()).expect("written");
        }
    }

    /// The answer of `/readyz`, with its status line. Empty if the port is closed.
    pub fn readiness(&self, machine: usize) -> String {
        let mut answer = String::new();
        if let Ok(mut stream) = TcpStream::connect(self.address(machine, 1)) {
            let sent =
                stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n");
            let _ = sent.and_then(|()| stream.read_to_string(&mut answer));
        }
        answer
    }

    pub fn is_ready(&self, machine: usize) -> bool {
        self.readiness(machine).starts_with("HTTP/1.1 200")
    }

    #[track_caller]
    pub fn until_ready(&self, machines: &[usize]) {
        for machine in machines {
            until(&format!("machine {machine} is ready"), || self.is_ready(*machine));
        }
    }

    pub fn cli(&self, machine: usize, args: &[&str]) -> Ended {
        ledgermq(&[args, &["--endpoint", &self.address(machine, 0)]].concat())
    }

    /// The status of a Raft group, as a machine sees it.
    pub fn group(&self, machine: usize, name: &str) -> Value {
        let status = self.cli(machine, &["cluster", "status", "-o", "json"]).json();
        let groups = status["groups"].as_array().expect("groups");
        groups.iter().find(|group| group["name"] == name).expect("the group").clone()
    }

    /// Waits until all running replicas of `g1` know what is committed. A follower learns that after the client.
    pub fn until_applied(&self, machine: usize) {
        until("the replicas have applied all", || {
            let group = self.group(machine, "g1");
            let replicas = group["replicas"].as_array().expect("replicas");
            replicas.iter().any(|it| it["role"] == "leader")
                && replicas.iter().all(|it| it["applied_index"] == group["committed"])
        });
    }

    #[track_caller]
    pub fn send(&self, machine: usize, body: &str) {
        self.cli(machine, &["send", "t", "--body", body]).code(0);
    }

    /// Checks that a new consumer group gets these messages through a machine.
    #[track_caller]
    pub fn has(&self, machine: usize, bodies: &[&str]) {
        let (group, count) = (format!("reader{}", rand::random::<u32>()), bodies.len().to_string());
        let read =
            self.cli(machine, &["receive", "t", "--group", &group, "--max", &count, "--wait", "30s"]).code(0);
        assert!(bodies.iter().all(|body| read.out.contains(body)), "{read:?}");
    }
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").args(["-a", "--sparse=always"]).arg(from).arg(to).status();
    assert!(copied.expect("cp runs").success());
}

impl Drop for Machines {
    fn drop(&mut self) {
        for machine in 1..=PLACES {
            let Some(mut child) = self.running[machine].take() else { continue };
            let _ = child.kill();
            let _ = child.wait();
            if std::thread::panicking() {
                eprintln!("machine {machine}:\n{}", self.log(machine));
            }
        }
    }
}
