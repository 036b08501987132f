//! Consumer offsets in a transaction.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;

use super::*;

const ILLEGAL_GENERATION: i16 = 22;
const UNKNOWN_MEMBER_ID: i16 = 25;
const FENCED_INSTANCE_ID: i16 = 82;
const UNSTABLE_OFFSET_COMMIT: i16 = 88;

#[tokio::test(flavor = "multi_thread")]
async fn offset_is_unstable_until_its_transaction_ends() {
    for protocol in Protocol::BOTH {
        let (_broker, client) = start_node().await;
        let mut producer = Producer::init(&client, "shop", protocol).await;
        for (offset, outcome, before, after) in
            [(5, COMMIT, -1, 5), (9, ABORT, 5, 5), (7, COMMIT, 5, 7)]
        {
            producer.write_offset(offset).await;
            assert_eq!(client.group_offset(true).await, (UNSTABLE_OFFSET_COMMIT, -1));
            assert_eq!(client.group_offset(false).await, (OK, before));
            producer.end(outcome).await;
            assert_eq!(client.group_offset(true).await, (OK, after));
        }
        producer.write_offset(11).await;
        Producer::init(&client, "shop", protocol).await;
        assert_eq!(client.group_offset(true).await, (OK, 7), "fencing drops the pending offset");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_of_a_stale_member_is_rejected() {
    let (_broker, client) = start_node().await;
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_group_instance_id(Some(text("static")))
        .with_session_timeout_ms(300_000)
        .with_rebalance_timeout_ms(300_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    let joined = client.expect(5, &join, OK).await;
    let (generation, member) = (joined.generation_id, joined.member_id.as_str());
    let sync = SyncGroupRequest::default()
        .with_group_id(join.group_id)
        .with_group_instance_id(join.group_instance_id)
        .with_generation_id(generation)
        .with_member_id(text(member));
    client.expect(3, &sync, OK).await;
    for protocol in Protocol::BOTH {
        let mut producer = Producer::init(&client, "shop", protocol).await;
        producer.write_offset(1).await;
        for (offset, generation, member, instance, code) in [
            (2, generation, member, Some("static"), OK),
            (3, generation + 1, member, Some("static"), ILLEGAL_GENERATION),
            (4, generation, "other", None, UNKNOWN_MEMBER_ID),
            (5, generation, "other", Some("static"), FENCED_INSTANCE_ID),
        ] {
            let request = producer
                .offset_request(offset)
                .with_generation_id_or_member_epoch(generation)
                .with_member_id(text(member))
                .with_group_instance_id(instance.map(text));
            client.expect(protocol.end_version(), &request, code).await;
        }
        producer.end(COMMIT).await;
        assert_eq!(client.group_offset(true).await, (OK, 2));
    }
}
