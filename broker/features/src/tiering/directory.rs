//! A partition's manifests and objects in the store.

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use highwater_remote::format::{Kind, Name};
use highwater_remote::{Store, StoreError};

use super::TieringError;
use crate::metrics::Metrics;

/// The most concurrent deletions in one directory.
const DELETES_MAX: usize = 8;

/// A partition's directory. Keys that tiering did not write are ignored.
pub(super) struct Directory {
    pub(super) store: Arc<dyn Store>,
    pub(super) path: String,
    pub(super) metrics: Arc<Metrics>,
}

impl Directory {
    pub(super) fn key(&self, name: Name, kind: Kind) -> String {
        name.key(&self.path, kind)
    }

    /// Lists the directory, oldest generation first.
    pub(super) async fn list(&self) -> Result<Vec<(Name, Kind)>, StoreError> {
        let listed = self.store.list(&self.path).await?;
        let own = listed.iter().filter_map(|it| {
            Name::parse(&it.key).filter(|(name, kind)| self.key(*name, *kind) == it.key)
        });
        Ok(own.collect())
    }

    /// Deletes manifests before objects, so that an interruption leaves no incomplete manifest.
    /// Stops as soon as `check_owner` fails.
    pub(super) async fn delete<'a>(
        &self,
        names: &[(Name, Kind)],
        check_owner: &(dyn Fn() -> BoxFuture<'a, Result<(), TieringError>> + Sync),
    ) -> Result<(), TieringError> {
        for kind in [Kind::Manifest, Kind::Object] {
            let of_kind: Vec<Name> =
                names.iter().filter(|it| it.1 == kind).map(|it| it.0).collect();
            for chunk in of_kind.chunks(DELETES_MAX) {
                check_owner().await?;
                let keys: Vec<String> = chunk.iter().map(|name| self.key(*name, kind)).collect();
                let deletions: Vec<_> = keys.iter().map(|key| self.store.delete(key)).collect();
                for result in join_all(deletions).await {
                    result?;
                    self.metrics.remote_object_deleted();
                }
            }
        }
        Ok(())
    }
}
