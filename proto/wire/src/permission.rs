//! The names of the resource types of a permission.

use crate::v1::ResourceKind;

impl ResourceKind {
    /// Every type.
    pub const VALUES: &[Self] =
        &[Self::Topic, Self::Group, Self::Queue, Self::Transaction, Self::Subject, Self::Cluster];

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
            Self::Unspecified => "?",
        }
    }
}
