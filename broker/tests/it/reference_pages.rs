//! Generates the tables of configuration keys, metrics and topic settings in `docs/reference`.
//!
//! A table follows each `<!-- generated: PREFIX... -->` line, and a row goes to the table with the
//! longest prefix of its name. `HIGHWATER_WRITE_DOCS=1` rewrites the pages instead of checking them.

use std::collections::BTreeMap;
use std::{env, fs};

use clap::CommandFactory;
use highwater_broker::config::{CommandLine, Config};
use highwater_broker_core::cluster::topic_config::{self, TOPIC_KEYS, ValueKind};
use highwater_broker_core::metrics;

/// A name, and the cells of its row.
type Row = (String, Vec<String>);

fn check_page(file: &str, columns: &[&str], rows: impl IntoIterator<Item = Row>) {
    let path = format!("{}/../docs/reference/{file}", env!("CARGO_MANIFEST_DIR"));
    let page = fs::read_to_string(&path).unwrap();
    let header = format!("| {} |\n|{}\n", columns.join(" | "), " --- |".repeat(columns.len()));
    let mut tables = BTreeMap::new();
    for (name, cells) in rows {
        assert!(cells.iter().all(|cell| !cell.is_empty()), "{name} has no description");
        let markers = page.lines().flat_map(|line| prefixes(line).map(move |it| (it, line)));
        let matching = markers.filter(|(prefix, _)| name.starts_with(*prefix));
        let (_, marker) = matching
            .max_by_key(|(prefix, _)| prefix.len())
            .unwrap_or_else(|| panic!("no table of {file} has a prefix of {name}"));
        let table = tables.entry(marker).or_insert_with(|| header.clone());
        table.push_str(&format!("| {} |\n", cells.join(" | ")));
    }
    let mut generated = String::new();
    let mut lines = page.lines().peekable();
    while let Some(line) = lines.next() {
        generated.extend([line, "\n"]);
        if prefixes(line).next().is_some() {
            while lines.next_if(|row| row.starts_with('|')).is_some() {}
            generated.push_str(tables.get(line).unwrap_or_else(|| panic!("{line} has no rows")));
        }
    }
    if env::var("HIGHWATER_WRITE_DOCS").is_ok_and(|value| value == "1") {
        fs::write(path, generated).unwrap();
    } else {
        assert!(page == generated, "{file} is out of date: run the command in its first line");
    }
}

/// Returns the prefixes that a line lists, if it marks a table.
fn prefixes(line: &str) -> impl Iterator<Item = &str> {
    let list = line.strip_circumfix("<!-- generated:", "-->");
    list.unwrap_or_default().split_whitespace()
}

/// Formats a default, in the largest unit that the key accepts and that divides it.
fn default_cell(key: &str, value: &str) -> String {
    let units: &[(u64, &str)] = if key.contains("bytes") {
        &[(1 << 30, "GiB"), (1 << 20, "MiB")]
    } else if key.split(['.', '_']).any(|word| word == "ms") {
        &[(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")]
    } else {
        &[]
    };
    let number = value.parse::<u64>().unwrap_or_default();
    match units.iter().find(|(size, _)| number > 0 && number.is_multiple_of(*size)) {
        Some((size, unit)) => format!("`{}{unit}`", number / size),
        None if value.is_empty() => "none".to_owned(),
        None if number == i64::MAX.unsigned_abs() => "no limit".to_owned(),
        None => format!("`{value}`"),
    }
}

#[test]
fn configuration_page_is_current() {
    let mut config = Config::default();
    config.listeners.entry("NAME".to_owned()).or_default();
    config.mirrors.sources.entry("NAME".to_owned()).or_default();
    let command = CommandLine::command();
    let rows = config.lines().into_iter().map(|line| {
        // A flag's help names its key in parentheses.
        let mention = format!("({})", line.key);
        let flag = command
            .get_arguments()
            .find(|flag| flag.get_help().is_some_and(|help| help.to_string().contains(&mention)));
        let flag = flag.and_then(|flag| flag.get_long()).map(|name| format!(" (`--{name}`)"));
        let key = format!("`{}`{}", line.key, flag.unwrap_or_default());
        let cells = vec![key, default_cell(&line.key, &line.value), line.description().to_owned()];
        (line.key, cells)
    });
    check_page("configuration.md", &["key", "default", "meaning"], rows);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn metrics_page_is_current() {
    let (populated, figures) = crate::metrics_page::populated();
    let scrape = metrics::plain(&populated.render(&figures));
    let rows = scrape.split("# HELP ").skip(1).map(|family| {
        let mut lines = family.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        assert!(name.starts_with("highwater_") || name.starts_with("process_"), "{name}");
        let (_, kind) = lines.next().unwrap().rsplit_once(' ').unwrap();
        let pairs = lines.next().unwrap().split(['{', ',']).filter_map(|it| it.split_once('='));
        let labels: Vec<&str> = pairs.map(|(label, _)| label).collect();
        let series = format!("`{name}{{{}}}`", labels.join(",")).replace("{}", "");
        let cells = vec![series, kind.to_owned(), help.to_owned()];
        (name.trim_start_matches("highwater_").to_owned(), cells)
    });
    check_page("metrics.md", &["series", "kind", "meaning"], BTreeMap::from_iter(rows));
}

#[test]
fn topic_settings_page_is_current() {
    let row = |name: &str, default: &str, values: &str, meaning: &str| -> Row {
        let default = default_cell(name, default);
        (name.to_owned(), vec![format!("`{name}`"), default, values.into(), meaning.into()])
    };
    let own = TOPIC_KEYS.iter().map(|it| row(it.name, it.default_value, it.bounds, it.description));
    let mut own = Vec::from_iter(own);
    own.sort();
    let tiering = topic_config::settings(&BTreeMap::new(), 1)
        .into_iter()
        .filter(|it| it.name.starts_with("remote.") || it.name.starts_with("local."))
        .map(|it| {
            let values = if it.kind == ValueKind::Boolean { "true or false" } else { "a number" };
            row(&it.name, &it.value, values, it.description)
        });
    let columns = ["setting", "default", "values", "meaning"];
    check_page("topic-settings.md", &columns, own.into_iter().chain(tiering));
}
