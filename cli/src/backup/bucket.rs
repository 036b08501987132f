//! A backup in an object store, which has neither locks nor renames (ADR 92).
//!
//! Only the runs that `backup.json` lists exist. Every committed run stays restorable because:
//!
//! 1. A command replaces `backup.json` only if it is the one that the command started from. Each
//!    has a random revision, so an earlier ETag never returns.
//! 2. Data files have random names, so no write or deletion can hit a later run's file.
//! 3. `prune` deletes only what it listed before it replaced `backup.json`. The `create` that
//!    uploaded such a file has either committed before `prune` started, or can no longer commit.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use highwater_remote::{ETag, ErrorKind, ObjectInfo, StoreError, check_conditional_writes};
use serde::Serialize;

use super::manifest::{
    self, DataFile, DecodeError, FORMAT, INDEX, Index, RUNS, Run, RunFile, TOPICS,
};
use super::remote::{CONCURRENT_REQUESTS, Remote};
use super::{Access, Checked, Damage, ReadError, no_backup, unique_name};
use crate::failure::Failure;
use crate::output::{count, notice};

/// Starts the name of the object in `runs/` that tests the store's conditional writes.
const PROBE: &str = ".probe-";
const LEFTOVERS_HINT: &str = "the runs are deleted; the next prune deletes their remaining files";

/// A backup as it was when the command opened it.
pub(super) struct Bucket {
    remote: Remote,
    pub(super) index: Result<Index, Damage>,
    /// The tag of `backup.json`; `None` if it is missing.
    etag: Option<ETag>,
    pub(super) runs: BTreeSet<u64>,
    /// The objects in `runs/`, and for a writer those in `topics/`.
    listing: BTreeMap<String, ObjectInfo>,
}

impl Bucket {
    pub(super) async fn open(remote: Remote, access: Access) -> Result<Self, Failure> {
        let mut stored = read_index(&remote).await?;
        // A corrupt index is replaced, so rule out that it was only corrupted in transit.
        if stored.as_ref().is_some_and(|(text, _)| manifest::decode_index(text).is_err()) {
            stored = read_index(&remote).await?;
        }
        let (text, etag) = stored.unzip();
        let mut index = match text.map(|text| manifest::decode_index(&text)) {
            None => Err(remote.damage(INDEX, "the file is missing")),
            Some(Err(DecodeError::Corrupt(problem))) => Err(remote.damage(INDEX, problem)),
            Some(Err(DecodeError::NewerFormat(format))) => {
                return Err(
                    ReadError::newer_format(format!("{}/{INDEX}", remote.url), format).into()
                );
            }
            Some(Ok(index)) if index.format == 1 => {
                let message = format!("{}/{INDEX} has format 1", remote.url);
                return Err(Failure::error(message).hint("download the backup to a directory"));
            }
            Some(Ok(index)) => Ok(index),
        };
        let mut objects = remote.store.list(RUNS).await?;
        // A manifest follows its commit. So a later one means that another command has just
        // committed, or that an old copy of the index was put back.
        let newest = objects.iter().filter_map(|object| run_number(&object.key)).max().unwrap_or(0);
        if index.as_ref().is_ok_and(|index| index.last_run < newest)
            && read_index(&remote).await?.map(|(_, current)| current) == etag
        {
            index =
                Err(remote.damage(INDEX, format!("it is an old copy, from before run {newest}")));
        }
        if access != Access::Read || index.is_err() {
            objects.extend(remote.store.list(TOPICS).await?);
        }
        let runs = match &index {
            Ok(index) => index.runs.iter().copied().collect(),
            Err(_) => objects.iter().filter_map(|object| run_number(&object.key)).collect(),
        };
        let listing = objects.into_iter().map(|object| (object.key.clone(), object)).collect();
        let bucket = Self { remote, index, etag, runs, listing };
        match &bucket.index {
            _ if !bucket.runs.is_empty() => Ok(bucket),
            Err(damage) if bucket.etag.is_some() || !bucket.data_files().is_empty() => {
                Err(Failure::from(damage.clone()).hint(
                    "nothing was changed; restore a copy of that file, or use another prefix",
                ))
            }
            _ if access == Access::Create => Ok(bucket),
            _ => Err(no_backup(&bucket.remote.url)),
        }
    }

    fn indexed_run(&self) -> Option<&Run> {
        self.index.as_ref().ok().map(|index| &index.newest).filter(|run| run.number > 0)
    }

    pub(super) async fn load(&self, number: u64) -> Checked<Run> {
        match self.indexed_run().filter(|run| run.number == number) {
            Some(run) => Ok(Ok(run.clone())),
            None => self.read_manifest(number).await,
        }
    }

    pub(super) async fn check_manifest(&self, number: u64) -> Checked<()> {
        // The newest run's copy is written after its commit.
        let is_indexed = self.indexed_run().is_some_and(|run| run.number == number);
        if is_indexed && !self.listing.contains_key(&manifest::run_path(number)) {
            return Ok(Ok(()));
        }
        Ok(self.read_manifest(number).await?.map(drop))
    }

    async fn read_manifest(&self, number: u64) -> Checked<Run> {
        let key = manifest::run_path(number);
        let file = format!("{}/{key}", self.remote.url);
        ReadError::separate(self.remote.get(&key).await.and_then(|text| {
            manifest::decode_run(&text, number).map_err(|error| error.in_file(file))
        }))
    }

    pub(super) async fn check_not_pruned(&self) -> Result<(), Failure> {
        // Without a newer index, there is no evidence of a prune.
        let Ok(Some(current)) = self.current_index().await else { return Ok(()) };
        match self.runs.iter().find(|number| !current.runs.contains(number)) {
            None => Ok(()),
            Some(number) => {
                Err(Failure::error(format!("run {number} was pruned while this command ran"))
                    .hint("run the command again"))
            }
        }
    }

    async fn current_index(&self) -> Result<Option<Index>, StoreError> {
        Ok(read_index(&self.remote).await?.and_then(|(text, _)| manifest::decode_index(&text).ok()))
    }

    /// Returns the tag of a data file, if it exists and has the right size.
    pub(super) fn etag_of(&self, file: &DataFile) -> Option<String> {
        let object = self.listing.get(&file.path).filter(|object| object.size == file.bytes)?;
        Some(object.etag.0.clone())
    }

    pub(super) fn data_files(&self) -> Vec<(String, u64)> {
        let is_data = |key: &str| manifest::is_data_path(key) && key.ends_with(".log");
        let objects = self.listing.values().filter(|object| is_data(&object.key));
        objects.map(|object| (object.key.clone(), object.size)).collect()
    }

    fn last_run(&self) -> u64 {
        let indexed = self.index.as_ref().map_or(0, |index| index.last_run);
        self.runs.last().map_or(indexed, |last| indexed.max(*last))
    }

    /// Prepares the next run, and returns its number.
    pub(super) async fn begin(&mut self) -> Result<u64, Failure> {
        self.probe().await?;
        if self.etag.is_none() && self.runs.is_empty() {
            // An empty index distinguishes the data of an interrupted first run from data whose
            // manifests were lost.
            self.replace_index(Run::default(), 0).await?;
            self.print_store_warning();
        }
        Ok(self.last_run().saturating_add(1))
    }

    async fn probe(&self) -> Result<(), StoreError> {
        let attempt = || async {
            let key = format!("{RUNS}/{PROBE}{}", unique_name());
            check_conditional_writes(&*self.remote.store, &key).await
        };
        self.remote.retry(attempt).await
    }

    pub(super) async fn commit(mut self, run: &Run) -> Result<(), Failure> {
        self.preserve_indexed_run().await?;
        self.runs.insert(run.number);
        self.replace_index(run.clone(), run.number).await?;
        // Not before the commit, which decides whose run has this number.
        if let Err(failure) = self.write_manifest(run).await {
            notice(&format!("warning: {}; the next run writes that copy", failure.message()));
        }
        Ok(())
    }

    pub(super) async fn prune(
        mut self,
        runs: &[u64],
        files: &[(String, u64)],
        newest: Run,
    ) -> Result<(), Failure> {
        // Replacing the index would needlessly fail a concurrent `create`.
        if runs.is_empty() && files.is_empty() {
            return Ok(());
        }
        self.probe().await?;
        let last_run = self.last_run();
        self.runs.retain(|number| !runs.contains(number));
        self.replace_index(newest, last_run).await?;
        self.print_store_warning();
        let is_obsolete = |key: &&String| {
            run_number(key).is_some_and(|number| number <= last_run && !self.runs.contains(&number))
        };
        let manifests = self.listing.keys().filter(is_obsolete);
        let denials = self.delete(manifests.chain(files.iter().map(|(key, _)| key))).await?;
        // Every command leaves a probe that is too young for a store with a minimum retention.
        let probes = format!("{RUNS}/{PROBE}");
        self.delete(self.listing.keys().filter(|key| key.starts_with(&probes))).await?;
        let remaining = count(denials.len(), "file");
        match denials.into_iter().next() {
            Some(error) => {
                Err(Failure::from(error).context(&format!("{remaining} left")).hint(LEFTOVERS_HINT))
            }
            None => Ok(()),
        }
    }

    /// Deletes objects, and returns the denials. One locked object must not keep the others.
    async fn delete(
        &self,
        keys: impl Iterator<Item = &String>,
    ) -> Result<Vec<StoreError>, Failure> {
        let deletions =
            stream::iter(keys).map(|key| self.remote.retry(move || self.remote.store.delete(key)));
        let mut deletions = pin!(deletions.buffer_unordered(CONCURRENT_REQUESTS));
        let mut denials = Vec::new();
        while let Some(deleted) = deletions.next().await {
            match deleted {
                Ok(()) => {}
                Err(error) if error.kind == ErrorKind::Denied => denials.push(error),
                Err(error) => return Err(Failure::from(error).hint(LEFTOVERS_HINT)),
            }
        }
        Ok(denials)
    }

    fn print_store_warning(&self) {
        if let Some(warning) = self.remote.store.warning() {
            notice(&format!("warning: {warning}"));
        }
    }

    /// Writes the manifest of a run that only `backup.json` describes, before that is replaced.
    async fn preserve_indexed_run(&self) -> Result<(), Failure> {
        if let Some(run) = self.indexed_run()
            && !self.read_manifest(run.number).await?.is_ok_and(|copy| copy.is_same(run))
        {
            self.write_manifest(run).await?;
        }
        Ok(())
    }

    async fn write_manifest(&self, run: &Run) -> Result<(), Failure> {
        let text = encode(&RunFile { format: FORMAT, run: run.clone() })?;
        self.remote.put(&manifest::run_path(run.number), text).await?;
        Ok(())
    }

    /// Replaces `backup.json`, unless another command has done so since this one read it.
    async fn replace_index(&mut self, newest: Run, last_run: u64) -> Result<(), Failure> {
        let (runs, revision) = (self.runs.iter().copied().collect(), Some(unique_name()));
        let index = Index { format: FORMAT, runs, last_run, revision, newest };
        let text = encode(&index)?;
        // Reading first recognizes an earlier attempt whose response was lost. It also notices a
        // deleted backup, for which MinIO ignores If-Match.
        let attempt = || async {
            match read_index(&self.remote).await?.unzip() {
                (Some(current), Some(etag)) if current == text => Ok(etag),
                (_, etag) if etag == self.etag => {
                    self.remote.store.put_if(INDEX, text.clone(), etag.as_ref()).await
                }
                _ => Err(StoreError::new(
                    ErrorKind::Conflict,
                    format!("another command changed {} while this one ran", self.remote.url),
                )),
            }
        };
        let replaced = match self.remote.retry(&attempt).await {
            Err(_) => attempt().await,
            replaced => replaced,
        };
        self.etag = Some(replaced.map_err(|error| {
            Failure::from(error)
                .hint("the runs that 'backup list' shows are unharmed; run the command again")
        })?);
        self.index = Ok(index);
        Ok(())
    }
}

async fn read_index(remote: &Remote) -> Result<Option<(Bytes, ETag)>, StoreError> {
    match remote.store.get_tagged(INDEX).await {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn run_number(key: &str) -> Option<u64> {
    manifest::run_number(key.strip_prefix(RUNS)?.strip_prefix('/')?)
}

fn encode(manifest: &impl Serialize) -> Result<Bytes, Failure> {
    manifest::encode(manifest).map(Bytes::from).map_err(|error| Failure::error(error.to_string()))
}
