//! The resource types of a permission, including those that [`v1::ResourceKind`] cannot name.
//!
//! The generated enum is exhaustive, so a new variant would break programs that match on it. A
//! protobuf enum field holds any number, though, and an older broker rejects a permission with a
//! number that it does not know.

use crate::v1;

/// The request header with which a `ListUsers` caller declares the highest [`ResourceType`] that it
/// understands, as a number. Permissions of a later type are returned as text, in `other_rights`.
/// Without the header, the highest is [`ResourceType::Cluster`].
pub const KIND_MAX_HEADER: &str = "highwater-resource-kind-max";

/// The type of resource that a permission applies to, by its number in [`v1::Right::kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResourceType {
    /// A topic.
    Topic = 1,
    /// A consumer group, or a service in the registry.
    Group = 2,
    /// The cluster; it has no name.
    Cluster = 3,
    /// A transaction's name: Kafka's transactional ID.
    Transaction = 4,
    /// A work queue.
    Queue = 5,
    /// A subject in the schema registry.
    Subject = 6,
}

impl ResourceType {
    /// Every type.
    pub const VALUES: &[Self] =
        &[Self::Topic, Self::Group, Self::Queue, Self::Transaction, Self::Subject, Self::Cluster];
    /// The type with the highest number.
    pub const MAX: Self = Self::Subject;

    /// Returns a permission's type, or `None` if this version does not know it.
    pub fn of(right: &v1::Right) -> Option<Self> {
        Self::VALUES.iter().copied().find(|value| i32::from(*value) == right.kind)
    }

    /// Returns the type that has this [name](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        Self::VALUES.iter().copied().find(|value| value.name() == name)
    }

    /// The name that users type.
    pub fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Cluster => "cluster",
            Self::Transaction => "transaction",
            Self::Queue => "queue",
            Self::Subject => "subject",
        }
    }
}

impl From<ResourceType> for i32 {
    fn from(value: ResourceType) -> Self {
        value as Self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::ResourceKind::{Cluster, Group, Topic};

    #[test]
    fn numbers_extend_the_released_enum() {
        let released = |value: &ResourceType| v1::ResourceKind::try_from(i32::from(*value)).ok();
        let found: Vec<_> = ResourceType::VALUES.iter().map(released).collect();
        assert_eq!(found, [Some(Topic), Some(Group), None, None, None, Some(Cluster)]);
        let highest = ResourceType::VALUES.iter().copied().map(i32::from).max();
        assert_eq!(highest, Some(ResourceType::MAX.into()));
    }
}
