//! Converts OpenMetrics to Prometheus' older text format.

/// Content type of the older format.
pub const PLAIN_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Converts a page to the older format, in which a counter's `HELP` and `TYPE` lines use its
/// sample's name, and there is no end marker.
pub fn plain(openmetrics: &str) -> String {
    let mut text = String::with_capacity(openmetrics.len());
    let mut help = None;
    for line in openmetrics.lines() {
        if let Some(described) = line.strip_prefix("# HELP ") {
            help = Some(described);
            continue;
        }
        if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' '))
        {
            let suffix = if kind == "counter" { "_total" } else { "" };
            let description = help.take().and_then(|help| help.strip_prefix(name));
            for (what, rest) in [("HELP", description), ("TYPE", Some(kind))] {
                if let Some(rest) = rest {
                    let line = format!("# {what} {name}{suffix} {}\n", rest.trim_start());
                    text.push_str(&line);
                }
            }
            continue;
        }
        if !line.starts_with('#') {
            text.push_str(line);
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::metrics::{Metrics, ScrapeFigures};

    /// Parses a page like a scraper of the older format: the type and samples of each family.
    fn parse(page: &str) -> BTreeMap<&str, (&str, BTreeSet<&str>)> {
        let mut families = BTreeMap::new();
        let mut current_family: Option<&str> = None;
        for line in page.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["#", "HELP", name, ..] => current_family = Some(name),
                ["#", "TYPE", name, kind] => {
                    assert_eq!(current_family, Some(name), "HELP precedes TYPE");
                    assert!(["counter", "gauge", "histogram"].contains(&kind), "{line}");
                    assert!(families.insert(name, (kind, BTreeSet::new())).is_none(), "{line}");
                }
                [sample, value] => {
                    let family = current_family.expect("a family");
                    let name = sample.split('{').next().unwrap();
                    let rest = name.strip_prefix(family).expect("a sample of its family");
                    let (kind, samples) = families.get_mut(family).unwrap();
                    let fits =
                        ["_bucket", "_sum", "_count"].contains(&rest) == (*kind == "histogram");
                    assert!(fits && (rest.is_empty() || *kind == "histogram"), "{line}");
                    assert!(value.parse::<f64>().is_ok(), "{line}");
                    assert!(samples.insert(sample), "{line} appears twice");
                }
                _ => panic!("neither a comment nor a sample: {line}"),
            }
        }
        families
    }

    #[test]
    fn older_format_contains_every_sample() {
        let metrics = Metrics::new();
        metrics.group_committed();
        metrics.sync_done(0.001, 3);
        let page = metrics.render(&ScrapeFigures::default());
        let converted = plain(&page);
        let families = parse(&converted);
        assert_eq!(families["highwater_group_commits_total"].0, "counter");
        assert!(converted.contains("\nhighwater_group_commits_total 1\n"), "{converted}");
        assert_eq!(families["highwater_sync_seconds"].0, "histogram");
        let samples = |page: &str| page.lines().filter(|line| !line.starts_with('#')).count();
        assert_eq!(samples(&converted), samples(&page));
    }
}
