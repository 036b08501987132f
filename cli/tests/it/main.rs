//! End-to-end tests of the `broker-cli` binary: standard output, standard error and exit codes.
#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

mod acls;
mod admin_socket;
mod apply;
mod backup;
mod bootstrap_addresses;
#[path = "../../../broker/tests/it/certs.rs"]
mod certs;
mod cluster;
mod cluster_suite;
mod committed_reads;
mod consume;
mod deletion;
mod escapes;
mod event_json;
mod exposure;
mod files;
mod filter_changes;
mod health;
mod json_output;
mod json_views;
mod mirrors;
mod missing;
mod new_topic;
mod nodes;
mod offline;
mod online;
mod positions;
mod produce;
mod produce_conditional;
mod produce_csv;
mod produce_transaction;
mod queues;
mod remote;
mod remote_owner;
mod remote_scrub;
mod schedules;
mod schemas;
mod secured;
#[path = "../../../broker/tests/it/tiered.rs"]
mod tiered;
mod transaction_admin;
mod wrong_port;

use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output, Stdio};

/// Runs `broker-cli`, isolated from the user's profiles and server variables.
fn cli(dir: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_broker-cli"));
    command
        .args(arguments)
        .env_remove("HIGHWATER_SERVERS")
        .env_remove("HIGHWATER_PROFILE")
        .env("HIGHWATER_CLI_CONFIG", dir.join("cli.toml"))
        .stdin(Stdio::null());
    // A command that hangs must fail its own test, instead of blocking the whole suite.
    let (sender, output) = std::sync::mpsc::channel();
    #[expect(clippy::disallowed_methods, reason = "a scope would wait for the thread")]
    std::thread::spawn(move || sender.send(command.output()));
    let output = output.recv_timeout(std::time::Duration::from_mins(5));
    output.unwrap_or_else(|_| panic!("{arguments:?} hangs")).expect("broker-cli starts")
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("standard output is text")
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).expect("standard error is text")
}

/// Returns a loopback address with a port that was just released, so connections are refused.
fn unused_address() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    listener.local_addr().expect("an address").to_string()
}
