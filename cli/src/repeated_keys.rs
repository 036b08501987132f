//! Warns of a key that a command line sets to different values, of which only the last applies.

use std::collections::BTreeMap;

use clap::ArgMatches;
use highwater_client::typed::excerpt;

/// Returns a warning for each such key in the command's `KEY=VALUE` arguments.
pub(crate) fn warnings(matches: &ArgMatches) -> Vec<String> {
    let mut warnings = match matches.subcommand() {
        // The queue commands reject a repeated setting.
        None | Some(("queue", _)) => Vec::new(),
        Some((_, matches)) => warnings(matches),
    };
    // An event can have a header more than once.
    for id in matches.ids().filter(|id| id.as_str() != "headers") {
        let Ok(Some(pairs)) = matches.try_get_many::<(String, String)>(id.as_str()) else {
            continue;
        };
        let mut by_key: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        pairs.for_each(|(key, value)| by_key.entry(key).or_default().push(value));
        for (key, mut values) in by_key {
            values.dedup();
            if let [_, .., last] = values[..] {
                let (key, last) = (excerpt(key), excerpt(last));
                warnings.push(format!(
                    "warning: '{key}' is given more than once; the last value, '{last}', applies"
                ));
            }
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use crate::args::Cli;

    #[test]
    fn only_a_value_that_is_overridden_causes_a_warning() {
        let warnings = |line: &str| {
            let words = ["broker-cli"].into_iter().chain(line.split(' '));
            super::warnings(&Cli::command().try_get_matches_from(words).unwrap())
        };
        for line in [
            "topic create t -c k=1 -c other=1 -c k=2",
            "topic alter t -c k=1 -c k=3 -c k=2",
            "quota set ada k=1 k=2",
        ] {
            let expected = "warning: 'k' is given more than once; the last value, '2', applies";
            assert_eq!(warnings(line), [expected], "{line}");
        }
        for line in [
            "topic create t -c k=1 -c k=1",
            "produce t -H k=1 -H k=2",
            "queue alter q -c k=1 -c k=2",
        ] {
            assert!(warnings(line).is_empty(), "{line}");
        }
    }
}
