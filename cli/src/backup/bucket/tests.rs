//! A model test of invariant TS5: every committed run restores, whatever ran concurrently.
//!
//! Commands run against one store. A seeded scheduler interleaves their requests, fails some before
//! or after they take effect, and kills commands. All runs are read back after every write.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::FutureExt;
use futures::executor::block_on;
use futures::future::LocalBoxFuture;
use highwater_client::StoredBatch;
use highwater_remote::{Fault, MemoryStore, Operation};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::backup::location::Location;
use crate::backup::manifest::{INDEX, PartitionCopy, Run, TopicCopy, run_path};
use crate::backup::remote::Remote;
use crate::backup::repository::Repository;
use crate::backup::{Access, data};
use crate::failure::Failure;

const DIRECTORY: &str = "topics/a-00000000-0000-4000-8000-000000000001";
const SEEDS: u64 = 24;
const STEPS: i64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    UnconditionalCommit,
    /// `prune` decides which files are unused after it has replaced the index.
    LateListing,
}

#[derive(Default)]
struct Model {
    store: MemoryStore,
    bug: Option<Bug>,
    /// The runs whose `create` succeeded, each with the time that identifies that command.
    acknowledged: RefCell<Vec<(u64, i64)>>,
    /// The runs that a `prune` has tried to delete.
    pruned: RefCell<BTreeSet<u64>>,
}

impl Model {
    async fn open(&self, access: Access) -> Result<Repository, Failure> {
        Repository::open(Location::Bucket(Remote::in_memory(&self.store)), access).await
    }

    /// Adds a run that shares one file with its predecessor, and has one new file.
    async fn create(&self, time: i64) -> Result<(), Failure> {
        let mut repository = self.open(Access::Create).await?;
        let staging = repository.begin().await?;
        let mut files = Vec::new();
        if let Some(previous) = repository.runs().next_back() {
            let previous = repository.load(previous).await??;
            let shared = repository.summarize(previous.files().last().unwrap(), 0).await?;
            files.extend(shared.ok().map(|summary| summary.file));
        }
        let mut writer = staging.writer(DIRECTORY, 0, files.is_empty());
        writer.write(&StoredBatch::from_values(time, [(time, vec![1])]).unwrap()).await?;
        files.extend(writer.finish().await?);
        let topic = TopicCopy {
            id: "1".to_owned(),
            replication_factor: 1,
            config: BTreeMap::new(),
            partitions: vec![PartitionCopy { files, ..PartitionCopy::default() }],
            schedules: Vec::new(),
        };
        let topics = [("a".to_owned(), topic)].into();
        let run = Run { number: staging.run(), created_at_ms: time, topics, ..Run::default() };
        repository.commit(staging, &run).await?;
        self.acknowledged.borrow_mut().push((run.number, time));
        Ok(())
    }

    async fn prune(&self, keep_last: usize) -> Result<(), Failure> {
        let repository = self.open(Access::Prune).await?;
        let mut used = BTreeSet::new();
        for number in repository.runs().rev().take(keep_last) {
            used.extend(repository.load(number).await??.files().map(|file| file.path.clone()));
        }
        let runs: Vec<u64> = repository.runs().rev().skip(keep_last).collect();
        self.pruned.borrow_mut().extend(&runs);
        let files = repository.unused_files(&used)?;
        repository.prune(&runs, &files).await?;
        if self.bug == Some(Bug::LateListing) {
            let files = self.open(Access::Prune).await?.unused_files(&used)?;
            files.iter().for_each(|(key, _)| self.store.remove(key));
        }
        Ok(())
    }

    /// Checks that every listed run is intact, and that no acknowledged run has vanished.
    async fn check(&self) -> Result<(), Failure> {
        let repository = self.open(Access::Create).await?;
        let mut listed = BTreeSet::new();
        for number in repository.runs() {
            repository.check_manifest(number).await??;
            let run = repository.load(number).await??;
            for file in run.files() {
                data::scan(&repository.files, file, 0).await??;
            }
            listed.insert((number, run.created_at_ms));
        }
        let is_lost =
            |run: &(u64, i64)| !listed.contains(run) && !self.pruned.borrow().contains(&run.0);
        let lost = self.acknowledged.borrow().iter().copied().find(is_lost);
        lost.map_or(Ok(()), |(number, _)| Err(Failure::error(format!("run {number} is lost"))))
    }

    /// Lets a single request through, with this fault.
    fn allow_one_request(&self, fault: Option<Fault>) {
        let (mut next, bug) = (Some(fault), self.bug);
        self.store.set_faults(move |_, key| match next.take() {
            Some(None) if key == INDEX && bug == Some(Bug::UnconditionalCommit) => {
                Some(Fault::IgnoreCondition)
            }
            next => next.unwrap_or(Some(Fault::Hang)),
        });
    }

    /// Returns the store's contents, except for probes.
    fn objects(&self) -> Vec<(Option<Bytes>, String)> {
        let keys = self.store.keys().into_iter().filter(|key| !key.contains(super::PROBE));
        keys.map(|key| (self.store.object(&key), key)).collect()
    }

    fn data_files(&self) -> Vec<String> {
        self.store.keys().into_iter().filter(|key| key.starts_with("topics/")).collect()
    }
}

/// Returns the number of acknowledged runs, or the first violation.
fn simulate(seed: u64, bug: Option<Bug>) -> Result<usize, Failure> {
    let model = Model { bug, ..Model::default() };
    let mut random = SmallRng::seed_from_u64(seed);
    let mut commands: [Option<LocalBoxFuture<'_, Result<(), Failure>>>; 3] = Default::default();
    let mut current = 0;
    for step in 0..STEPS {
        // Some seeds switch often, and others let a command sleep through several others.
        if random.random_range(0..=seed % 8) == 0 {
            current = random.random_range(0..commands.len());
        }
        let command = commands[current].get_or_insert_with(|| match random.random_range(0..5) {
            keep_last @ 1..=2 => model.prune(keep_last).boxed_local(),
            _ => model.create(step).boxed_local(),
        });
        let before = model.objects();
        let faults = [Fault::Unavailable, Fault::UnknownOutcome];
        model.allow_one_request(faults.get(random.random_range(0..60_usize)).copied());
        if command.now_or_never().is_some() || random.random_ratio(1, 80) {
            commands[current] = None;
        }
        model.store.set_fault(None);
        if before != model.objects() {
            block_on(model.check())
                .map_err(|it| it.context(&format!("seed {seed}, step {step}")))?;
        }
    }
    // Whatever failed commands have left is neither in the way nor kept for ever.
    for time in [STEPS, STEPS + 1] {
        block_on(model.create(time))?;
    }
    block_on(model.prune(1))?;
    block_on(model.check())?;
    assert_eq!(model.store.keys().len(), 4, "seed {seed}: {:?}", model.store.keys());
    Ok(model.acknowledged.take().len())
}

#[test]
fn every_committed_run_restores_whatever_ran_concurrently() {
    let runs: usize = (0..SEEDS).map(|seed| simulate(seed, None).unwrap()).sum();
    assert!(runs as u64 > 5 * SEEDS, "only {runs} runs were committed");
}

#[test]
fn planted_bugs_are_found() {
    for bug in [Bug::UnconditionalCommit, Bug::LateListing] {
        assert!((0..SEEDS).any(|seed| simulate(seed, Some(bug)).is_err()), "{bug:?}");
    }
}

#[test]
fn commit_whose_response_is_lost_succeeds() {
    let model = Model::default();
    model.store.set_faults(|operation, key| {
        (operation == Operation::Put && key == INDEX).then_some(Fault::UnknownOutcome)
    });
    block_on(model.create(1)).unwrap();
    block_on(model.check()).unwrap();
}

#[test]
fn store_that_ignores_conditions_gets_no_backup() {
    let model = Model::default();
    model.store.set_fault(Some(Fault::IgnoreCondition));
    assert!(block_on(model.create(1)).unwrap_err().message().contains("conditional writes"));
    assert!(model.store.keys().is_empty());
}

#[test]
fn unchanged_file_is_reused_without_a_download_and_an_outage_is_not_damage() {
    let model = Model::default();
    block_on(model.create(1)).unwrap();
    model.store.set_faults(|operation, key| {
        (operation == Operation::Get && key.starts_with("topics/")).then_some(Fault::Unavailable)
    });
    block_on(model.create(2)).unwrap();
    let repository = block_on(model.open(Access::Read)).unwrap();
    let run = block_on(repository.load(2)).unwrap().unwrap();
    assert_eq!(run.files().count(), 2);
    block_on(data::scan(&repository.files, run.files().next().unwrap(), 0)).unwrap_err();
}

#[test]
fn overwritten_file_is_not_reused() {
    let model = Model::default();
    block_on(model.create(1)).unwrap();
    let key = &model.data_files()[0];
    model.store.insert(key, vec![0; model.store.object(key).unwrap().len()].into());
    block_on(model.create(2)).unwrap();
    assert!(block_on(model.check()).unwrap_err().message().contains("is damaged"));
    block_on(model.prune(1)).unwrap();
    block_on(model.check()).unwrap();
}

#[test]
fn damaged_missing_or_stale_index_is_rebuilt_from_the_manifests() {
    let model = Model::default();
    block_on(model.create(1)).unwrap();
    let stale = model.store.object(INDEX).unwrap();
    model.store.insert(INDEX, Bytes::from_static(b"{"));
    block_on(model.create(2)).unwrap();
    model.store.remove(INDEX);
    block_on(model.create(3)).unwrap();
    model.store.insert(INDEX, stale);
    block_on(model.prune(9)).unwrap();
    block_on(model.create(4)).unwrap();
    block_on(model.check()).unwrap();
}

#[test]
fn prune_spares_other_objects_and_is_noticed_by_a_reader() {
    let model = Model::default();
    block_on(model.create(1)).unwrap();
    let (beside, nested) = (format!("{DIRECTORY}/notes"), format!("topics/{DIRECTORY}/0.log"));
    let others = ["notes.log", "runs/notes.json", "topics/mine/0.log", &beside, &nested];
    others.iter().for_each(|key| model.store.insert(key, Bytes::new()));
    let reader = block_on(model.open(Access::Read)).unwrap();
    block_on(model.create(2)).unwrap();
    block_on(reader.check_not_pruned()).unwrap();
    block_on(model.prune(1)).unwrap();
    block_on(reader.check_not_pruned()).unwrap_err();
    assert!(others.iter().all(|key| model.store.object(key).is_some()));
}

#[test]
fn object_that_cannot_be_deleted_keeps_no_other() {
    let model = Model::default();
    (1..=3).for_each(|time| block_on(model.create(time)).unwrap());
    model.store.set_faults(|operation, key| {
        (operation == Operation::Delete && key.starts_with("runs/")).then_some(Fault::Denied)
    });
    assert!(block_on(model.prune(1)).unwrap_err().message().contains("2 files left"));
    assert_eq!(model.data_files().len(), 2);
    block_on(model.check()).unwrap();
}

/// Returns three runs, the last of which only the index describes.
fn model_with_unpreserved_run() -> Model {
    let model = Model::default();
    (1..=3).for_each(|time| block_on(model.create(time)).unwrap());
    model.store.remove(&run_path(3));
    model
}

#[test]
fn no_single_failed_request_loses_a_run() {
    for fault in [Fault::Unavailable, Fault::Denied, Fault::UnknownOutcome, Fault::Corrupt] {
        for is_prune in [false, true] {
            for failing in 0_usize.. {
                let model = model_with_unpreserved_run();
                let requests = Arc::new(AtomicUsize::new(0));
                let counter = Arc::clone(&requests);
                model.store.set_faults(move |_, _| {
                    (counter.fetch_add(1, Ordering::Relaxed) == failing).then_some(fault)
                });
                let result =
                    if is_prune { block_on(model.prune(2)) } else { block_on(model.create(4)) };
                model.store.set_fault(None);
                let case = format!("{fault:?} in request {failing}, prune: {is_prune}");
                block_on(model.check()).expect(&case);
                assert!(model.pruned.borrow().iter().all(|run| *run == 1), "{case}");
                if requests.load(Ordering::Relaxed) <= failing {
                    result.expect(&case);
                    break;
                }
            }
        }
    }
}

#[test]
fn manifest_of_a_newer_format_is_neither_damage_nor_replaced() {
    for key in [INDEX.to_owned(), run_path(3)] {
        let model = model_with_unpreserved_run();
        let newer = Bytes::from_static(br#"{"format": 3}"#);
        model.store.insert(&key, newer.clone());
        for result in [block_on(model.create(4)), block_on(model.check())] {
            assert!(result.unwrap_err().message().ends_with("has format 3"), "{key}");
        }
        assert_eq!(model.store.object(&key), Some(newer));
    }
}
