//! The one type for everything that health, balancing and previews report (ADR 132).

mod board;
mod count;
mod kinds;

use std::fmt::Display;

pub use board::FindingBoard;
pub use count::Count;
use highwater_wire::shell;
pub use highwater_wire::v1::FindingSeverity as Severity;
use highwater_wire::v1::{self, RemedyAction};
pub use kinds::Kind;

use crate::ids::NodeId;

/// The most topics that a finding names. The rest are only counted.
const TOPICS_NAMED_MAX: usize = 5;

/// What a finding can be about.
pub trait Subject: Display {
    /// Returns its type and its name.
    fn identify(&self) -> (&'static str, &str);
}

/// Stands for the node that posts a finding to its board.
pub const THIS_NODE: NodeId = 0;

/// A step of a remedy.
#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    /// Run `broker-cli` with these arguments, none of which contains a space.
    Run(&'a str),
    Start(NodeId),
    StartEmpty(NodeId),
    /// Add a node to the rack of this one, or anywhere for 0.
    AddNode(NodeId),
    RepairNetwork(NodeId),
    RepairDisk(NodeId),
    Reconfigure(NodeId),
}

impl From<Step<'_>> for v1::RemedyStep {
    fn from(step: Step<'_>) -> Self {
        let mut message = Self::default();
        let (action, node) = match step {
            Step::Run(arguments) => {
                message.arguments = arguments.split(' ').map(str::to_owned).collect();
                (RemedyAction::Run, 0)
            }
            Step::Start(node) => (RemedyAction::StartNode, node),
            Step::StartEmpty(node) => (RemedyAction::StartEmpty, node),
            Step::AddNode(node) => (RemedyAction::AddNode, node),
            Step::RepairNetwork(node) => (RemedyAction::RepairNetwork, node),
            Step::RepairDisk(node) => (RemedyAction::RepairDisk, node),
            Step::Reconfigure(node) => (RemedyAction::Reconfigure, node),
        };
        (message.action, message.node_id) = (action.into(), node);
        message
    }
}

/// A finding, while it is being built.
#[derive(Clone, Debug)]
#[must_use]
pub struct Finding {
    pub kind: Kind,
    pub message: v1::HealthFinding,
    /// The affected topics, which the reader may not be allowed to see.
    topics: Vec<String>,
}

impl Kind {
    /// Returns a finding about the whole cluster.
    pub fn of_cluster(self, cause: impl Into<String>) -> Finding {
        let mut message = v1::HealthFinding {
            kind: self.name().to_owned(),
            cause: cause.into(),
            ..Default::default()
        };
        message.set_severity(self.severity());
        Finding { kind: self, message, topics: Vec::new() }.named("cluster", "")
    }

    pub fn of_node(self, node: NodeId, cause: impl Into<String>) -> Finding {
        self.of_cluster(cause).named("node", &node.to_string())
    }

    pub fn of_topic(self, topic: &str, cause: impl Into<String>) -> Finding {
        self.of_cluster(cause).named("topic", topic)
    }

    /// Whether a finding, which may come from a node of another version, has this kind.
    pub fn matches(self, finding: &v1::HealthFinding) -> bool {
        finding.kind == self.name()
    }
}

impl Finding {
    pub fn new(kind: Kind, subject: impl Subject, cause: impl Into<String>) -> Self {
        let (resource, name) = subject.identify();
        kind.of_cluster(cause).named(resource, name)
    }

    /// Returns a finding whose cause is the subject, followed by `predicate`.
    pub fn about(kind: Kind, subject: impl Subject, predicate: &str) -> Self {
        let cause = format!("{subject} {predicate}");
        Self::new(kind, subject, cause)
    }

    /// Reports that `what` could not be checked.
    pub fn unchecked(subject: impl Subject, what: &str) -> Self {
        Self::new(Kind::Unchecked, subject, format!("{what} could not be checked"))
    }

    /// Attributes the finding to something that has no permissions of its own, such as a node.
    pub fn named(mut self, resource: &str, name: &str) -> Self {
        (self.message.resource, self.message.name) = (resource.to_owned(), name.to_owned());
        self
    }

    /// Says what to do, for people.
    pub fn advise(mut self, advice: impl Into<String>) -> Self {
        self.message.advice = advice.into();
        self
    }

    /// Adds a way to resolve the finding, after the less drastic ones. One without steps is ignored.
    pub fn remedy<'a>(mut self, steps: impl IntoIterator<Item = Step<'a>>) -> Self {
        let remedy = v1::Remedy { steps: steps.into_iter().map(Into::into).collect() };
        self.message.remedies.extend(Some(remedy).filter(|it| !it.steps.is_empty()));
        self
    }

    /// Sets whether waiting cannot end the finding.
    pub fn needs_operator(mut self, needs_operator: bool) -> Self {
        self.message.needs_operator = needs_operator;
        self
    }

    pub fn count(mut self, count: Count) -> Self {
        (self.message.count, self.message.is_lower_bound) = (count.value(), count.is_partial);
        self
    }

    /// Suggests a subcommand of `broker-cli` that shows more. Its last argument is the subject.
    pub fn command(mut self, subcommand: &str) -> Self {
        let name = &self.message.name;
        self.message.command = match subcommand.ends_with('=') {
            true => format!("broker-cli {subcommand}{}", shell::quote(name)),
            false => shell::command(&format!("broker-cli {subcommand}"), name, ""),
        };
        self
    }

    pub(crate) fn in_topics(self, topics: Vec<String>) -> Self {
        Self { topics, ..self }
    }

    /// Returns the message for a reader to whom each topic has its `name`.
    pub fn reported(&self, name: impl Fn(&str) -> String) -> v1::HealthFinding {
        let mut message = self.message.clone();
        if !self.topics.is_empty() {
            message.cause += &format!(" (topics: {})", list_topics(&self.topics, name));
        }
        message
    }
}

/// Returns a number, followed by a noun whose plural ends in `s`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    Count::new(number as u64, false).of(noun)
}

/// Formats node IDs as a comma-separated list.
pub(crate) fn format_list(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    ids.join(", ")
}

/// Names the first topics, and counts the others.
pub(crate) fn list_topics(topics: &[String], name: impl Fn(&str) -> String) -> String {
    let mut names: Vec<String> = topics.iter().take(TOPICS_NAMED_MAX).map(|it| name(it)).collect();
    if topics.len() > names.len() {
        names.push(format!("and {} more", topics.len() - names.len()));
    }
    names.join(", ")
}

/// Sorts by kind, and then by descending count.
pub fn sort(findings: &mut [Finding]) {
    findings.sort_by_key(|it| (it.kind, std::cmp::Reverse(it.message.count)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_quotes_the_name() {
        let finding = Kind::GroupStuck.of_cluster("").named("group", "-a $(b)");
        let command = finding.command("group describe").message.command;
        assert_eq!(command, "broker-cli group describe -- '-a $(b)'");
    }

    #[test]
    fn finding_with_an_unknown_count_is_incomplete() {
        let message = Kind::QueueStuck.of_cluster("").count(None.into()).message;
        assert_eq!((message.count, message.is_complete()), (None, false));
    }
}
