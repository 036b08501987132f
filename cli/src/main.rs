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
mod input;
mod local_paths;
mod manifest;
mod output;
mod plan;
mod position;
mod profile;
mod repeated_keys;
mod schema;
mod shell;
mod signals;
mod template;
mod views;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};

use crate::args::{Cli, Command};
use crate::commands::Session;
use crate::failure::Failure;

fn main() -> ExitCode {
    // On an invalid command line, clap prints its message and exits with 2.
    let matches = Cli::command().get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    repeated_keys::warnings(&matches).iter().for_each(|warning| output::notice(warning));
    match local_paths::check(&matches).and_then(|()| run(cli)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            failure.report();
            ExitCode::from(failure.exit_code())
        }
    }
}

fn run(cli: Cli) -> Result<(), Failure> {
    let Cli { global, output, command } = cli;
    match command {
        // These commands need no cluster, and so no runtime.
        Command::Completion { shell } => output::print(&completion(shell)),
        Command::Version { out } => commands::version(out.format.or(output).unwrap_or_default()),
        Command::Profile(subcommand) => commands::profile::run(subcommand, global, output),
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
            done
        }
    }
}

fn completion(shell: clap_complete::Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "broker-cli", &mut script);
    let script = String::from_utf8_lossy(&script);
    // `clap_complete` mangles a program name with a dash in two different ways: one when it matches
    // the words typed so far, and another when it lists completions. Make them agree.
    script.replace("broker__subcmd__cli", "broker__cli")
}
