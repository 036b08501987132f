//! Lays out `--help`: the first page groups the commands, and every other page has examples.

use clap::{Arg, Command};

use crate::output::wrap_words;

/// One command on each line. A page shows the first ones that begin with its command.
const EXAMPLES: &str = include_str!("examples.txt");
const PAGE_EXAMPLES_MAX: usize = 4;

/// The sections of the first page.
pub(super) const SECTIONS: [(&str, &[&str]); 5] = [
    ("Events", &["topic", "produce", "consume", "group", "queue"]),
    ("Applications", &["schedule", "schema", "transaction", "service"]),
    ("Operations", &["cluster", "apply", "export", "backup", "mirror", "remote"]),
    ("Access", &["auth", "user", "acl", "quota"]),
    ("This program", &["profile", "completion", "version"]),
];
/// The width of the first page's two columns.
const NAME_WIDTH: usize = 13;
const SUMMARY_WIDTH: usize = 85;

const FIRST_COMMANDS: &str = "\
Get started, with a broker on this machine:
  broker-cli topic create orders
  echo 'order placed' | broker-cli produce orders
  broker-cli consume orders
";
const FIRST_PAGE_END: &str = "\
'broker-cli COMMAND --help' shows a command's options and examples.

Exit codes: 0 success, 1 error, 2 usage error, 3 not found, 4 not allowed, 5 timed out,
6 changes pending, 7 incompatible schema, 10 unhealthy.";
const GLOBAL_OPTIONS: &str = "Global options: --server, --profile, -o json, --timeout, --yes and more; see 'broker-cli --help'.";

pub(super) fn lay_out(root: Command) -> Command {
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{FIRST_COMMANDS}{}\nGlobal options:\n{{options}}{{after-help}}",
        String::from_iter(SECTIONS.map(|(heading, names)| section(&root, heading, names)))
    );
    // A subcommand's own copy of a global option replaces the one that it would inherit.
    let globals = root.get_arguments().filter(|argument| argument.is_global_set());
    let globals = Vec::from_iter(globals.cloned().map(unlisted));
    root.help_template(template)
        .after_help(FIRST_PAGE_END)
        .mut_subcommands(|command| with_examples(command.args(&globals), "broker-cli"))
}

/// Omits an option from the help, but not from completions.
pub(super) fn unlisted(argument: Arg) -> Arg {
    argument.hide_short_help(true).hide_long_help(true)
}

fn section(root: &Command, heading: &str, names: &[&str]) -> String {
    let row = |name: &&str| {
        let about = root.find_subcommand(name).and_then(Command::get_about).expect("a command");
        let lines = wrap_words(&about.to_string(), SUMMARY_WIDTH);
        format!("  {name:NAME_WIDTH$}{}\n", lines.join(&format!("\n  {:NAME_WIDTH$}", "")))
    };
    format!("\n{heading}:\n{}", String::from_iter(names.iter().map(row)))
}

fn with_examples(command: Command, parent: &str) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let examples = examples_of(&path).take(PAGE_EXAMPLES_MAX).map(|line| format!("  {line}\n"));
    let text = format!("Examples:\n{}\n{GLOBAL_OPTIONS}", String::from_iter(examples));
    command.after_help(text).mut_subcommands(|child| with_examples(child, &path))
}

fn examples_of(path: &str) -> impl Iterator<Item = &'static str> {
    EXAMPLES.lines().filter(move |line| {
        line.split_once(path).is_some_and(|(_, rest)| rest.is_empty() || rest.starts_with(' '))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::command;

    #[test]
    fn first_page_lists_every_command_once() {
        let root = command();
        let mut commands = Vec::from_iter(root.get_subcommands().map(Command::get_name));
        let mut listed = SECTIONS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }

    #[test]
    fn every_page_has_an_example() {
        fn check(command: &Command, parent: &str) {
            let path = format!("{parent} {}", command.get_name());
            assert!(examples_of(&path).next().is_some(), "{path}");
            command.get_subcommands().for_each(|child| check(child, &path));
        }
        command().get_subcommands().for_each(|child| check(child, "broker-cli"));
    }

    #[test]
    fn every_example_is_a_valid_command_line() {
        for example in EXAMPLES.lines() {
            let line = example.rsplit(" | ").next().unwrap();
            // Every second part is in quotes.
            let parts = line.split('\'').enumerate();
            let words = parts.flat_map(|(index, part)| {
                if index % 2 == 1 { vec![part] } else { part.split_whitespace().collect() }
            });
            let words = words.take_while(|word| !["<", ">"].contains(word));
            command()
                .try_get_matches_from(words)
                .unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }

    #[test]
    fn only_the_first_page_describes_the_global_options() {
        let help =
            |line: &str| command().try_get_matches_from(line.split(' ')).unwrap_err().to_string();
        assert!(help("broker-cli --help").contains("--ca-file"));
        for line in ["broker-cli consume -h", "broker-cli user key add --help"] {
            let page = help(line);
            assert!(page.contains(GLOBAL_OPTIONS) && !page.contains("--ca-file"), "{page}");
        }
    }
}
