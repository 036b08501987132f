//! Every release must open the data directory of the first release, kept in `fixtures/v1`.
//!
//! Never regenerate that fixture; the ignored test `write_the_fixture` documents how it was made. A
//! new format gets its own directory. `storage/tests/format.rs` covers the log and journal formats.

use std::fs;
use std::path::{Path, PathBuf};

use highwater_broker::Broker;
use highwater_broker::config::Config;
use highwater_proto::v1;
use highwater_storage::{RealDisk, write_small_file};
use tempfile::TempDir;

use super::nodes::{ProducerSequence, idempotent_batch};
use crate::harness::*;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
/// The number of single-record batches, all from one producer.
const BATCHES: i32 = 9;
/// The group's committed offset.
const COMMITTED_OFFSET: i64 = 4;

fn fixture() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/v1")
}

fn config(data_dir: &Path) -> Config {
    let mut config = Config::in_process(data_dir);
    config.raft.tick_ms = 10;
    config.storage.reserve_bytes = 0;
    config.groups.offsets_partitions = 1;
    config
}

async fn start_on(data_dir: &Path) -> Broker {
    let broker = Broker::start(config(data_dir)).await.unwrap();
    soon("readiness", broker.wait_ready()).await;
    broker
}

/// Sends the producer's batch with this sequence; the first producer of a cluster has the id 1.
async fn send(clients: &Clients, sequence: i32) -> v1::ProduceAck {
    let stamp = ProducerSequence { id: 1, epoch: 0, sequence };
    let init = v1::ProduceInit { producer_id: stamp.id, idempotent: true, ..Default::default() };
    let mut stream = clients.produce_stream(init).await;
    stream.initialized().await;
    let value = format!("value-{sequence}");
    let batch = idempotent_batch(stamp, value.as_bytes());
    stream.send_batch(v1::ProduceBatch { topic: TOPIC.into(), batch, ..Default::default() }).await;
    stream.outcome().await.unwrap()
}

/// Lists the files under `dir`, recursively.
fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| if path.metadata().unwrap().is_dir() { files(&path) } else { vec![path] })
        .collect()
}

fn checkpoints(dir: &Path) -> Vec<PathBuf> {
    let mut found = files(dir);
    found.retain(|path| path.file_name().unwrap().to_str().unwrap().starts_with("checkpoint-"));
    found
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes tests/fixtures/v1, which is never written again"]
async fn write_the_fixture() {
    let dir = fixture();
    let broker = start_on(&dir).await;
    let clients = Clients::connect(broker.client_addr());
    let create = v1::TopicServiceCreateRequest {
        name: TOPIC.into(),
        partitions: 1,
        config: [("segment.ms".into(), "1000".into()), ("retention.ms".into(), "-1".into())].into(),
        ..Default::default()
    };
    clients.topics().create(create).await.unwrap();
    let init = v1::ProduceInit { idempotent: true, ..Default::default() };
    assert_eq!(clients.produce_stream(init).await.initialized().await.producer_id, 1);
    for sequence in 0..BATCHES {
        let checkpoints_before = checkpoints(&dir).len();
        assert_eq!(send(&clients, sequence).await.base_offset, i64::from(sequence));
        if sequence == BATCHES / 2 {
            // Sealing a segment writes a checkpoint of the producer state.
            until("a sealed segment", || async { checkpoints(&dir).len() > checkpoints_before })
                .await;
        }
    }
    let mut member = clients.join(GROUP, "m", TOPIC).await;
    let assigned = member.assigned(1, 0).await;
    let committed = member.commit(&assigned[0], COMMITTED_OFFSET).await;
    assert!(committed.fenced.is_empty() && committed.error.is_none(), "{committed:?}");
    drop(member);
    soon("stopping", broker.stop()).await;
    // Strip the preallocated zeroes after the last frame.
    for path in files(&dir) {
        if path.extension().is_some_and(|extension| extension == "log" || extension == "journal") {
            let bytes = fs::read(&path).unwrap();
            let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            fs::write(&path, &bytes[..end.next_multiple_of(8).min(bytes.len())]).unwrap();
        }
    }
}

/// Copies the fixture, because opening it modifies it. Journals get back the zeroes that were
/// stripped, without which they would count as truncated.
fn copy() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for path in files(&fixture()) {
        let to = dir.path().join(path.strip_prefix(fixture()).unwrap());
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(path, &to).unwrap();
        if to.extension().is_some_and(|extension| extension == "journal") {
            fs::File::options().write(true).open(to).unwrap().set_len(1 << 20).unwrap();
        }
    }
    dir
}

#[tokio::test(flavor = "multi_thread")]
async fn data_directory_of_the_first_release_opens_with_its_state() {
    let dir = copy();
    for batches in [BATCHES, BATCHES + 1] {
        let broker = start_on(dir.path()).await;
        let clients = Clients::connect(broker.client_addr());
        let get = v1::TopicServiceGetRequest { name: TOPIC.into() };
        let topic = clients.topics().get(get).await.unwrap().into_inner().topic.unwrap();
        assert_eq!((topic.partitions.len(), &*topic.config["segment.ms"]), (1, "1000"));
        until("the partition's leader", || async {
            let page = clients.fetch(TOPIC, 0, start()).await;
            page.is_ok_and(|page| page.high_watermark == i64::from(batches))
        })
        .await;
        let page = clients.fetch(TOPIC, 0, start()).await.unwrap();
        let expected: Vec<String> = (0..batches).map(|number| format!("value-{number}")).collect();
        assert_eq!(values(&page.records), expected);
        // Retries are recognised both for batches in the checkpoint and for those after it.
        for sequence in batches - 5..batches {
            let again = send(&clients, sequence).await;
            assert_eq!((again.base_offset, again.duplicate), (i64::from(sequence), true));
        }
        let next = send(&clients, batches).await;
        assert_eq!((next.base_offset, next.duplicate), (i64::from(batches), false));
        let mut member = clients.join(GROUP, "m", TOPIC).await;
        assert_eq!(member.assigned(1, 0).await[0].committed_offset, Some(COMMITTED_OFFSET));
        drop(member);
        soon("stopping", broker.stop()).await;
    }
}

/// Rewrites a file in the `write_small_file` format with version 2 and the same payload.
fn make_newer(path: &Path) {
    let bytes = fs::read(path).unwrap();
    let magic = bytes[..8].try_into().unwrap();
    write_small_file(&RealDisk::new(), path, magic, 2, &bytes[20..]).unwrap();
}

fn newer_format_message(path: &Path) -> String {
    format!("{} has format version 2; this release reads up to 1", path.display())
}

#[tokio::test(flavor = "multi_thread")]
async fn file_of_a_newer_release_prevents_startup_and_is_named() {
    let dir = copy();
    let is_refused = async |path: &Path| {
        let error = TestBroker::start_error(config(dir.path())).await.to_string();
        assert!(error.contains(&newer_format_message(path)), "{error}");
    };
    let names = ["identity", "founding", "groups/0/replica"].map(|name| dir.path().join(name));
    for path in names.into_iter().chain(checkpoints(&dir.path().join("groups/0"))) {
        let whole = fs::read(&path).unwrap();
        make_newer(&path);
        is_refused(&path).await;
        fs::write(&path, whole).unwrap();
    }
    // Only a node that joined a cluster has this file.
    let joined = dir.path().join("joined");
    write_small_file(&RealDisk::new(), &joined, *b"HWJOINED", 2, b"").unwrap();
    is_refused(&joined).await;
    fs::remove_file(joined).unwrap();
    soon("stopping", start_on(dir.path()).await.stop()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_with_a_file_of_a_newer_release_stays_offline_and_unmodified() {
    let dir = copy();
    let group = dir.path().join("groups/1");
    for path in [group.join("replica"), checkpoints(&group).pop().unwrap()] {
        let whole = fs::read(&path).unwrap();
        make_newer(&path);
        let newer = fs::read(&path).unwrap();
        let broker = start_on(dir.path()).await;
        let clients = Clients::connect(broker.client_addr());
        let health = clients.cluster().get_health(v1::GetHealthRequest {}).await.unwrap();
        let problems = health.into_inner().problems.join("\n");
        assert!(problems.contains(&newer_format_message(&path)), "{problems}");
        soon("stopping", broker.stop()).await;
        assert!(
            fs::read(&path).unwrap() == newer
                && !dir.path().join("set-aside").try_exists().unwrap()
        );
        fs::write(&path, whole).unwrap();
    }
    let broker = start_on(dir.path()).await;
    let clients = Clients::connect(broker.client_addr());
    until("the partition being in service", || async {
        let page = clients.fetch(TOPIC, 0, start()).await;
        page.is_ok_and(|page| page.high_watermark == i64::from(BATCHES))
    })
    .await;
    soon("stopping", broker.stop()).await;
}
