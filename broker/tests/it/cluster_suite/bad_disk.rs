//! Disk faults on one node: an unreadable page, corrupt hard states and corrupt index files.

use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use highwater_broker::Broker;
use highwater_broker::config::Config;
use highwater_client::NewTopic;
use highwater_proto::batch::{BatchBuilder, Compression};
use highwater_proto::v1;

use super::processes::*;
use super::repair::{corrupt, segments, was_repaired};
use crate::harness::*;

const TOPIC: &str = "orders";

/// Simulates an unreadable page by truncating a mapped file: both raise SIGBUS.
fn make_end_unreadable(path: &Path) {
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() / 4096 / 2 * 4096).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_page_stops_the_node_and_names_the_file() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    let topic = NewTopic::new(TOPIC).partitions(1).config("segment.bytes", "1048576");
    client.admin().create_topic(topic).await.unwrap();
    publish_large(&client, TOPIC, 12).await;
    let before = read_all(&client, TOPIC).await;
    assert_eq!(before[0].len(), 12);
    let leader = cluster.leader(&client, TOPIC, 0).await;
    let dir = partition_dir(&cluster.nodes[leader]);
    let damaged = segments(&dir)[1].clone();
    make_end_unreadable(&damaged);
    // Either the reader or the scrubber hits the page first.
    assert_eq!(read_all(&client, TOPIC).await, before, "another node serves the read");
    assert_eq!(cluster.nodes[leader].wait_exit().await.code(), Some(1));
    let logged = cluster.nodes[leader].log_output();
    let name = damaged.file_name().unwrap().to_str().unwrap();
    let why = logged.lines().find(|line| line.contains("cannot read a page of"));
    let name = if highwater_platform::platform().is_portable() { "a mapped file" } else { name };
    assert!(why.is_some_and(|line| line.contains(name)), "{logged}");
    publish_large(&client, TOPIC, 1).await;
    // After a restart this is ordinary corruption and gets repaired.
    cluster.run_all().await;
    until("the repair", || async { was_repaired(&dir) }).await;
    healthy(&client).await;
    cluster.make_leader(&client, TOPIC, leader).await;
    assert_eq!(read_all(&client, TOPIC).await[0][..12], before[0]);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn deleted_topic_is_closed_while_it_is_being_scrubbed() {
    // At this rate, scrubbing the topic would outlast the test.
    let cluster = Processes::start(&["--set=storage.scrub_bytes_per_s=131072"]).await;
    let (client, node) = (cluster.client().await, &cluster.nodes[0]);
    let topic = NewTopic::new(TOPIC).partitions(1).config("segment.bytes", "1048576");
    client.admin().create_topic(topic).await.unwrap();
    publish_large(&client, TOPIC, 40).await;
    let is_scrubbing = || async { node.metric("highwater_scrub_bytes_total").await > Some(200e3) };
    until("the scrubber reaching the topic", is_scrubbing).await;
    let dir = partition_dir(node).canonicalize().unwrap();
    let has_open_files = || {
        let descriptors = std::fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().flatten();
        descriptors.filter_map(|it| it.path().read_link().ok()).any(|path| path.starts_with(&dir))
    };
    assert!(has_open_files());
    client.admin().delete_topic(TOPIC).await.unwrap();
    until("the topic's files being closed", || async { !has_open_files() }).await;
}

/// Returns the active journal and the byte offset of its hard state snapshot.
fn live_journal(data_dir: &Path) -> (PathBuf, u64) {
    let paths = ["a", "b"].map(|name| data_dir.join(format!("hard-state-{name}.journal")));
    let generation = |path: &PathBuf| {
        let mut bytes = [0; 8];
        std::fs::File::open(path).unwrap().read_exact_at(&mut bytes, 8).unwrap();
        u64::from_le_bytes(bytes)
    };
    (paths.into_iter().max_by_key(generation).unwrap(), 24)
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_corrupt_hard_states_exits_while_the_others_serve() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(3)).await.unwrap();
    publish_large(&client, TOPIC, 2).await;
    let victim = cluster.leader(&client, TOPIC, 0).await;
    cluster.nodes[victim].kill();
    let (journal, snapshot) = live_journal(&cluster.nodes[victim].data_dir);
    // Corrupt the file header, a record header and a term in turn.
    for at in [9, snapshot + 5, snapshot + 40 + 8] {
        corrupt(&journal, at);
        cluster.nodes[victim].run();
        assert_eq!(cluster.nodes[victim].wait_exit().await.code(), Some(1), "byte {at}");
        corrupt(&journal, at);
    }
    let logged = cluster.nodes[victim].log_output();
    let name = journal.file_name().unwrap().to_str().unwrap();
    let reported =
        logged.lines().filter(|line| line.starts_with("broker: ") && line.contains(name));
    assert_eq!(reported.count(), 3, "{logged}");
    publish_large(&client, TOPIC, 2).await;
    // The node overwrote nothing, so it rejoins once the bytes are restored.
    cluster.run_all().await;
    let values: usize = read_all(&client, TOPIC).await.iter().map(Vec::len).sum();
    assert_eq!(values, 4);
}

/// Looks up the first record at each offset and each timestamp, which exercises the index files.
async fn lookups(clients: &Clients, records: i64) -> Vec<(i64, String)> {
    let mut lookups = Vec::new();
    for number in 0..records {
        for at in [v1::position::At::Offset(number), v1::position::At::TimestampMs(number * 10)] {
            let page = clients.fetch(TOPIC, 0, at).await.unwrap();
            let first = page.records.first().expect("a record");
            let value = String::from_utf8(first.value.clone().unwrap().to_vec()).unwrap();
            lookups.push((first.offset, value[..8].to_owned()));
        }
    }
    lookups
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_or_corrupt_index_files_are_rebuilt() {
    const RECORDS: i64 = 24;
    let quiet = |config: &mut Config| config.storage.scrub_bytes_per_s = 0;
    let TestBroker { mut broker, dir: data_dir } = TestBroker::start_with(quiet).await;
    let clients = Clients::connect(broker.client_addr());
    let create = v1::TopicServiceCreateRequest {
        name: TOPIC.into(),
        partitions: 1,
        config: [("segment.bytes".into(), "1048576".into())].into(),
        ..Default::default()
    };
    clients.topics().create(create).await.unwrap();
    let mut stream = clients.produce_stream(v1::ProduceInit::default()).await;
    stream.initialized().await;
    for number in 0..RECORDS {
        let mut builder = BatchBuilder::new(Compression::None);
        let value = format!("{number:08}").repeat(30 << 10);
        builder.push(number * 10, None, Some(value.as_bytes()), &[]).unwrap();
        let batch = v1::ProduceBatch {
            request_id: u64::try_from(number).unwrap(),
            topic: TOPIC.into(),
            batch: builder.build().unwrap(),
            ..Default::default()
        };
        stream.send_batch(batch).await;
        stream.ack().await;
    }
    drop(stream);
    let before = lookups(&clients, RECORDS).await;
    let group = broker.node().shared_view().topics.get(TOPIC).unwrap().partitions[0].group;
    let dir = data_dir.path().join("groups").join(group.to_string());
    let indexes: Vec<PathBuf> =
        segments(&dir).iter().map(|path| path.with_extension("index")).collect();
    let sealed = &indexes[..indexes.len() - 1];
    let whole: Vec<Vec<u8>> = sealed.iter().map(|path| std::fs::read(path).unwrap()).collect();
    assert!(sealed.len() >= 5, "{indexes:?}");
    type Corruption<'a> = Box<dyn Fn(usize, &Path) + 'a>;
    let corruptions: [(&str, Corruption<'_>); 5] = [
        ("gone", Box::new(|_, path| std::fs::remove_file(path).unwrap())),
        ("flipped", Box::new(|n, path| corrupt(path, (n * 37 % whole[n].len()) as u64))),
        ("cut", Box::new(|n, path| std::fs::write(path, &whole[n][..whole[n].len() / 2]).unwrap())),
        (
            "another's",
            Box::new(|n, path| std::fs::write(path, &whole[(n + 1) % whole.len()]).unwrap()),
        ),
        ("empty", Box::new(|_, path| std::fs::write(path, []).unwrap())),
    ];
    for (how, damage) in corruptions {
        soon("stopping", broker.stop()).await;
        drop(broker);
        for (number, path) in sealed.iter().enumerate() {
            damage(number, path);
        }
        let mut config = quick_config(&data_dir);
        quiet(&mut config);
        broker = Broker::start(config).await.unwrap();
        soon("readiness", broker.wait_ready()).await;
        until("the partition's leader", || async {
            let replica = broker.node().replica(group);
            replica.is_some_and(|replica| replica.high_watermark() == RECORDS as u64)
        })
        .await;
        let clients = Clients::connect(broker.client_addr());
        assert_eq!(lookups(&clients, RECORDS).await, before, "{how}");
        let again: Vec<Vec<u8>> = sealed.iter().map(|path| std::fs::read(path).unwrap()).collect();
        assert!(again == whole, "{how}: the index files are rebuilt identically");
    }
}
