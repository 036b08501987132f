//! Remembers topics whose explicit creation was rejected, so that they are not created
//! automatically on first use.
//!
//! A name stays until the topic is created explicitly. It does not expire, because the application
//! that wanted other settings may publish its first event days later.

use highwater_wire::internal::MetadataOutcome;

use super::Metadata;

/// Maximum number of names. On overflow, the one that was rejected longest ago is removed.
const REJECTED_TOPICS_MAX: usize = if cfg!(test) { 4 } else { 10_000 };

impl Metadata {
    /// Whether a topic of this name may be created on first use.
    pub(crate) fn may_auto_create(&self, name: &str) -> bool {
        !self.rejected_topics.contains_key(name) && !self.mirrors.reserves(name)
    }

    pub(super) fn reject_topic(&mut self, index: u64, name: &str) -> MetadataOutcome {
        if !self.topics.contains_key(name) {
            let rejection_order = self.id_floor + index;
            self.rejected_topics.insert(name.to_owned(), rejection_order);
        }
        if self.rejected_topics.len() > REJECTED_TOPICS_MAX
            && let Some((oldest, _)) = self.rejected_topics.iter().min_by_key(|it| it.1).cloned()
        {
            self.rejected_topics.remove(&oldest);
        }
        MetadataOutcome::default()
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::metadata_command::Command;
    use highwater_wire::internal::{CreateTopic, DeleteTopic, RejectTopic};

    use super::super::tests::{apply, create, machine};
    use crate::replica::StateMachine;

    fn reject(name: &str) -> Command {
        Command::RejectTopic(RejectTopic { name: name.into() })
    }

    fn auto_create(name: &str) -> Command {
        let Command::CreateTopic(create) = create(name, name, &[1]) else { unreachable!() };
        Command::CreateTopic(CreateTopic { is_automatic: true, ..create })
    }

    #[test]
    fn rejected_topic_is_not_created_automatically_until_it_was_created_explicitly() {
        let mut machine = machine();
        apply(&mut machine, 6, reject("a"));
        machine.restore(6, &machine.image()).unwrap();
        assert_eq!(apply(&mut machine, 7, auto_create("a")).reason, "UNKNOWN_TOPIC");
        assert_eq!(apply(&mut machine, 8, create("a", "explicit", &[1])).reason, "");
        // A rejection is not recorded if the topic exists.
        apply(&mut machine, 9, reject("a"));
        let delete = DeleteTopic { name: "a".into(), id: "explicit".into() };
        apply(&mut machine, 10, Command::DeleteTopic(delete));
        assert_eq!(apply(&mut machine, 11, auto_create("a")).reason, "");
    }

    #[test]
    fn name_that_was_rejected_longest_ago_is_evicted() {
        let mut machine = machine();
        for (index, name) in (6..).zip(["a", "b", "c", "d", "a", "e"]) {
            apply(&mut machine, index, reject(name));
        }
        assert!(machine.state.rejected_topics.keys().eq(["a", "c", "d", "e"]));
    }
}
