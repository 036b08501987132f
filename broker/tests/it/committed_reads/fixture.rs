//! A partition with transactions, and a model of its log.

use highwater_client::{Client, Isolation, NewTopic, Record, Transaction};

use crate::harness::*;

pub(super) const TOPIC: &str = "orders";
/// The name of the transaction that [`Fixture::hold_back`] leaves open.
pub(super) const OPEN: &str = "slow <writer>";
pub(super) const LEVELS: [Isolation; 2] = [Isolation::Committed, Isolation::Uncommitted];

/// What an offset holds.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Entry {
    Committed,
    Aborted,
    /// A record of the open transaction with this name.
    Open(String),
    Marker,
}

pub(super) struct Fixture {
    pub(super) client: Client,
    log: Vec<Entry>,
}

/// Returns the value of the record at `offset`.
pub(super) fn value_at(offset: i64) -> String {
    format!("record-{offset}.")
}

/// Returns the timestamp of the record at `offset`. It is later than that of every marker.
pub(super) fn timestamp_at(offset: i64) -> i64 {
    4_000_000_000_000 + offset
}

impl Fixture {
    /// Creates a log that begins and ends with aborted transactions.
    pub(super) async fn with_aborted_tail(servers: &str) -> Self {
        let client = soon("connecting", Client::connect(servers)).await.unwrap();
        client.admin().create_topic(NewTopic::new(TOPIC)).await.unwrap();
        let mut fixture = Self { client, log: Vec::new() };
        let head = fixture.begin("a", 2).await;
        fixture.abort(head).await;
        fixture.publish().await;
        let (a, b) = (fixture.begin("a", 1).await, fixture.begin("b", 3).await);
        fixture.send(&a, 2).await;
        fixture.publish().await;
        let nested = fixture.begin("c", 1).await;
        fixture.abort(nested).await;
        fixture.abort(a).await;
        fixture.send(&b, 1).await;
        fixture.commit(b).await;
        let after_abort = fixture.begin("a", 2).await;
        fixture.commit(after_abort).await;
        // Longer than a step of the console's backward scan.
        let tail = fixture.begin("b", 300).await;
        fixture.abort(tail).await;
        fixture
    }

    /// Opens a transaction, and publishes a plain record after it.
    pub(super) async fn hold_back(&mut self) -> Transaction {
        let open = self.begin(OPEN, 2).await;
        self.publish().await;
        let admin = self.client.admin();
        until("every coordinator to list its transactions", async || {
            let backlogs = admin.backlogs_with_names(TOPIC, &[(0, 0..0)]).await.unwrap_or_default();
            backlogs.into_iter().flatten().any(|it| it.held_by.is_some_and(|it| it.name.is_some()))
        })
        .await;
        open
    }

    async fn begin(&mut self, name: &str, records: i64) -> Transaction {
        let builder = self.client.transaction(name).timeout(std::time::Duration::from_secs(3_600));
        let transaction = soon("beginning", builder.begin()).await.unwrap();
        self.send(&transaction, records).await;
        transaction
    }

    async fn send(&mut self, transaction: &Transaction, records: i64) {
        let mut acks = Vec::new();
        for _ in 0..records {
            let (offset, record) = self.append(Entry::Open(transaction.name().to_owned()));
            acks.push((offset, transaction.send(TOPIC, record).await.unwrap()));
        }
        for (offset, ack) in acks {
            assert_eq!(ack.await.unwrap().offset, offset);
        }
    }

    async fn publish(&mut self) {
        let (offset, record) = self.append(Entry::Committed);
        let producer = self.client.producer(TOPIC).build();
        assert_eq!(producer.send(record).await.unwrap().await.unwrap().offset, offset);
    }

    fn append(&mut self, entry: Entry) -> (i64, Record) {
        let offset = self.high_watermark();
        self.log.push(entry);
        (offset, Record::new(value_at(offset)).with_timestamp_ms(timestamp_at(offset)))
    }

    pub(super) async fn commit(&mut self, transaction: Transaction) {
        let name = transaction.name().to_owned();
        soon("committing", transaction.commit()).await.unwrap();
        self.end(name, &Entry::Committed).await;
    }

    async fn abort(&mut self, transaction: Transaction) {
        let name = transaction.name().to_owned();
        soon("aborting", transaction.abort()).await.unwrap();
        self.end(name, &Entry::Aborted).await;
    }

    async fn end(&mut self, name: String, outcome: &Entry) {
        let open = Entry::Open(name);
        self.log.iter_mut().filter(|entry| **entry == open).for_each(|it| it.clone_from(outcome));
        self.log.push(Entry::Marker);
        let (admin, end) = (self.client.admin(), self.high_watermark());
        until("the marker", async || {
            admin.get_topic(TOPIC).await.is_ok_and(|it| it.partitions[0].high_watermark == end)
        })
        .await;
    }

    pub(super) fn high_watermark(&self) -> i64 {
        i64::try_from(self.log.len()).unwrap()
    }

    /// Returns the first offset that a reader cannot read yet.
    pub(super) fn end_offset(&self, isolation: Isolation) -> i64 {
        let first_open = (0..).zip(&self.log).find(|(_, entry)| matches!(entry, Entry::Open(_)));
        let first_open = first_open.filter(|_| isolation == Isolation::Committed);
        first_open.map_or(self.high_watermark(), |(offset, _)| offset)
    }

    pub(super) fn is_held_back(&self) -> bool {
        self.end_offset(Isolation::Committed) < self.high_watermark()
    }

    /// Returns the offsets of the records that a reader gets from `from` on.
    pub(super) fn visible(&self, from: i64, isolation: Isolation) -> Vec<i64> {
        let is_visible = |entry: &Entry| match isolation {
            Isolation::Committed => *entry == Entry::Committed,
            Isolation::Uncommitted => *entry != Entry::Marker,
        };
        let readable = (0..self.end_offset(isolation)).zip(&self.log);
        readable.filter(|(at, entry)| *at >= from && is_visible(entry)).map(|(at, _)| at).collect()
    }

    /// Returns every offset, except most of the aborted tail.
    pub(super) fn starts(&self) -> impl Iterator<Item = i64> {
        let end = self.high_watermark();
        (0..=end).filter(move |offset| *offset < 22 || *offset > end - 8)
    }
}
