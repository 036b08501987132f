//! Plans recoveries throughout a simulated run, and checks TS7 against the committed log.
//!
//! At intervals, the store is taken as the uploaders have left it: in the middle of a change, with
//! orphans, and with manifests that were never committed. The real recovery then decides for each
//! replica, however stale, and for an empty one. The run itself continues unchanged.

use std::time::Duration;

use futures::executor::block_on;
use highwater_remote::MemoryStore;
use highwater_remote::format::{Kind, Manifest, Name, Object};
use highwater_remote::inventory::StoredPartition;
use highwater_wire::internal::UploadsContinuation;
use highwater_wire::v1::UploadsChoice;
use rand::rngs::SmallRng;

use super::{DIRECTORY, Simulation};
use crate::cluster::{RecoveryPlan, SurvivingCopy};
use crate::replica::simulation::{Cluster, Feature, Runs, Workload};
use crate::replica::{PartitionHandle, PartitionSettings};
use crate::tiering::recovery::Recovered;

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Recoveries {
    tiering: Simulation,
    next_at: Duration,
    /// A bug that the oracle must detect.
    ignores_store: bool,
}

fn surviving_copy(handle: &PartitionHandle) -> SurvivingCopy {
    let log = &handle.shared.reader.log;
    SurvivingCopy {
        leader_epoch: log.term(log.last_index()).unwrap_or(0),
        end_offset: log.next_offset(),
        history: handle.copy_history(),
    }
}

impl Recoveries {
    fn recover_from_each_copy(&self, cluster: &mut Cluster<'_>) {
        // A copy of the store has none of the injected faults.
        let (store, original) = (MemoryStore::new(), &self.tiering.store);
        for key in original.keys() {
            store.insert(&key, original.object(&key).unwrap());
        }
        let stored = block_on(StoredPartition::read(&store, DIRECTORY)).unwrap();
        assert!(stored.histories.len() <= 1, "TS7 is violated: one log has several histories");
        let mut copies = vec![SurvivingCopy::default()];
        for node in cluster.nodes() {
            copies.extend(cluster.partition(node, self.tiering.group).as_ref().map(surviving_copy));
        }
        for copy in copies {
            let choice = UploadsChoice::Unspecified;
            let plan = match self.ignores_store {
                true => RecoveryPlan::from_copy(&copy),
                false => {
                    block_on(RecoveryPlan::new(&store, &stored, &copy, &|_| None, choice)).unwrap()
                }
            };
            if plan.obstacle.is_some() {
                let is_damaged = stored.histories.iter().any(|it| !it.missing.is_empty());
                assert!(is_damaged || stored.has_lost_manifest(0), "{copy:?} is refused: {plan:?}");
                cluster.count("recoveries refused");
                continue;
            }
            let uploaded_to = self.tiering.oracle.uploaded_to();
            assert!(
                plan.end_offset >= uploaded_to,
                "TS7 is violated: offsets up to {uploaded_to} are uploaded, but {copy:?} gets {plan:?}"
            );
            match plan.continuation {
                Some(continuation) => {
                    cluster.count("recoveries from the store");
                    self.check_continuation(&store, &continuation);
                }
                None => {
                    cluster.count("recoveries from a replica");
                    self.check_copy(&copy);
                }
            }
        }
    }

    /// Checks that a copy which is kept has not diverged from the uploaded records.
    fn check_copy(&self, copy: &SurvivingCopy) {
        let oracle = &self.tiering.oracle;
        let retained = oracle.log_start_offset..oracle.uploaded_to();
        let Some(last) = retained.last() else { return };
        let own = copy.history.epoch_starts.iter().rfind(|(_, start)| **start <= last);
        let committed = oracle.entries(last, last + 1)[0].0.meta.term;
        assert!(
            own.is_none_or(|(epoch, _)| *epoch == committed),
            "TS7 is violated: offset {last} is from epoch {committed}, but not in {copy:?}"
        );
    }

    /// Lets the recovered leader adopt a manifest, and checks what it then serves.
    fn check_continuation(&self, store: &MemoryStore, continuation: &UploadsContinuation) {
        let (oracle, pointer) = (&self.tiering.oracle, continuation.pointer.unwrap());
        let recovered = Recovered {
            manifest: Name { generation: pointer.generation, random: pointer.random },
            end_offset: pointer.end_offset,
            remote_only: continuation.log_start_offset..pointer.local_start_offset,
            listing: store.keys().iter().filter_map(|key| Name::parse(key)).collect(),
        };
        let get = |name: Name, kind| store.object(&name.key(DIRECTORY, kind));
        let adopted = recovered.candidates().into_iter().find_map(|name| {
            recovered.adopt_from(name, Manifest::decode(&get(name, Kind::Manifest)?).unwrap())
        });
        let manifest = adopted.expect("TS7 is violated: the recovered leader adopts no manifest");
        let start = manifest.log_start_offset;
        assert!(start <= oracle.log_start_offset, "TS7 is violated: the log starts at {start}");
        let is_retained =
            |from: u64, to: u64| from.max(oracle.log_start_offset) < to.min(oracle.uploaded_to());
        for listed in &manifest.objects {
            let (from, to) = (listed.base_offset, listed.end_offset);
            let is_lost = is_retained(from, to) && get(listed.name, Kind::Object).is_none();
            assert!(!is_lost, "TS7 is violated: offsets {from} to {to} cannot be read");
        }
        // The other objects were once the last one, or are checked by TS3.
        let Some(last) = manifest.objects.last() else { return };
        let Some(bytes) = get(last.name, Kind::Object) else { return };
        let batches = Object::decode(last, &bytes).unwrap().batches;
        let committed = oracle.entries(last.base_offset, last.end_offset);
        assert!(
            batches.iter().map(|it| &it.bytes).eq(committed.iter().map(|it| &it.0.payload)),
            "TS7 is violated: {last:?} does not have the committed records"
        );
    }
}

impl Feature for Recoveries {
    fn set_up(
        &mut self,
        random: &mut SmallRng,
        add_partition: &mut dyn FnMut(PartitionSettings) -> u64,
    ) {
        self.tiering.set_up(random, add_partition);
    }

    fn step(&mut self, cluster: &mut Cluster<'_>) {
        self.tiering.step(cluster);
        if cluster.now() >= self.next_at {
            self.next_at = cluster.now() + INTERVAL;
            self.recover_from_each_copy(cluster);
        }
    }

    fn check_node(&mut self, cluster: &mut Cluster<'_>, node: u64) {
        self.tiering.check_node(cluster, node);
    }

    fn unfinished(&self, cluster: &Cluster<'_>) -> Option<String> {
        self.tiering.unfinished(cluster)
    }

    fn check_final_state(&mut self, cluster: &mut Cluster<'_>) {
        self.tiering.check_final_state(cluster);
    }
}

#[test]
fn recovery_keeps_every_uploaded_record() {
    let runs = Runs {
        group: "recoveries",
        workload: || Workload::Feature(Box::<Recoveries>::default()),
        expected: &[("recoveries from the store", 500), ("recoveries from a replica", 500)],
    };
    runs.check_seeds();
}

#[test]
fn ts7_detects_a_recovery_that_ignores_the_store() {
    let workload =
        || Workload::Feature(Box::new(Recoveries { ignores_store: true, ..Recoveries::default() }));
    Runs::assert_fails("IgnoresStore", "TS7 is violated", 20, workload);
}
