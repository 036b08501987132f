//! Compares what our libraries offer with what a release offered. Called by `scripts/public-api`.
//!
//! Owns: which difference counts. Never: builds anything; it reads what rustdoc wrote.

use std::collections::BTreeSet;
use std::fs;
use std::process::ExitCode;

type Failure = Box<dyn std::error::Error>;

/// The public items of crates, one line each: paths, types of arguments and results, fields.
fn items(files: &[String]) -> Result<BTreeSet<String>, Failure> {
    let mut all = BTreeSet::new();
    for file in files {
        let api = public_api::Builder::from_rustdoc_json(file)
            .omit_blanket_impls(true)
            .omit_auto_trait_impls(true)
            .omit_auto_derived_impls(true)
            // Nobody can name them in a call.
            .include_function_parameter_names(false)
            .build()?;
        all.extend(api.items().map(ToString::to_string));
    }
    // What nodes say to one another is no library: their feature level says what they understand.
    all.retain(|item| !item.contains("highwater_proto::internal"));
    Ok(all)
}

/// Whether a name goes on here, so that what stands before it is only its beginning.
fn goes_on(rest: &str) -> bool {
    rest.starts_with(|next: char| next.is_alphanumeric() || next == '_')
}

/// Gives a path another name wherever it stands whole.
fn replace_path(line: &str, from: &str, to: &str) -> String {
    let mut parts = line.split(from);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        replaced.push_str(if goes_on(part) { from } else { to });
        replaced.push_str(part);
    }
    replaced
}

/// What a release offered and these crates do not. Lines of `changes`: `renamed OLD NEW`, where the old name must still lead to the
/// new one; `moved OLD NEW` for a path that is only shown differently; `accepted ITEM` for one that takes more than it did.
fn missing(released: &str, changes: &str, offered: &BTreeSet<String>) -> Vec<String> {
    let pairs = |verb: &'static str| {
        let lines = changes.lines().filter_map(move |line| line.strip_prefix(verb));
        lines.filter_map(|line| line.split_once(' '))
    };
    let is_offered = |name: &str| {
        let mut paths =
            offered.iter().filter_map(|item| item.strip_prefix("pub ")?.split_once(' '));
        paths.any(|(_, path)| path.strip_prefix(name).is_some_and(|rest| !goes_on(rest)))
    };
    let aliases = pairs("renamed ").filter(|(old, _)| !is_offered(old));
    let mut missing: Vec<String> =
        aliases.map(|(old, new)| format!("{old}, another name of {new}")).collect();
    let today = |item: &str| {
        let all = pairs("moved ").chain(pairs("renamed "));
        all.fold(item.to_owned(), |item, (old, new)| replace_path(&item, old, new))
    };
    let accepted: BTreeSet<&str> =
        changes.lines().filter_map(|line| line.strip_prefix("accepted ")).collect();
    let offered: BTreeSet<String> = offered.iter().map(|item| today(item)).collect();
    let released = released.lines().filter(|item| !accepted.contains(item));
    missing.extend(released.filter(|item| !offered.contains(&today(item))).map(str::to_owned));
    missing
}

fn run(arguments: &[String]) -> Result<ExitCode, Failure> {
    match arguments {
        [verb, files @ ..] if verb == "list" => {
            items(files)?.iter().for_each(|item| println!("{item}"));
            Ok(ExitCode::SUCCESS)
        }
        [verb, record, changes, files @ ..] if verb == "check" => {
            let released = fs::read_to_string(record)?;
            let missing = missing(&released, &fs::read_to_string(changes)?, &items(files)?);
            missing.iter().for_each(|item| println!("gone or changed: {item}"));
            println!("{record}: {} items, {} missing", released.lines().count(), missing.len());
            Ok(if missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        _ => Err("usage: list JSON... | check RELEASED CHANGES JSON...".into()),
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    run(&arguments).unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(2)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_that_is_gone_or_takes_something_else_is_found() {
        let offered: BTreeSet<String> = [
            "pub fn a::Log::open(&str) -> a::New",
            "pub type a::Old = a::New",
            "pub struct a::New",
            "pub struct a::Older",
        ]
        .map(str::to_owned)
        .into();
        let released =
            "pub fn a::Log::open(&str) -> a::Old\npub struct a::Old\npub struct a::Older";
        assert!(missing(released, "renamed a::Old a::New", &offered).is_empty());
        assert_eq!(missing(released, "", &offered).len(), 2);
        let with_more = "pub fn a::Log::open(&str, u64)\npub fn a::gone()";
        assert_eq!(missing(with_more, "accepted pub fn a::gone()", &offered).len(), 1);
        assert_eq!(missing("", "renamed a::Lost a::New", &offered).len(), 1, "the alias is gone");
    }
}
