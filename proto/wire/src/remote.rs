//! Summaries of a tiered partition's status, so that the CLI and the console agree.

use crate::v1::{PartitionScrub, RemoteDamage, RemotePartitionStatus};

/// The most damaged ranges that a description names.
const RANGES_DESCRIBED_MAX: usize = 3;

impl RemotePartitionStatus {
    /// Whether a leader reported the offsets and sizes.
    pub fn is_known(&self) -> bool {
        self.leader_node_id != 0
    }

    /// Returns the state of the uploads, as users see it.
    pub fn state_name(&self) -> &'static str {
        if !self.is_known() {
            "unknown"
        } else if self.is_stalled {
            "stalled"
        } else if self.is_copy_disabled {
            "paused"
        } else if self.error.is_empty() {
            "ok"
        } else {
            "retrying"
        }
    }
}

impl PartitionScrub {
    /// Returns the state of the objects, as users see it.
    pub fn state_name(&self) -> &'static str {
        if !self.damage.is_empty() {
            "damaged"
        } else if !self.error.is_empty() {
            "unknown"
        } else if self.age_ms.is_none() {
            "unchecked"
        } else {
            "ok"
        }
    }

    /// Describes the damage and its remedies, if there is any.
    pub fn describe_damage(&self) -> Option<String> {
        let named = &self.damage[..self.damage.len().min(RANGES_DESCRIBED_MAX)];
        let (first, last) = (named.first()?, named.last()?);
        let mut parts: Vec<String> = named.iter().map(RemoteDamage::describe).collect();
        let counted = named.iter().map(|range| range.objects).fold(0, u64::saturating_add);
        match self.damaged_objects.saturating_sub(counted) {
            0 => {}
            1 => parts.push("1 more object".to_owned()),
            others => parts.push(format!("{others} more objects")),
        }
        let remedy = if first.start_offset < self.local_start_offset {
            format!(
                "put back a copy, or trim the partition to offset {}, which also deletes all \
                 earlier events",
                last.end_offset
            )
        } else if first.is_manifest {
            "the nodes keep these events; put back a copy, or turn tiering off and on to upload \
             them again"
                .to_owned()
        } else {
            "the nodes keep these events until the store has them again".to_owned()
        };
        // A leader that uses the wrong store finds no manifest, although nothing is lost.
        let caution = match first.is_manifest {
            true => format!(
                "first confirm with 'broker-cli remote check' that all nodes use one store; run \
                 'broker-cli remote rebuild-manifest {}'; if that fails, ",
                first.key
            ),
            false => String::new(),
        };
        Some(format!("{}; {caution}{remedy}", parts.join(", ")))
    }
}

impl RemoteDamage {
    fn describe(&self) -> String {
        let Self { start_offset, end_offset, cause, key, objects, .. } = self;
        let subject = match objects {
            0 | 1 => format!("{key} is"),
            _ => format!("{objects} objects from {key} on are"),
        };
        format!("offsets {start_offset} to {} ({subject} {cause})", end_offset.saturating_sub(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trim_is_suggested_only_for_events_that_no_node_has() {
        let (cause, key) = ("missing".to_owned(), "a.events".to_owned());
        let (start_offset, end_offset) = (10, 20);
        let range =
            RemoteDamage { start_offset, end_offset, cause, key, objects: 1, is_manifest: false };
        let mut scrub =
            PartitionScrub { damaged_objects: 3, damage: vec![range], ..Default::default() };
        assert_eq!(
            scrub.describe_damage().unwrap(),
            "offsets 10 to 19 (a.events is missing), 2 more objects; the nodes keep these events \
             until the store has them again"
        );
        scrub.local_start_offset = 20;
        assert!(scrub.describe_damage().unwrap().contains("trim the partition to offset 20"));
    }
}
