//! Generates `docs/reference/commands.md` from the command tree.

use clap::Command;

use super::help::SECTIONS;
use super::tree::command;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/commands.md");
const UPDATE: &str =
    "HIGHWATER_WRITE_DOCS=1 cargo test -p highwater-cli --bin broker-cli reference";

fn generate() -> String {
    let root = command();
    let mut text = format!(
        "# Commands\n\n<!-- Generated from the help text by: {UPDATE} -->\n\n\
         `broker-cli COMMAND --help` shows a command's options and examples. [broker-cli](cli.md)\n\
         explains connections, output and exit codes.\n"
    );
    for (heading, names) in SECTIONS {
        text += &format!("\n## {heading}\n\n| command | purpose |\n| --- | --- |\n");
        for name in names {
            text += &rows(name, root.find_subcommand(name).unwrap());
        }
    }
    text
}

fn rows(path: &str, command: &Command) -> String {
    if !command.has_subcommands() {
        let about = command.get_about().expect("a description").to_string();
        return format!("| `{path}` | {} |\n", about.split(". ").next().unwrap());
    }
    let child_rows = |child: &Command| rows(&format!("{path} {}", child.get_name()), child);
    command.get_subcommands().map(child_rows).collect()
}

#[test]
fn committed_page_matches_the_command_tree() {
    let generated = generate();
    if std::env::var("HIGHWATER_WRITE_DOCS").is_ok_and(|value| value == "1") {
        std::fs::write(PAGE, &generated).unwrap();
    }
    assert!(std::fs::read_to_string(PAGE).unwrap() == generated, "outdated; run {UPDATE}");
}
