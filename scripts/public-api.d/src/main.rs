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

use crate::api::{Api, parse_record};
use crate::compare::Comparison;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const USAGE: &str = "usage: PUBLIC_JSON... -- INTERNAL_JSON... [-- ACCEPTED RECORD...]";

/// Returns the problems with the named `records`. `accepted` lists facts that need not hold.
fn problems(today: Api, records: &[(String, String)], accepted: &str) -> Vec<String> {
    let today = Comparison::new(today);
    let accepted: BTreeSet<_> =
        accepted.lines().filter(|line| !line.is_empty() && !line.starts_with("//")).collect();
    let mut unused = accepted.clone();
    let mut problems = Vec::new();
    for (release, record) in records {
        if record.is_empty() {
            problems.push(format!("{release}: the record is empty"));
        }
        for fact in parse_record(record) {
            let Some(reason) = today.breakage(&fact) else { continue };
            unused.remove(fact.as_str());
            if !accepted.contains(fact.as_str()) {
                problems.push(format!("{release}: {fact}\n    {reason}"));
            }
        }
    }
    problems.extend(unused.iter().map(|fact| format!("accepted, but not a change: {fact}")));
    problems
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file)
        .map_err(|error| format!("cannot read {}: {error}", file.display()).into())
}

fn run(arguments: &[PathBuf]) -> Result<()> {
    match arguments.split(|word| word.as_os_str() == "--").collect::<Vec<_>>()[..] {
        [public, internal] => print!("{}", Api::read(public, internal)?.to_record()),
        [public, internal, [accepted, files @ ..]] if !files.is_empty() => {
            let mut records = Vec::new();
            for file in files {
                records.push((file.file_stem().ok_or(USAGE)?.display().to_string(), read(file)?));
            }
            let problems = problems(Api::read(public, internal)?, &records, &read(accepted)?);
            if !problems.is_empty() {
                println!("{}", problems.join("\n"));
                return Err(format!("{} incompatible changes", problems.len()).into());
            }
            for (release, record) in records {
                println!("{release}: {} facts checked", parse_record(&record).len());
            }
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
