//! Checks that the alert rules and dashboards in `deploy/` query existing series, and that each
//! alert has a runbook entry.
//!
//! `rules_test.yml` tests when the rules fire.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::architecture::{File, assert_no_problems, files};

/// Series that Prometheus itself provides.
const BUILT_IN_SERIES: [&str; 2] = ["up", "ALERTS"];

/// Series from `backup create --metrics-file` and kube-state-metrics, which no broker serves.
const BACKUP_SERIES: [&str; 6] = [
    "highwater_backup_finished_timestamp_seconds",
    "highwater_backup_succeeded",
    "kube_cronjob_created",
    "kube_cronjob_status_active",
    "kube_cronjob_status_last_schedule_time",
    "kube_cronjob_status_last_successful_time",
];

/// PromQL keywords that could be mistaken for series names.
const KEYWORDS: [&str; 5] = ["and", "or", "unless", "offset", "bool"];

/// Keywords that are followed by a label list.
const BEFORE_LABELS: [&str; 6] = ["by", "without", "on", "ignoring", "group_left", "group_right"];

/// Returns the series names in an expression, skipping selectors, ranges, functions and label
/// lists.
fn series(expression: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut rest = expression;
    while let Some(first) = rest.chars().next() {
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
        let end = match first {
            '"' => rest[1..].find('"').map_or(rest.len(), |at| at + 2),
            // Assumes that label values contain no closing bracket of the same kind.
            '{' => rest.find('}').map_or(rest.len(), |at| at + 1),
            '[' => rest.find(']').map_or(rest.len(), |at| at + 1),
            c if is_part(c) => rest.find(|c| !is_part(c)).unwrap_or(rest.len()),
            c => c.len_utf8(),
        };
        let (word, after) = rest.split_at(end);
        rest = after;
        if !is_part(first) || first.is_ascii_digit() || KEYWORDS.contains(&word) {
            continue;
        }
        if BEFORE_LABELS.contains(&word) {
            rest = after.split_once(')').map_or("", |(_, remainder)| remainder);
        } else if !["(", "by ", "without "].iter().any(|next| after.trim_start().starts_with(next))
        {
            found.insert(word.to_owned());
        }
    }
    found
}

/// Collects every query in a dashboard.
fn collect_queries(value: &Value, expressions: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                match (name.as_str(), value) {
                    ("expr", Value::String(expression)) => expressions.push(expression.clone()),
                    ("definition", Value::String(query)) => {
                        let inner = query.trim_start_matches("label_values(");
                        let inner = inner.rsplit_once(',').map_or(inner, |(series, _)| series);
                        expressions.push(inner.to_owned());
                    }
                    _ => collect_queries(value, expressions),
                }
            }
        }
        Value::Array(values) => values.iter().for_each(|value| collect_queries(value, expressions)),
        _ => {}
    }
}

fn deployed(suffix: &str) -> Vec<File> {
    let mut found = files(&[suffix]);
    found.retain(|file| file.path.starts_with("deploy/"));
    assert!(!found.is_empty(), "no {suffix} in deploy/");
    found
}

fn dashboards() -> Vec<(String, Value)> {
    let files = deployed(".json").into_iter().filter(|file| file.path.contains("/grafana/"));
    files.map(|file| (file.path, serde_json::from_str(&file.text).expect("JSON"))).collect()
}

/// Returns the values of `key` in a rules file. Each must be on one line.
fn values<'a>(rules: &'a File, key: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = rules.text.lines().map(|line| line.trim_start().trim_start_matches("- "));
    lines.filter_map(move |line| line.strip_prefix(key)?.strip_prefix(": "))
}

fn rules() -> File {
    deployed("rules.yml").remove(0)
}

fn page(path: &str) -> String {
    let mut pages = files(&[path.rsplit('/').next().expect("a name")]);
    pages.retain(|page| page.path == path);
    pages.pop().expect("the page exists").text
}

/// Returns the series listed in `docs/reference/metrics.md`. A broker test compares that list with
/// the metrics served.
fn documented() -> BTreeSet<String> {
    let mut known: BTreeSet<String> = BUILT_IN_SERIES.map(ToOwned::to_owned).into();
    known.extend(BACKUP_SERIES.map(ToOwned::to_owned));
    for row in page("docs/reference/metrics.md").lines().filter_map(|line| line.strip_prefix("| `"))
    {
        let name = row.split(['`', '{']).next().unwrap_or_default();
        match row.contains("| histogram |") {
            true => known.extend(["_bucket", "_sum", "_count"].map(|end| format!("{name}{end}"))),
            false => _ = known.insert(name.to_owned()),
        }
    }
    known
}

#[test]
fn rules_and_dashboards_query_existing_series() {
    let rules = rules();
    let mut expressions: Vec<(String, String)> =
        values(&rules, "expr").map(|expr| (rules.path.clone(), expr.to_owned())).collect();
    assert!(!expressions.is_empty(), "no rules were found");
    for (path, dashboard) in dashboards() {
        let mut found = Vec::new();
        collect_queries(&dashboard, &mut found);
        assert!(!found.is_empty(), "{path} has no queries");
        expressions.extend(found.into_iter().map(|expr| (path.clone(), expr)));
    }
    let known = documented();
    let mut problems = Vec::new();
    for (path, expression) in expressions {
        let named = series(&expression);
        assert!(!named.is_empty(), "{path}: no series in {expression}");
        let missing = named.difference(&known);
        problems.extend(
            missing.map(|name| format!("{path}: {name} is not in docs/reference/metrics.md")),
        );
    }
    assert_no_problems(problems);
}

#[test]
fn each_alert_has_a_runbook_entry() {
    let (rules, page) = (rules(), page("docs/guides/runbook.md"));
    let mut problems = Vec::new();
    for alert in values(&rules, "alert") {
        if !page.contains(&format!("\n**{alert}.**")) {
            problems.push(format!("docs/guides/runbook.md has no entry for {alert}"));
        }
    }
    for action in values(&rules, "action") {
        let heading = action.split_once("docs/guides/runbook.md, '").map(|(_, rest)| rest);
        let heading = heading.and_then(|rest| rest.split('\'').next());
        if heading.is_some_and(|heading| !page.contains(&format!("\n## {heading}\n"))) {
            problems.push(format!("docs/guides/runbook.md has no such heading: {action}"));
        }
    }
    assert_no_problems(problems);
}

#[test]
fn job_is_the_only_required_dashboard_variable() {
    for (path, dashboard) in dashboards() {
        let variables = dashboard["templating"]["list"].as_array().expect("a list");
        let required = variables
            .iter()
            .filter(|variable| variable["type"] == "query" && variable["includeAll"] != true);
        let names: Vec<&str> = required.filter_map(|variable| variable["name"].as_str()).collect();
        assert_eq!(names, ["job"], "{path}");
    }
}

#[test]
fn series_are_extracted_from_nested_expressions() {
    let found = |expression| series(expression).into_iter().collect::<Vec<_>>().join(" ");
    assert_eq!(found("sum by (job, topic) (rate(a_total{b=\"c d\"}[5m])) > 0.5"), "a_total");
    assert_eq!(found("x offset 30m or 0 * y and on (job) z == bool 1"), "x y z");
    assert_eq!(found("histogram_quantile(0.99, sum(rate(s_bucket[5m])) by (le))"), "s_bucket");
}
