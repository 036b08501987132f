//! Retention of committed offsets for a consumer that uses `assign()` and never joins its group.

use std::time::Duration;

use highwater_testing::{Broker, free_address};

use super::*;

const DAY: Duration = Duration::from_secs(24 * 3_600);

async fn commit(conn: &mut KafkaConnection, group: &str, partition: i32) {
    let partition = OffsetCommitRequestPartition::default().with_partition_index(partition);
    assert_eq!(commit_without_joining(conn, group, partition).await, 0);
}

/// Commits an offset in "orders"; returns the error code.
pub(crate) async fn commit_without_joining(
    conn: &mut KafkaConnection,
    group: &str,
    partition: OffsetCommitRequestPartition,
) -> i16 {
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let response =
        conn.send_request(ApiKey::OffsetCommit, 7, RequestKind::OffsetCommit(request)).await;
    let ResponseKind::OffsetCommit(response) = response else { unreachable!() };
    response.topics[0].partitions[0].error_code
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_expire_one_retention_period_after_the_last_commit() {
    let address = free_address();
    let listen = address.clone();
    let broker = Broker::start_with(move |config| {
        config.kafka.listen = Some(listen.clone());
        config.groups.offsets_partitions = 1;
        config.groups.offsets_retention_ms = Some(7 * 86_400_000);
    })
    .await;
    broker.create_topic("orders", 2).await;
    let admin = broker.client().await.admin();
    let count = async |group: &str| admin.group_offsets(group).await.unwrap().len();
    assert_eq!(count("active").await, 0);
    let mut conn = KafkaConnection::connect(address.parse().unwrap()).await;
    commit(&mut conn, "active", 0).await;
    commit(&mut conn, "idle", 0).await;
    broker.advance(DAY * 4);
    commit(&mut conn, "active", 1).await;
    broker.advance(DAY * 4);
    until("the idle group expiring", || async { count("idle").await == 0 }).await;
    assert_eq!(count("active").await, 2);
    broker.advance(DAY * 4);
    until("the other group expiring", || async { count("active").await == 0 }).await;
}
