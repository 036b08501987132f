//! Adds up the nodes' series of one topic, consumer group or queue, for its charts.

use futures::future::join_all;
use highwater_wire::internal::{
    GetStatisticsRequest, HistoryQuery, Measure, NodeHistory, Series, TopicProducer,
};

use super::series::Owner;
use crate::access::{Principal, Resource, Right};
use crate::error::{BrokerError, QueueErrorKind};
use crate::service::monitoring::MonitoringService;
use crate::service::producers;

/// The most producers that a topic's history lists.
const PRODUCERS_LISTED_MAX: usize = 100;

/// The topic, consumer group or queue whose history is requested.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    Topic(&'a str),
    Group(&'a str),
    Queue(&'a str),
}

/// The last hour of a topic, consumer group or queue.
#[derive(Debug, Default)]
pub struct History {
    /// Why the series may be too low, as a sentence.
    pub caveat: Option<String>,
    /// A topic's producers, the busiest first.
    pub producers: Vec<TopicProducer>,
    /// The series of all nodes, each ending at the present.
    shares: Vec<Series>,
    samples: usize,
    /// How many of the newest samples include every node.
    complete_samples: usize,
}

impl History {
    fn new(shares: Vec<Series>, has_all_nodes: bool) -> Self {
        let lengths = || shares.iter().map(|it| it.values.len());
        let samples = lengths().max().unwrap_or(0);
        let shortest = lengths().min().unwrap_or(0);
        let (complete_samples, caveat) = if !has_all_nodes {
            (0, Some("A node is down or runs an older version. Its share is missing."))
        } else if shortest + 1 < samples {
            (shortest, Some("A node has started within this period. Its earlier share is missing."))
        } else {
            // The nodes of a new cluster begin to sample at slightly different times.
            (samples, None)
        };
        let caveat = caveat.map(str::to_owned);
        Self { caveat, producers: Vec::new(), shares, samples, complete_samples }
    }

    /// Returns a measure's values, oldest first. A sum of zero is unknown if a share is missing.
    pub fn series(&self, measure: Measure) -> Vec<Option<f64>> {
        let shares = || self.shares.iter().filter(|it| it.measure() == measure);
        let value = |age: usize| {
            let values = shares().filter_map(|it| it.values.iter().nth_back(age));
            let sum = values.fold(0.0, |sum, value| sum + f64::from(*value));
            (sum > 0.0 || (sum == 0.0 && age < self.complete_samples)).then_some(sum)
        };
        (0..self.samples).rev().map(value).collect()
    }
}

impl MonitoringService {
    /// Returns the last hour of `subject`. Requires `see` on it.
    pub async fn history(
        &self,
        principal: &Principal,
        subject: Subject<'_>,
    ) -> Result<History, BrokerError> {
        let view = self.node.shared_view();
        let mut query = HistoryQuery::default();
        match subject {
            Subject::Topic(name) => {
                let topic = self.partitions.topic_for(principal, name)?;
                (query.topic, query.topic_id) = (topic.name.clone(), topic.id.clone());
            }
            Subject::Queue(name) => {
                self.authorizer.authorize(principal, Right::See, Resource::Queue(name))?;
                let queue = view.queues.get(name).ok_or_else(|| QueueErrorKind::unknown(name))?;
                (query.queue_id, query.topic_id) = (queue.id, queue.topic_id.clone());
            }
            Subject::Group(name) => {
                self.authorizer.authorize(principal, Right::See, Resource::Group(name))?;
                name.clone_into(&mut query.group);
            }
        }
        let request = GetStatisticsRequest { history: Some(query), ..Default::default() };
        let requests = view.nodes.values().map(|node| self.request_report(node, request.clone()));
        let reports = join_all(requests).await.into_iter().filter_map(|it| it?.1.history);
        let (series, senders): (Vec<_>, Vec<_>) =
            reports.map(|it| (it.series, it.producers)).unzip();

        let has_all_nodes = series.len() == view.nodes.len();
        let mut is_visible = self.authorizer.topic_filter(principal);
        let shares = series.into_iter().flatten();
        let shares = shares.filter(|it| it.topic.is_empty() || is_visible(&it.topic));
        let sees_cluster = self.authorizer.may_see(principal, Resource::Cluster);
        let senders = senders.into_iter().flatten();
        let mut producers =
            producers::merge(senders.filter(|it| sees_cluster || it.user == principal.name()));
        producers.truncate(PRODUCERS_LISTED_MAX);
        Ok(History { producers, ..History::new(shares.collect(), has_all_nodes) })
    }

    /// Returns this node's share of a history.
    pub(super) fn history_here(&self, query: HistoryQuery) -> NodeHistory {
        use Measure::{
            Consumed, Failed, HeldBack, InFlight, Lag, Published, Read, Ready, Unfinished,
        };
        let HistoryQuery { topic, topic_id, group, queue_id } = query;
        let view = self.node.shared_view();
        let found = view.topics.get(&topic).filter(|it| it.id == topic_id);
        let producers = found.map(|it| self.monitor.producers.of_topic(it, self.clock.wall_ms()));
        let store = self.monitor.series.lock();
        let mut series = Vec::new();
        let mut select = |owner: Owner, measures: &[Measure]| {
            series.extend(measures.iter().map(|measure| store.get(&owner, *measure)));
        };
        if !group.is_empty() {
            // The series without a topic shows how far back this node's samples go.
            for topic in store.topics_of(&group).into_iter().chain([""]) {
                select(Owner::Group(group.clone(), topic.to_owned()), &[Lag, HeldBack, Consumed]);
            }
        } else if topic.is_empty() {
            select(Owner::Topic(topic_id), &[Published]);
            select(Owner::Queue(queue_id), &[Ready, InFlight, Unfinished, Consumed, Failed]);
        } else {
            select(Owner::Topic(topic_id), &[Published, Consumed, Read]);
        }
        NodeHistory { series, producers: producers.unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_aligned_at_the_present_and_a_missing_one_is_not_zero() {
        let share = |values: &[f32]| Series {
            measure: Measure::Lag.into(),
            values: values.to_vec(),
            ..Default::default()
        };
        let shares = vec![share(&[0.0, 4.0, 1.0, 0.0, 1.0]), share(&[f32::NAN, 0.0, 2.0])];
        let restarted = History::new(shares.clone(), true);
        assert_eq!(restarted.series(Measure::Lag), [None, Some(4.0), None, Some(0.0), Some(3.0)]);
        assert!(restarted.caveat.is_some());
        assert_eq!(History::new(shares, false).series(Measure::Lag)[3], None);
        assert_eq!(History::new(vec![share(&[0.0]), share(&[])], true).caveat, None);
    }
}
