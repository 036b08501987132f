//! Finds changes to the libraries that break programs written against a release.
//!
//! `scripts/public-api` runs rustdoc, and passes its JSON files to this program.

mod api;
mod compare;
mod link;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::api::{Api, format_record, parse_record};
use crate::compare::Comparison;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const USAGE: &str =
    "usage: (list | record RECORD | check RECORD ACCEPTED) -- PUBLIC_JSON... -- INTERNAL_JSON...";

/// Returns the facts of `record` that no longer hold. `accepted` lists facts that need not hold.
fn problems(today: Api, record: &str, accepted: &str) -> Vec<String> {
    let today = Comparison::new(today);
    let mut unused: BTreeSet<_> =
        accepted.lines().filter(|line| !line.is_empty() && !line.starts_with("//")).collect();
    let mut problems = Vec::new();
    if record.is_empty() {
        problems.push("the record is empty".to_owned());
    }
    for fact in parse_record(record) {
        let Some(reason) = today.breakage(&fact) else { continue };
        if !unused.remove(fact.as_str()) {
            problems.push(format!("{fact}\n    {reason}"));
        }
    }
    problems.extend(unused.iter().map(|fact| format!("accepted, but not a change: {fact}")));
    problems
}

/// Returns `record` with the facts of `release` added.
fn merge(record: &str, release: Api) -> String {
    let mut facts = parse_record(record);
    facts.extend(release.facts);
    format_record(&facts)
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file)
        .map_err(|error| format!("cannot read {}: {error}", file.display()).into())
}

fn run(arguments: &[PathBuf]) -> Result<()> {
    let groups: Vec<_> = arguments.split(|word| word.as_os_str() == "--").collect();
    let [[command, files @ ..], public, internal] = groups[..] else { return Err(USAGE.into()) };
    let api = Api::read(public, internal)?;
    match (command.to_str(), files) {
        (Some("list"), []) => print!("{}", format_record(&api.facts)),
        (Some("record"), [record]) => fs::write(record, merge(&read(record)?, api))?,
        (Some("check"), [record, accepted]) => {
            let record = read(record)?;
            let problems = problems(api, &record, &read(accepted)?);
            if !problems.is_empty() {
                println!("{}", problems.join("\n"));
                return Err(format!("{} incompatible changes", problems.len()).into());
            }
            println!("{} released facts checked", parse_record(&record).len());
        }
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    if let Err(error) = run(&arguments) {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
