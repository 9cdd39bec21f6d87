//! A command whose connection is closed, as by a node that stops at that moment.

use std::io::{Read, Write, copy, sink};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use testkit::{Ended, Local, ledgermq};

/// Runs a command at an address that closes this many connections after their first byte, and passes later ones on to the node.
pub fn after_losses(local: &Local, losses: usize, command: &str) -> Ended {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let front = listener.local_addr().unwrap().to_string();
    let node = local.endpoint.clone();
    thread::spawn(move || {
        for (number, mut client) in listener.incoming().flatten().enumerate() {
            if number < losses {
                let _ = client.read_exact(&mut [0]);
                continue;
            }
            let Ok(server) = TcpStream::connect(&node) else { return };
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                thread::spawn(move || copy(&mut from, &mut to));
            }
        }
    });
    ledgermq(&command.split(' ').chain(["--endpoint", &front]).collect::<Vec<_>>())
}

/// Runs a command at an address that closes the connection instead of passing on the call with this number, counted from 0.
/// Returns whether the command made that call.
fn with_cut_call(local: &Local, number: usize, command: &str) -> (Ended, bool) {
    const PREFACE_BYTES: u64 = 24;
    const HEADERS: u8 = 1;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let front = listener.local_addr().unwrap().to_string();
    let calls = Arc::new(AtomicUsize::new(0));
    let (node, counted) = (local.endpoint.clone(), calls.clone());
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let Ok(mut server) = TcpStream::connect(&node) else { return };
            let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
            thread::spawn(move || copy(&mut from, &mut to));
            let counted = counted.clone();
            thread::spawn(move || {
                copy(&mut (&client).take(PREFACE_BYTES), &mut server)?;
                let mut head = [0; 9];
                while client.read_exact(&mut head).is_ok() {
                    if head[3] == HEADERS && counted.fetch_add(1, Ordering::SeqCst) == number {
                        break;
                    }
                    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
                    server.write_all(&head)?;
                    copy(&mut (&client).take(length.into()), &mut server)?;
                }
                client.shutdown(Shutdown::Both).and(server.shutdown(Shutdown::Both))
            });
        }
    });
    let ended = ledgermq(&command.split(' ').chain(["--endpoint", &front]).collect::<Vec<_>>());
    (ended, calls.load(Ordering::SeqCst) > number)
}

#[test]
fn a_call_that_is_safe_to_repeat_survives_a_lost_connection() {
    let (local, _) = Local::start(1, 1);
    local.client(&["send", "jobs", "--count", "50", "--body", "x"]).code(0);
    for command in [
        "topic list",
        "transaction list",
        "send payments --body x --transaction commit",
        "send reminders --body x --delay 1h --timer-key k",
        "receive jobs --group shop --max 1 --wait 0s",
    ] {
        for number in 0.. {
            let (ended, was_cut) = with_cut_call(&local, number, command);
            assert_eq!(ended.code, 0, "{command}, call {number}: {}", ended.err);
            if !was_cut {
                break;
            }
        }
    }
}

#[test]
fn a_change_that_is_not_safe_to_repeat_ends_with_an_unknown_outcome() {
    let (local, _) = Local::start(1, 1);
    local.client(&["topic", "create", "orders"]).code(0);
    for (command, check) in
        [("cluster add-groups", "cluster status"), ("topic purge orders --yes", "topic describe orders")]
    {
        // The earlier calls only read, and are repeated. A repeat of the change would let every run succeed.
        let runs = (0..).map(|number| with_cut_call(&local, number, command));
        let mut cut = runs.take_while(|(_, was_cut)| *was_cut).map(|(ended, _)| ended);
        let lost = cut.find(|ended| ended.code != 0).expect("the change is not repeated").code(1);
        assert!(lost.err.contains("the outcome is unknown") && lost.err.contains(check), "{lost:?}");
    }
    after_losses(&local, usize::MAX, "cluster add-groups").code(4);
}

#[test]
fn commands_for_messages_connect_again() {
    let (local, _) = Local::start(1, 1);
    // A command tests two connections, so the third loss hits its own call.
    let losses = 3;
    after_losses(&local, losses, "send orders --body only").code(0);
    for read in [
        "topic export orders",
        "receive orders --pull --from first --max 1 -o json",
        "receive orders --group shop --max 1 -o json",
    ] {
        assert_eq!(after_losses(&local, losses, read).code(0).json()["body"], "only", "{read}");
    }
}

#[test]
fn a_pull_fails_if_it_loses_its_node_before_the_end_of_a_queue() {
    const PASSED_BYTES: u64 = 300_000;
    let (local, _) = Local::start(1, 1);
    after_losses(&local, 0, "topic create orders --queues 1").code(0);
    after_losses(&local, 0, &format!("send orders --count 1000 --body {}", "x".repeat(1_000))).code(0);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let front = listener.local_addr().unwrap().to_string();
    let node = local.endpoint.clone();
    thread::spawn(move || {
        let is_cut = Arc::new(AtomicBool::new(false));
        for mut client in listener.incoming().flatten().filter(|_| !is_cut.load(Ordering::SeqCst)) {
            let Ok(server) = TcpStream::connect(&node) else { return };
            let (mut from, mut to) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            thread::spawn(move || copy(&mut from, &mut to));
            let is_cut = is_cut.clone();
            thread::spawn(move || {
                let passed = copy(&mut server.take(PASSED_BYTES), &mut client);
                is_cut.fetch_or(passed.is_ok_and(|bytes| bytes == PASSED_BYTES), Ordering::SeqCst);
                client.shutdown(Shutdown::Both)
            });
        }
    });
    let pull = "receive orders --pull --from-replica --max 1000 --wait 2s -o raw --endpoint";
    let ended = ledgermq(&pull.split(' ').chain([front.as_str()]).collect::<Vec<_>>());
    assert!(ended.code != 0 && !ended.out.is_empty(), "exit code {}: {}", ended.code, ended.err);
}

#[test]
fn the_message_of_a_poll_without_an_answer_uses_no_attempt() {
    const BODY: &[u8] = b"withheld";
    let (local, _) = Local::start(1, 1);
    local.client(&["topic", "create", "orders", "--queues", "1"]).code(0);
    local.client(&["send", "orders", "--body", "withheld"]).code(0);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let front = listener.local_addr().unwrap().to_string();
    let node = local.endpoint.clone();
    thread::spawn(move || {
        let has_withheld = Arc::new(AtomicBool::new(false));
        for mut client in listener.incoming().flatten() {
            let Ok(mut server) = TcpStream::connect(&node) else { return };
            let (mut from, mut to) = (client.try_clone().unwrap(), server.try_clone().unwrap());
            thread::spawn(move || copy(&mut from, &mut to));
            let has_withheld = has_withheld.clone();
            // The first connection with the message passes no further answer on.
            thread::spawn(move || {
                let mut bytes = [0; 4096];
                loop {
                    let read = server.read(&mut bytes)?;
                    let has_message = bytes[..read].windows(BODY.len()).any(|part| part == BODY);
                    if read == 0 || has_message && !has_withheld.swap(true, Ordering::SeqCst) {
                        return copy(&mut server, &mut sink());
                    }
                    client.write_all(&bytes[..read])?;
                }
            });
        }
    });
    let receive = ["receive", "orders", "--group", "shop", "-o", "json", "--wait"];
    // The command's last poll gets the message if a new connection is ready in time. Otherwise the next command does.
    let first = ledgermq(&[&receive[..], &["1s", "--endpoint", &front]].concat());
    let delivered = if first.code == 3 { local.client(&[&receive[..], &["60s"]].concat()) } else { first };
    assert_eq!(delivered.code(0).json()["attempt"], 1);
    local.client(&[&receive[..], &["0s"]].concat()).code(3);
}

#[test]
fn admin_commands_connect_again_before_their_first_call() {
    let (local, _) = Local::start(1, 1);
    // The first two would fail if they were executed twice.
    for command in ["topic create orders", "topic delete orders --yes", "cluster status"] {
        after_losses(&local, 1, command).code(0);
    }
}

#[test]
fn no_command_waits_for_an_address_that_closes_every_connection() {
    let (local, _) = Local::start(1, 1);
    for command in ["send orders --timeout 1h", "topic create orders"] {
        let refused = after_losses(&local, usize::MAX, command).code(4);
        assert!(refused.err.starts_with("error: cannot reach 127.0.0.1:"), "{refused:?}");
    }
}
