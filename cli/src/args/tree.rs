//! Adds what all subcommands have in common to the derived command tree: `-o` and short aliases.

use clap::{Arg, ArgMatches, Command, CommandFactory, value_parser};

use super::{Cli, help};
use crate::output::Format;

/// The ID of the `-o` option.
const OUTPUT: &str = "output_format";

/// The names of the commands and subcommands that only read, whatever their options.
const READING_COMMANDS: [&str; 18] = [
    "check",
    "consume",
    "dead-letters",
    "describe",
    "explain",
    "export",
    "get",
    "health",
    "info",
    "lag",
    "list",
    "members",
    "messages",
    "missing",
    "options",
    "status",
    "stuck",
    "watch",
];

/// Returns the complete definition of the command line.
pub(crate) fn command() -> Command {
    let root = with_output(Cli::command(), output_option());
    help::lay_out(root.mut_subcommands(complete))
}

fn complete(command: Command) -> Command {
    with_alias(with_output(command, help::unlisted(output_option()))).mut_subcommands(complete)
}

/// Adds `-o`. It cannot be one of clap's global options, because `consume` defines its own, which
/// also accepts a position.
fn with_output(command: Command, output: Arg) -> Command {
    let has_own = command.get_arguments().any(|argument| argument.get_short() == Some('o'));
    if has_own { command } else { command.arg(output) }
}

fn output_option() -> Arg {
    let output = Arg::new(OUTPUT).short('o').long("output").value_name("FORMAT");
    output
        .value_parser(value_parser!(Format))
        .hide_possible_values(true)
        .help("Output format: table, json or yaml")
}

fn with_alias(command: Command) -> Command {
    match command.get_name() {
        "list" => command.visible_alias("ls"),
        "delete" | "remove" | "unset" | "revoke" | "cancel" => command.visible_alias("rm"),
        _ => command,
    }
}

/// Returns the format that the last `-o` selects.
pub(crate) fn output_format(matches: &ArgMatches) -> Option<Format> {
    let later = matches.subcommand().and_then(|(_, matches)| output_format(matches));
    later.or_else(|| matches.try_get_one(OUTPUT).ok()?.copied())
}

/// Returns whether the command requests no change.
pub(crate) fn only_reads(matches: &ArgMatches) -> bool {
    let Some((name, own)) = matches.subcommand() else { return false };
    let is_dry_run = own.try_get_one("dry_run").is_ok_and(|flag| flag == Some(&true));
    READING_COMMANDS.contains(&name) || is_dry_run || only_reads(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> ArgMatches {
        command().try_get_matches_from(format!("broker-cli {line}").split(' ')).unwrap()
    }

    #[test]
    fn reading_commands_and_previews_request_no_change() {
        for line in ["consume orders", "user key ls ada", "topic delete orders --dry-run"] {
            assert!(only_reads(&parse(line)), "{line}");
        }
        for line in ["produce orders", "topic delete orders", "topic create list"] {
            assert!(!only_reads(&parse(line)), "{line}");
        }
    }

    #[test]
    fn last_output_option_applies() {
        for (line, expected) in [
            ("topic list", None),
            ("-o json topic list", Some(Format::Json)),
            ("topic -o json list", Some(Format::Json)),
            ("-o json user key list ada --output yaml", Some(Format::Yaml)),
            ("-o json consume orders -o end", Some(Format::Json)),
        ] {
            assert_eq!(output_format(&parse(line)), expected, "{line}");
        }
    }

    #[test]
    fn aliases_select_their_commands() {
        for (line, expected) in [
            ("queue ls", "list"),
            ("topic rm orders", "delete"),
            ("user rm ada", "remove"),
            ("schedule rm a", "cancel"),
        ] {
            assert_eq!(parse(line).subcommand().unwrap().1.subcommand_name(), Some(expected));
        }
    }
}
