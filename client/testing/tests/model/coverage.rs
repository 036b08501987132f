//! Counts how often each option, behaviour and situation occurred.

use std::collections::BTreeMap;
use std::fmt;

use crate::scenario::{Scenario, Step};

#[derive(Debug, Default)]
pub(crate) struct Coverage(BTreeMap<String, usize>);

impl Coverage {
    pub(crate) fn count(&mut self, label: impl Into<String>) {
        *self.0.entry(label.into()).or_default() += 1;
    }

    pub(crate) fn merge(&mut self, other: Self) {
        for (label, count) in other.0 {
            *self.0.entry(label).or_default() += count;
        }
    }

    pub(crate) fn count_scenario(&mut self, scenario: &Scenario) {
        let options = scenario.options;
        self.count(format!("source: {:?}", options.source));
        self.count(format!("concurrency: {:2}", options.concurrency));
        self.count(format!("start: {:?}", options.start));
        self.count(format!("static ID: {}", options.has_static_id));
        self.count(format!("exactly once: {}", options.is_exactly_once));
        self.count(format!("breaker: {:?}", options.breaker));
        self.count(format!("unhandled: {:?}", options.unhandled));
        self.count(format!("failures_max: {}", options.failures_max));
        self.count(format!("retries set on the queue: {}", options.has_queue_retries));
        self.count(match scenario.topics.len() {
            1 => "topics:  1",
            2..=4 => "topics:  2 to 4",
            5..=32 => "topics:  5 to 32",
            _ => "topics: 33 to 40",
        });
        if let Some(mistake) = scenario.mistake {
            self.count(format!("mistake: {mistake:?}"));
        }
        for job in &scenario.jobs {
            self.count(format!("job: {:?}", job.behaviour));
            self.count(format!("output: {:?}", job.output));
        }
    }

    /// Counts a step that begins while `instances` are running.
    pub(crate) fn count_step(&mut self, step: &Step, instances: usize) {
        self.count(match step {
            Step::Start(_) if instances > 0 => "step: start a second instance",
            Step::Start(_) => "step: start",
            Step::Stop(..) => "step: stop",
            Step::Kill(_) => "step: kill",
            Step::Publish(_) if instances == 0 => "step: publish while no instance runs",
            Step::AddPartition { .. } => "step: add a partition",
            Step::Sleep(time) if time.as_secs() > 0 => "step: run long jobs",
            _ => return,
        });
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(label, count)| writeln!(f, "{count:9}  {label}"))
    }
}
