//! The groups that an identity provider's token lists for its user (ADR 122).

use std::sync::Arc;

use serde::{Serialize, Serializer};

use super::rights::ANY;

/// The type of the principals that name a group, as in `Group:analysts`.
pub const GROUP_PREFIX: &str = "Group:";

/// The most groups of one user. Microsoft Entra puts up to 200 into a token.
const GROUPS_MAX: usize = 256;
/// The most bytes in the names of one user's groups.
const GROUPS_BYTES_MAX: usize = 16 << 10;

/// A user's groups, each as its principal. Cheap to clone. Serializes as a list of names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct UserGroups(Arc<[String]>);

/// A list of groups exceeds a limit. It is never truncated, because that could evade a deny rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{count} groups with {bytes} bytes exceed the limit of {GROUPS_MAX} groups or {GROUPS_BYTES_MAX} bytes"
)]
pub struct TooManyGroups {
    count: usize,
    bytes: usize,
}

impl UserGroups {
    /// Sorts the names and removes duplicates. It also removes `*`, so that `Group:*` never matches.
    pub fn from_names(mut names: Vec<&str>) -> Result<Self, TooManyGroups> {
        names.retain(|name| !name.is_empty() && *name != ANY);
        names.sort_unstable();
        names.dedup();
        let bytes = names.iter().map(|name| name.len()).sum();
        if names.len() > GROUPS_MAX || bytes > GROUPS_BYTES_MAX {
            return Err(TooManyGroups { count: names.len(), bytes });
        }
        Ok(Self(names.into_iter().map(|name| [GROUP_PREFIX, name].concat()).collect()))
    }

    /// Restores the result of [`Self::principals`], which a node has stored or forwarded.
    pub fn from_principals(principals: &[String]) -> Self {
        Self(principals.into())
    }

    pub fn principals(&self) -> &[String] {
        &self.0
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|principal| principal.strip_prefix(GROUP_PREFIX))
    }
}

impl Serialize for UserGroups {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.names())
    }
}
