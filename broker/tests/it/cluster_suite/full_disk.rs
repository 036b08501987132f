//! On a full disk, writes are rejected with `DISK_FULL`, reads still work, and writes resume once
//! space is freed. Leadership leaves the node, and finished work frees its space.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use highwater_client::{Client, NewTopic, Start};
use highwater_proto::v1;
use highwater_storage::{Disk, RealDisk};
use highwater_testing::free_address;
use tempfile::{NamedTempFile, TempDir};

use super::processes::*;
use crate::harness::*;
use crate::queues::client::{Queue, TOPIC};

/// The file system's allocation unit.
const BLOCK_BYTES: usize = 4096;

/// A small file system that is unmounted on drop.
pub(crate) struct SmallDisk {
    dir: TempDir,
    /// The backing file of the loop device.
    _image: Option<NamedTempFile>,
}

impl SmallDisk {
    /// Mounts a tmpfs. Returns `None` if mounting is not allowed.
    pub(crate) fn mount(size: &str) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let options = format!("size={size}");
        run("mount", &["-t", "tmpfs", "-o", &options, "highwater-test", &text(dir.path())])?;
        Some(Self { dir, _image: None })
    }

    /// Mounts ext4 on a loop device. Returns `None` if that fails.
    fn mount_loop(bytes: u64) -> Option<Self> {
        let (dir, image) = (tempfile::tempdir().unwrap(), NamedTempFile::new().unwrap());
        image.as_file().set_len(bytes).unwrap();
        // Reserve no blocks for root, or a broker running as root could keep writing.
        run("mkfs.ext4", &["-q", "-m", "0", "-F", &text(image.path())])?;
        run("mount", &["-o", "loop", &text(image.path()), &text(dir.path())])?;
        Some(Self { dir, _image: Some(image) })
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    fn free_bytes(&self) -> u64 {
        RealDisk::new().space(self.path()).unwrap().unwrap().free_bytes
    }

    /// Fills all but `left` bytes with a ballast file, and returns its path.
    pub(crate) fn fill(&self, left: u64) -> PathBuf {
        let ballast = self.path().join("ballast");
        let available = self.free_bytes();
        let file = File::options().create(true).append(true).open(&ballast).unwrap();
        for _ in 0..available.saturating_sub(left) / BLOCK_BYTES as u64 {
            // File system metadata needs blocks too, so the disk may fill up early.
            if (&file).write_all(&[1; BLOCK_BYTES]).is_err() {
                break;
            }
        }
        ballast
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.dir.path()).status();
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Runs a command. Returns `None` if it is missing or fails.
fn run(command: &str, arguments: &[&str]) -> Option<()> {
    let done = Command::new(command).args(arguments).output();
    done.is_ok_and(|done| done.status.success()).then_some(())
}

/// Publishes one record. Returns its offset or the error's reason code.
async fn publish(clients: &Clients, topic: &str, value: &str) -> Result<i64, String> {
    let request = v1::ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(0),
        records: vec![record(value)],
        ..Default::default()
    };
    match soon("a response", async { clients.producer().produce(request).await }).await {
        Ok(response) => Ok(response.into_inner().acks[0].base_offset),
        Err(status) => Err(reason(&status)),
    }
}

async fn first_values(clients: &Clients, topic: &str) -> Vec<String> {
    let fetched = clients.fetch(topic, 0, start()).await.unwrap();
    values(&fetched.records).iter().map(|value| value[..8].to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs permission to mount a tmpfs"]
async fn full_disk_rejects_only_writes_until_space_is_freed() {
    let disk = SmallDisk::mount("32m").expect("cannot mount a tmpfs");
    let flags = ["--node-id=1".to_owned()];
    let mut process = Process::prepare(disk.path().join("data"), &free_address(), &flags);
    process.run();
    process.ready().await;
    let clients = Clients::connect(process.client_address.parse().unwrap());
    clients.create_topic("kept", 1).await;
    clients.create_topic("bulk", 1).await;
    let value = |number: i64| format!("{number:08}").repeat(16 << 10);
    let mut acknowledged = 0;
    for _ in 0..4 {
        assert_eq!(publish(&clients, "kept", &value(acknowledged)).await, Ok(acknowledged));
        acknowledged += 1;
        publish(&clients, "bulk", &value(0)).await.unwrap();
    }
    let ballast = disk.fill(512 << 10);
    let mut rejection = None;
    for _ in 0..200 {
        match publish(&clients, "kept", &value(acknowledged)).await {
            Ok(offset) => {
                assert_eq!(offset, acknowledged);
                acknowledged += 1;
            }
            Err(reason) => {
                rejection = Some(reason);
                break;
            }
        }
    }
    assert_eq!(rejection.as_deref(), Some("DISK_FULL"));
    // Writes keep failing, while the stored records remain readable.
    assert_eq!(publish(&clients, "kept", &value(0)).await, Err("DISK_FULL".to_owned()));
    let high_watermark = async || {
        let get = v1::TopicServiceGetRequest { name: "kept".into() };
        let topic = clients.topics().get(get).await.unwrap().into_inner().topic.unwrap();
        topic.partitions[0].high_watermark
    };
    assert_eq!(high_watermark().await, acknowledged);
    assert_eq!(first_values(&clients, "kept").await[0], "00000000");
    // Deleting a topic frees space, and so does removing the ballast.
    let delete = v1::TopicServiceDeleteRequest { name: "bulk".into() };
    clients.topics().delete(delete).await.unwrap();
    until("publishing again after a topic was deleted", || async {
        match publish(&clients, "kept", &value(acknowledged)).await {
            Ok(offset) => offset == acknowledged,
            Err(reason) => {
                assert_eq!(reason, "DISK_FULL");
                false
            }
        }
    })
    .await;
    acknowledged += 1;
    std::fs::remove_file(ballast).unwrap();
    for _ in 0..4 {
        assert_eq!(publish(&clients, "kept", &value(acknowledged)).await, Ok(acknowledged));
        acknowledged += 1;
    }
    // Every acknowledged record survives a kill and restart.
    process.kill();
    process.run();
    process.ready().await;
    until("the high watermark", || async { high_watermark().await == acknowledged }).await;
    let mut at = 0;
    while at < acknowledged {
        let page = clients.fetch("kept", 0, v1::position::At::Offset(at)).await.unwrap();
        for value in values(&page.records) {
            assert_eq!(value[..8], format!("{at:08}"));
            at += 1;
        }
    }
    process.kill();
    drop(disk);
}

/// Each node has its own file system, filled to the last block.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs permission to mount a loop device"]
async fn three_nodes_on_full_disks_hold_elections_lose_nothing_and_resume() {
    let disks: Vec<SmallDisk> = (0..3).map_while(|_| SmallDisk::mount_loop(96 << 20)).collect();
    assert_eq!(disks.len(), 3, "cannot mount a loop device");
    let seeds: Vec<String> = (0..3).map(|_| free_address()).collect();
    let flags = [format!("--seeds={}", seeds.join(","))];
    let mut nodes: Vec<Process> = disks
        .iter()
        .zip(&seeds)
        .map(|(disk, seed)| Process::prepare(disk.path().join("data"), seed, &flags))
        .collect();
    for node in &mut nodes {
        node.run();
    }
    for node in &nodes {
        node.ready().await;
    }
    let clients: Vec<Clients> =
        nodes.iter().map(|node| Clients::connect(node.client_address.parse().unwrap())).collect();
    let create = v1::TopicServiceCreateRequest {
        name: "kept".into(),
        partitions: 1,
        config: [("segment.bytes".into(), "1048576".into())].into(),
        ..Default::default()
    };
    clients[0].topics().create(create).await.unwrap();
    let value = |number: usize| format!("{number:08}").repeat(16 << 10);
    // Returns the leader's index, as reported by a node other than `dead`.
    let leader = async |dead: Option<usize>| {
        let observer = &clients[dead.map_or(0, |dead| (dead + 1) % 3)];
        let led_by = async || {
            let get = v1::TopicServiceGetRequest { name: "kept".into() };
            let topic = observer.topics().get(get).await.ok()?.into_inner().topic?;
            let index = usize::try_from(topic.partitions.first()?.leader).ok()?.checked_sub(1)?;
            (Some(index) != dead).then_some(index)
        };
        until("a leader", || async { led_by().await.is_some() }).await;
        led_by().await.expect("the leader is unchanged")
    };
    let mut kept = Vec::new();
    let first = leader(None).await;
    for _ in 0..6 {
        let offset = publish(&clients[first], "kept", &value(kept.len())).await.unwrap();
        kept.push(offset);
    }
    // The leader's disk comes last, so that its leadership has nowhere to go.
    let ballasts: Vec<PathBuf> = (1..=3).map(|step| disks[(first + step) % 3].fill(0)).collect();
    // Writes succeed until the segments' preallocated space is used up.
    let mut refused = None;
    for _ in 0..100 {
        match publish(&clients[first], "kept", &value(kept.len())).await {
            Ok(offset) => kept.push(offset),
            Err(reason) => {
                refused = Some(reason);
                break;
            }
        }
    }
    assert_eq!(refused.as_deref(), Some("DISK_FULL"));
    // With only the disk reserve to write to, the others elect a new leader, which serves reads.
    nodes[first].kill();
    let second = leader(Some(first)).await;
    until("reading on a full disk", || async {
        let page = clients[second].fetch("kept", 0, start()).await;
        page.is_ok_and(|page| page.high_watermark >= i64::try_from(kept.len()).unwrap())
    })
    .await;
    assert_eq!(publish(&clients[second], "kept", &value(0)).await, Err("DISK_FULL".to_owned()));
    // The old leader restarts on its full disk.
    nodes[first].run();
    nodes[first].ready().await;
    for ballast in ballasts {
        std::fs::remove_file(ballast).unwrap();
    }
    until("publishing again", || async {
        let offset = publish(&clients[second], "kept", &value(kept.len())).await;
        offset.is_ok()
    })
    .await;
    let mut at = 0;
    let mut seen = Vec::new();
    soon("reading everything", async {
        loop {
            let from = v1::position::At::Offset(at);
            // Leadership may be moving to a node that had space first.
            let Ok(page) = clients[second].fetch("kept", 0, from).await else { continue };
            at = page.next_offset;
            seen.extend(values(&page.records).iter().map(|value| value[..8].to_owned()));
            if page.next_offset == page.high_watermark {
                return;
            }
        }
    })
    .await;
    for (number, offset) in kept.iter().enumerate() {
        assert_eq!(seen[usize::try_from(*offset).unwrap()], format!("{number:08}"));
    }
    let quarantined = nodes.iter().any(|node| node.log_output().contains("replica quarantined"));
    assert!(!quarantined, "a full disk must not quarantine a replica");
    for node in &mut nodes {
        node.kill();
    }
}

/// Starts a node that checks retention often, with the topic [`TOPIC`].
async fn start_on(disk: &SmallDisk) -> (Process, Clients) {
    let flags =
        ["--node-id=1", "--set=topics.retention_check_ms=100", "--set=schedules.partitions=1"]
            .map(str::to_owned);
    let mut process = Process::prepare(disk.path().join("data"), &free_address(), &flags);
    process.run();
    process.ready().await;
    let clients = Clients::connect(process.client_address.parse().unwrap());
    clients.create_topic(TOPIC, 1).await;
    (process, clients)
}

async fn reports_full_disk(node: &Process) -> bool {
    node.metric("highwater_disk_reserve_whole").await.unwrap() < 1.0
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs permission to mount a tmpfs"]
async fn cancelled_schedules_free_a_disk_without_room_for_a_copy_of_the_rest() {
    let disk = SmallDisk::mount("96m").expect("cannot mount a tmpfs");
    let (mut node, clients) = start_on(&disk).await;
    let client = Client::builder().servers(node.client_address.clone()).connect().await.unwrap();
    let (producer, initially_free) = (client.producer(TOPIC).build(), disk.free_bytes());
    let (value, mut schedules) = ("x".repeat(512 << 10), Vec::new());
    for _ in 0..100 {
        schedules.push(producer.send_at(Duration::from_secs(3_600), value.clone()).await.unwrap());
    }
    let ballast = disk.fill(0);
    until("a full disk", || async {
        // Compaction may still be freeing spares and the segments that it has copied.
        disk.fill(0);
        publish(&clients, TOPIC, &value).await == Err("DISK_FULL".to_owned())
            && reports_full_disk(&node).await
    })
    .await;

    // The other 25 MiB exceed the reserve.
    for schedule in schedules.iter().step_by(2) {
        schedule.cancel().await.unwrap();
    }
    until("space", || async { !reports_full_disk(&node).await }).await;
    publish(&clients, TOPIC, &value).await.unwrap();

    std::fs::remove_file(ballast).unwrap();
    node.kill();
    node.run();
    node.ready().await;
    for schedule in schedules.iter().skip(1).step_by(2) {
        schedule.cancel().await.unwrap();
    }
    until("all space", || async { disk.free_bytes() + (12 << 20) > initially_free }).await;
    node.kill();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs permission to mount a tmpfs"]
async fn drained_queue_frees_its_active_segment_on_a_full_disk() {
    let disk = SmallDisk::mount("48m").expect("cannot mount a tmpfs");
    let (mut node, clients) = start_on(&disk).await;
    let queue = Queue::new(&clients);
    queue.create(&[("retention", "acknowledged")]).await.unwrap();
    let (value, initially_free, mut count) = ("x".repeat(512 << 10), disk.free_bytes(), 0);
    while publish(&clients, TOPIC, &value).await.is_ok() {
        count += 1;
    }
    until("the reserve", || async { disk.path().join("data/reserve").try_exists().unwrap() }).await;
    assert!(reports_full_disk(&node).await, "a refilled reserve must not hide the full disk");
    for _ in 0..count {
        assert!(queue.settle(v1::SettleAction::Acknowledge, &queue.take(1).await).await.is_empty());
    }
    until("space", || async { !reports_full_disk(&node).await }).await;
    until("all space", || async { disk.free_bytes() + (4 << 20) > initially_free }).await;
    publish(&clients, TOPIC, &value).await.unwrap();
    assert_eq!(queue.take(1).await[0].receipt.unwrap().offset, count);
    node.kill();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs permission to mount a tmpfs"]
async fn leadership_leaves_a_full_disk_and_returns_with_the_space() {
    let disks = [(); 3].map(|()| SmallDisk::mount("48m").expect("cannot mount a tmpfs"));
    let seeds = [(); 3].map(|()| free_address());
    let flags =
        [format!("--seeds={}", seeds.join(",")), "--set=cluster.leader_balance_ms=100".to_owned()];
    let mut nodes = [0, 1, 2]
        .map(|at: usize| Process::prepare(disks[at].path().join("data"), &seeds[at], &flags));
    nodes.iter_mut().for_each(Process::run);
    for node in &nodes {
        node.ready().await;
    }
    let clients = Clients::connect(nodes[0].client_address.parse().unwrap());
    let create =
        v1::TopicServiceCreateRequest { name: TOPIC.into(), partitions: 3, ..Default::default() };
    clients.topics().create(create).await.unwrap();
    let first_node_leads = async |count: usize| {
        let get = v1::TopicServiceGetRequest { name: TOPIC.into() };
        let Ok(response) = clients.topics().get(get).await else { return false };
        let partitions = response.into_inner().topic.unwrap().partitions;
        partitions.iter().all(|it| it.leader != 0)
            && partitions.iter().filter(|it| it.leader == 1).count() == count
    };
    until("balanced leaders", || first_node_leads(1)).await;

    let (ballast, value) = (disks[0].fill(0), "x".repeat(512 << 10));
    until("publishing", || async { publish(&clients, TOPIC, &value).await.is_ok() }).await;
    until("the hand-over", || first_node_leads(0)).await;
    assert!(reports_full_disk(&nodes[0]).await);

    std::fs::remove_file(ballast).unwrap();
    until("the preferred leader", || first_node_leads(1)).await;
    assert!(!reports_full_disk(&nodes[0]).await);
    nodes.iter_mut().for_each(Process::kill);
}

/// Having no reserve is like losing the released one to another program.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs permission to mount a tmpfs"]
async fn replica_quarantined_on_a_full_disk_returns_with_the_space() {
    let disk = SmallDisk::mount("64m").expect("cannot mount a tmpfs");
    let flags = ["--set=storage.reserve_bytes=0", "--set=cluster.leader_balance_ms=0"];
    let mut cluster = Processes::prepare(&flags, |_| Vec::new());
    std::os::unix::fs::symlink(disk.path(), &cluster.nodes[0].data_dir).unwrap();
    cluster.run_all().await;
    let client = cluster.client().await;
    let topic = NewTopic::new(TOPIC).partitions(1).config("segment.bytes", "1048576");
    client.admin().create_topic(topic).await.unwrap();
    cluster.make_leader(&client, TOPIC, 1).await;
    healthy(&client).await;

    // The follower falls behind the leader's log start, and has no space for the snapshot.
    let ballast = disk.fill(0);
    publish_large(&client, TOPIC, 24).await;
    client.admin().trim(TOPIC, 0, Start::Offset(20)).await.unwrap();
    let is_quarantined = || async { cluster.nodes[0].log_output().contains("replica quarantined") };
    until("the quarantine", is_quarantined).await;
    let expected = read_all(&client, TOPIC).await;
    assert_eq!(expected[0].len(), 4);

    std::fs::remove_file(ballast).unwrap();
    healthy(&client).await;
    cluster.make_leader(&client, TOPIC, 0).await;
    assert_eq!(read_all(&client, TOPIC).await, expected);
}
