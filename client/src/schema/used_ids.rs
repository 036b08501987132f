//! The schema IDs that are used although no version has them.

use std::collections::BTreeMap;

use highwater_wire::schema::{Guid, REMOVED_PER_MESSAGE_MAX};
use highwater_wire::v1;

use super::registry::Schemas;
use crate::error::AdminError;
use crate::types::required;
use crate::unary::RetryMode;

/// What a copy of a registry needs besides its versions, so that it reissues no ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsedIds {
    /// New schemas get the IDs above this one.
    pub highest: i32,
    /// Once no ID is left above `highest`, new schemas get the free IDs above this one. 0 until then.
    pub overflow: i32,
    /// The permanently deleted schemas, by ID.
    pub removed: BTreeMap<i32, RemovedSchema>,
}

/// What remains of a permanently deleted schema.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemovedSchema {
    /// Its GUID.
    pub guid: Guid,
    /// An opaque text by which the registry recognises the schema if it is registered again.
    pub fingerprint: String,
}

impl RemovedSchema {
    /// Rebuilds a value that [`Schemas::used_ids`] returned.
    pub fn new(guid: Guid, fingerprint: impl Into<String>) -> Self {
        Self { guid, fingerprint: fingerprint.into() }
    }

    fn to_wire(&self) -> v1::RemovedSchema {
        v1::RemovedSchema { guid: self.guid.to_string(), fingerprint: self.fingerprint.clone() }
    }
}

impl Schemas {
    /// Returns the registry's used IDs. Needs a permission on the subject `*`.
    pub async fn used_ids(&self) -> Result<UsedIds, AdminError> {
        let mut used = UsedIds::default();
        loop {
            let known = used.removed.len();
            let after = used.removed.keys().next_back().copied().unwrap_or(0);
            let request = v1::SchemaIdServiceListRequest { after };
            let page = self.admin.call(RetryMode::Always, request).await?;
            let ids = required(page.ids, "list of IDs")?;
            (used.highest, used.overflow) = (ids.highest_id, ids.overflow_id);
            for (id, v1::RemovedSchema { guid, fingerprint }) in ids.removed {
                let guid = required(Guid::parse(&guid), "GUID")?;
                used.removed.insert(id, RemovedSchema { guid, fingerprint });
            }
            if !page.has_more || used.removed.len() == known {
                return Ok(used);
            }
        }
    }

    /// Marks IDs as used, so that no new schema gets one. It lowers no counter, and changes no ID
    /// that the registry knows. Needs `admin` on the subject `*`.
    pub async fn reserve_ids(&self, used: &UsedIds) -> Result<(), AdminError> {
        let mut remaining = used.removed.iter();
        loop {
            let page = remaining.by_ref().take(REMOVED_PER_MESSAGE_MAX);
            let removed = page.map(|(id, schema)| (*id, schema.to_wire())).collect();
            let ids =
                v1::UsedSchemaIds { highest_id: used.highest, overflow_id: used.overflow, removed };
            let request = v1::SchemaIdServiceReserveRequest { ids: Some(ids) };
            self.admin.call(RetryMode::Always, request).await?;
            if remaining.len() == 0 {
                return Ok(());
            }
        }
    }
}
