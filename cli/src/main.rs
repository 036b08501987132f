//! `broker-cli`: administers a cluster, and produces and consumes records.
//!
//! Data goes to standard output; notices and errors go to standard error. All gRPC calls go through
//! the client crate. `docs/reference/cli.md` is the user guide.

mod acl;
mod args;
mod backup;
mod commands;
mod cron;
mod deletion;
mod env;
mod failure;
mod filter_hints;
mod input;
mod local_paths;
mod manifest;
mod output;
mod plan;
mod position;
mod profile;
mod repeated_keys;
mod schema;
mod signals;
mod template;
mod tls;
mod views;
mod wrong_port;
mod yaml;

use std::process::ExitCode;

use clap::{ArgMatches, FromArgMatches};
use serde_json::json;

use crate::args::{Cli, Command};
use crate::commands::Session;
use crate::failure::Failure;
use crate::output::Format;

fn main() -> ExitCode {
    // On an invalid command line, clap prints its message and exits with 2.
    let matches = args::command().get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    repeated_keys::warnings(&matches).iter().for_each(|warning| output::notice(warning));
    filter_hints::hints(&matches).iter().for_each(|hint| output::notice(hint));
    match local_paths::check(&matches).and_then(|()| run(cli, &matches)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            failure.report();
            ExitCode::from(failure.exit_code())
        }
    }
}

fn run(cli: Cli, matches: &ArgMatches) -> Result<(), Failure> {
    let Cli { global, command } = cli;
    let output = args::output_format(matches);
    match command {
        // These commands need no cluster, and so no runtime.
        Command::Completion { shell } => {
            // A shell must be able to source the script through an alias for `broker-cli -o json`.
            let format = matches.subcommand().and_then(|(_, own)| args::output_format(own));
            let script = completion(shell);
            match format.unwrap_or_default() {
                Format::Table => output::print(&script),
                format => {
                    output::data(format, &json!({"shell": shell.to_string(), "script": script}))
                }
            }
        }
        Command::Version => commands::version(output.unwrap_or_default()),
        Command::Profile(subcommand) => {
            commands::profile::run(subcommand, global, output.unwrap_or_default())
        }
        command => {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build()
                .map_err(|error| Failure::error(format!("cannot start a runtime: {error}")))?;
            let session = Session::new(global, output)?;
            let done = runtime.block_on(commands::run(session, command));
            // Lets tasks remove their temporary files, but does not wait for standard input.
            runtime.shutdown_timeout(std::time::Duration::from_millis(50));
            if args::only_reads(matches) { done } else { done.map_err(Failure::of_change) }
        }
    }
}

fn completion(shell: clap_complete::Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut args::command(), "broker-cli", &mut script);
    let script = String::from_utf8_lossy(&script);
    // `clap_complete` mangles a program name with a dash in two different ways: one when it matches
    // the words typed so far, and another when it lists completions. Make them agree.
    script.replace("broker__subcmd__cli", "broker__cli")
}
