//! The changes that write a new manifest.

use std::sync::Arc;

use bytes::Bytes;
use highwater_remote::format::{Kind, ListedObject, Manifest, Name, OBJECTS_MAX};

use super::{Summary, Uploader, pending_offsets};
use crate::error::BrokerError;
use crate::replica::RemotePointer;
use crate::tiering::policy::Mode;
use crate::tiering::recovery::{self, Recovered};
use crate::tiering::{TieringError, generations, local_log};

impl Uploader {
    /// Uploads the oldest pending records, and lists them.
    pub(super) async fn upload(&mut self) -> Result<(), TieringError> {
        // Before an object is built for nothing.
        self.host.check_owner().await?;
        if self.listable_object(self.handle.remote_pointer()).is_none() {
            let slots = Arc::clone(&self.slots);
            let _slot = slots.uploads.acquire().await;
            if self.has_upload_failed {
                // Otherwise every retry during an outage would read and hash a whole object.
                let probe = self.next_name();
                self.put(probe, Kind::Object, Bytes::new()).await?;
            }
            let (handle, offsets) = (self.handle.clone(), pending_offsets(&self.handle));
            if offsets.is_empty() {
                return Ok(());
            }
            let (name, size) = (self.next_name(), self.host.policy().object_bytes);
            let build = move || local_log::build_object(&handle, offsets, size, name);
            let (mut object, bytes) = self.blocking(build).await??;
            let stored = self.put(name, Kind::Object, bytes.clone()).await;
            // Returning 64 MiB to the operating system takes milliseconds.
            self.host.spawn_blocking(Box::new(move || drop(bytes)));
            self.has_upload_failed = stored.is_err();
            stored?;
            self.directory.metrics.remote_object_uploaded(object.bytes);
            // A time from a wrong clock would otherwise block retention until it is reached.
            let now_ms = self.host.trusted_time_ms().unwrap_or(i64::MAX);
            object.last_append_time_ms = object.last_append_time_ms.min(now_ms);
            self.uploaded = Some(object);
        }
        self.update_manifest().await
    }

    /// Returns the uploaded object, unless a sweep may have deleted it, or it does not continue the
    /// manifest: a new leader may apply its predecessor's last pointer during its first upload.
    fn listable_object(&self, pointer: Option<RemotePointer>) -> Option<ListedObject> {
        let RemotePointer { manifest, end_offset, .. } = pointer.unwrap_or_default();
        self.uploaded.filter(|object| {
            let is_first = object.base_offset.max(end_offset) <= self.handle.log_start_offset();
            object.name.generation > manifest.generation
                && (is_first || object.base_offset == end_offset)
        })
    }

    /// Commits a manifest with the uploaded object, if any, and without the deleted ones.
    pub(super) async fn update_manifest(&mut self) -> Result<(), TieringError> {
        let slots = Arc::clone(&self.slots);
        let _slot = slots.manifests.acquire().await;
        let pointer = self.handle.remote_pointer();
        let mut manifest = match pointer {
            Some(pointer) => self.committed_manifest(pointer).await?,
            None => Manifest::default(),
        };
        manifest.objects.extend(self.listable_object(pointer));
        self.replace_manifest(pointer, manifest).await
    }

    /// Deletes the records that are only in the store, and unlists all objects.
    pub(super) async fn delete_remote_part(&mut self) -> Result<(), TieringError> {
        // This node may not have seen that tiering was turned on again.
        if self.host.confirmed_mode().await? != Mode::Delete {
            return Ok(());
        }
        self.host.check_owner().await?;
        let pointer = self.handle.remote_pointer();
        let local_start = pointer.map_or(0, |it| it.local_start_offset);
        if self.host.policy().is_mirrored && local_start > self.handle.log_start_offset() {
            return Err(TieringError::Blocked(format!(
                "tiering is off, but the mirrored events before offset {local_start} are only in \
                 the store, and would be deleted once the mirror stops; set \
                 remote.storage.enable=true to keep them"
            )));
        }
        self.trim(local_start).await?;
        self.replace_manifest(pointer, Manifest::default()).await?;
        self.sweep.list_by(self.host.now());
        Ok(())
    }

    /// Replaces a pointer from before a recovery with one to the objects that are left.
    pub(super) async fn adopt(&mut self, pointer: RemotePointer) -> Result<(), TieringError> {
        debug_assert!(self.may_predate_recovery(Some(pointer)), "{pointer:?} needs no adoption");
        self.host.check_owner().await?;
        let slots = Arc::clone(&self.slots);
        let _slot = slots.manifests.acquire().await;
        let recovered = Recovered {
            manifest: pointer.manifest,
            end_offset: pointer.end_offset,
            remote_only: self.handle.log_start_offset()..pointer.local_start_offset,
            listing: self.directory.list().await?,
        };
        let mut adopted = None;
        for name in recovered.candidates() {
            adopted = match self.read_manifest(name).await {
                Err(error) if error.is_data_loss() => None,
                read => recovered.adopt_from(name, read?),
            };
            if adopted.is_some() {
                break;
            }
        }
        let Some(mut manifest) = adopted.or_else(|| recovered.adopt(Manifest::default())) else {
            return Err(TieringError::Blocked(format!(
                "the partition was recovered, but no manifest in {} has all events before offset \
                 {}; restore them, or trim the partition to that offset",
                self.directory.path, pointer.local_start_offset
            )));
        };
        if let Some(whole) = manifest.objects.pop_if(|last| last.end_offset > pointer.end_offset) {
            let (key, name) = (self.directory.key(whole.name, Kind::Object), self.next_name());
            let bytes = self.directory.store.get(&key).await?;
            let cut = move || recovery::prefix(&whole, &bytes, pointer.local_start_offset, name);
            let (object, bytes) =
                self.blocking(cut).await?.map_err(|error| TieringError::Format(key, error))?;
            self.put(name, Kind::Object, bytes).await?;
            manifest.objects.push(object);
        }
        self.trim(manifest.log_start_offset).await?;
        self.replace_manifest(Some(pointer), manifest).await
    }

    /// Writes `manifest` without the objects below the log start offset, and commits it.
    pub(super) async fn replace_manifest(
        &mut self,
        predecessor: Option<RemotePointer>,
        mut manifest: Manifest,
    ) -> Result<(), TieringError> {
        let (policy, log_start) = (self.host.policy(), self.handle.log_start_offset());
        let deleted =
            manifest.objects.iter().take_while(|object| object.end_offset <= log_start).count();
        let mut unlisted: Vec<_> =
            manifest.objects.drain(..deleted).map(|object| (object.name, Kind::Object)).collect();
        unlisted.extend(predecessor.map(|it| (it.manifest, Kind::Manifest)));
        if manifest.objects.len() > OBJECTS_MAX {
            return Err(TieringError::Blocked(format!(
                "the partition has {OBJECTS_MAX} objects, which is the limit; lower its retention \
                 or trim it"
            )));
        }
        if self.may_predate_recovery(predecessor) {
            // The operator may still find a better copy, whose pointer needs the unlisted objects.
            let untrusted = || BrokerError::NotReady { why: "the nodes' clocks disagree".into() };
            let now_ms = self.host.trusted_time_ms().ok_or_else(untrusted)?;
            manifest.sweep_after_ms = now_ms.saturating_add_unsigned(self.timing.delete_after_ms);
        }
        manifest.topic.clone_from(&policy.topic);
        manifest.config.clone_from(&policy.config);
        (manifest.partitions, manifest.log_start_offset) = (policy.partitions, log_start);

        let name = self.next_name();
        let local_start = predecessor.map_or(0, |it| it.local_start_offset).max(log_start);
        let encode = move || {
            let pointer = RemotePointer::for_manifest(name, &manifest, local_start);
            (Summary::new(pointer, &manifest), manifest.encode())
        };
        let (summary, encoded) = self.blocking(encode).await?;
        let key = self.directory.key(name, Kind::Manifest);
        let bytes = encoded.map_err(|error| TieringError::Format(key, error))?;
        self.put(name, Kind::Manifest, bytes).await?;
        self.commit(predecessor, summary.pointer).await?;
        self.summary = Some(summary);
        self.sweep.add_unlisted(unlisted);
        // The orphans of failed attempts have just become garbage.
        self.sweep.list_by(self.host.now() + self.timing.list_delay());
        Ok(())
    }

    fn next_name(&mut self) -> Name {
        let committed = self.handle.remote_pointer().map_or(0, |it| it.manifest.generation);
        self.generation = generations::next(self.generation.max(committed), self.leader_epoch);
        Name { generation: self.generation, random: self.writer_id }
    }
}
