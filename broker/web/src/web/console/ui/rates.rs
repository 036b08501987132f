//! Formats rates, and charts the cluster's throughput.

use std::collections::HashMap;
use std::sync::Arc;

use maud::{Html, html};

use super::chart::{Chart, Series};
use super::text::{duration, partial_sum, rounded};
use crate::service::{Rate, SAMPLE_INTERVAL, Throughput, TopicView};
use crate::web::Web;
use crate::web::caller::Caller;

/// Formats `1204.3` as `1,204/s`, and `0.25` as `0.2/s`.
pub(in crate::web) fn per_second(events: f64) -> String {
    match events > 0.0 && events < 9.95 {
        true => format!("{:.1}/s", events.max(0.1)),
        false => rounded(events) + "/s",
    }
}

/// Formats a rate, marked if it is incomplete.
pub(in crate::web) fn rate(rate: Rate) -> String {
    partial_sum(rate.known, rate.unknown_partitions, per_second)
}

/// How fast a topic's events are published, and consumed by its groups and queues.
#[derive(Clone, Copy, Debug)]
pub(in crate::web) struct TopicRates {
    published: Rate,
    consumed: Rate,
    /// Also counts readers that commit nothing.
    read: Rate,
}

impl TopicRates {
    pub(in crate::web) fn published(self) -> String {
        rate(self.published)
    }

    pub(in crate::web) fn consumed(self) -> String {
        rate(self.consumed)
    }

    pub(in crate::web) fn read(self) -> String {
        rate(self.read)
    }
}

/// Returns the rates of each of `topics`, by name.
pub(in crate::web) async fn of_topics(
    web: &Web,
    caller: &Caller,
    topics: &[Arc<TopicView>],
) -> HashMap<String, TopicRates> {
    let statistics = web.service.monitoring().statistics(&caller.principal).await;
    let rates = |topic: &TopicView| match statistics.topic(&topic.name) {
        Some(it) if it.topic.id == topic.id => {
            TopicRates { published: it.published, consumed: it.consumed, read: it.read }
        }
        _ => {
            TopicRates { published: Rate::of(None), consumed: Rate::of(None), read: Rate::of(None) }
        }
    };
    topics.iter().map(|topic| (topic.name.clone(), rates(topic))).collect()
}

pub(in crate::web) fn chart(throughput: &Throughput) -> Html {
    let Throughput { samples, complete_samples } = throughput;
    let series = vec![
        Series::new("Published", samples.iter().map(|it| it.published_per_s)),
        Series::new("Consumed", samples.iter().map(|it| it.consumed_per_s)),
    ];
    let complete_ms = SAMPLE_INTERVAL.as_millis() * (*complete_samples as u128 + 1);
    html! {
        (Chart { title: "Throughput", interval: SAMPLE_INTERVAL, format: per_second, series })
        // The nodes of a new cluster begin to sample at slightly different times.
        @if samples.len() > complete_samples + 2 {
            p.none {
                "A node has started " (duration(i64::try_from(complete_ms).unwrap_or(i64::MAX)))
                " ago. Its earlier traffic is missing."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_rate_is_not_rounded_to_zero_and_an_unknown_one_is_not_zero() {
        assert_eq!(
            [0.0, 0.01, 2.5, 9.96, 1_204.3].map(per_second),
            ["0/s", "0.1/s", "2.5/s", "10/s", "1,204/s"]
        );
        assert_eq!(rate(Rate::of(None)), "unknown");
        assert_eq!(rate(Rate { known: 12.0, unknown_partitions: 1 }), "at least 12/s");
    }
}
