//! Membership, configuration, start offsets and deletion.

use highwater_client::Client;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;

use super::*;
use crate::kafka::offset_retention::commit_without_joining;

const INCONSISTENT_GROUP_PROTOCOL: i16 = 23;
const OFFSET_OUT_OF_RANGE: i16 = 1;
const UNSUPPORTED_VERSION: i16 = 35;

fn delete_request() -> DeleteGroupsRequest {
    DeleteGroupsRequest::default().with_groups_names(vec![group_id()])
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_gets_all_partitions_and_is_listed() {
    let Fixture { broker, client, topic_id } = Fixture::start().await;
    client.expect(1, &describe_request(), GROUP_ID_NOT_FOUND).await;
    for id in ["a", "b"] {
        let joined = client.expect(1, &heartbeat_request(id, 0), OK).await;
        let topic = &joined.assignment.unwrap().topic_partitions[0];
        assert_eq!((topic.topic_id, &topic.partitions[..]), (topic_id, &[0, 1, 2][..]));
        let next = client.expect(1, &heartbeat_request(id, joined.member_epoch), OK).await;
        assert_eq!((next.assignment, next.heartbeat_interval_ms), (None, 5_000));
    }
    let without_topics = heartbeat_request("c", 0).with_subscribed_topic_names(None);
    for request in [without_topics, heartbeat_request("", 0), heartbeat_request("a", -2)] {
        client.expect(1, &request, INVALID_REQUEST).await;
    }
    let group = client.expect(1, &describe_request(), OK).await.groups.remove(0);
    assert_eq!((&*group.group_state, group.members.len()), ("Stable", 2));
    let request = ListGroupsRequest::default().with_types_filter(vec![text("Share")]);
    let listed = client.expect(5, &request, OK).await.groups.remove(0);
    assert_eq!([&*listed.group_type, &*listed.protocol_type], ["share"; 2]);

    let admin = Client::connect(&broker.broker.client_addr().to_string()).await.unwrap().admin();
    let listed = admin.list_available_share_groups().await.unwrap().into_complete().unwrap();
    assert_eq!((&*listed[0].group, listed[0].members), (GROUP, 2));
    assert_eq!(admin.list_groups().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_member_is_removed() {
    let fixture = Fixture::start().await;
    let short = [("share.session.timeout.ms", "500"), ("share.heartbeat.interval.ms", "100")];
    assert_eq!(fixture.client.configure_group(&short).await, OK);
    fixture.join("a").await;
    until("the member is removed", || async {
        &*fixture.client.call(1, &describe_request()).await.groups[0].group_state == "Empty"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn name_belongs_to_one_type_of_group_at_a_time() {
    let fixture = Fixture::start().await;
    let mut member = fixture.join("a").await;
    assert_eq!(member.conn.join(GROUP, "").await.error_code, INCONSISTENT_GROUP_PROTOCOL);
    assert_eq!(
        commit_without_joining(&mut member.conn, GROUP, Default::default()).await,
        GROUP_ID_NOT_FOUND
    );
    fixture.client.expect(2, &delete_request(), NON_EMPTY_GROUP).await;
    member.leave(&fixture.client).await;
    fixture.client.expect(2, &delete_request(), OK).await;
    assert_eq!(fixture.queue_names().await, [""; 0]);
    assert_eq!(commit_without_joining(&mut member.conn, GROUP, Default::default()).await, OK);
    fixture.client.expect(1, &heartbeat_request("a", 0), GROUP_ID_NOT_FOUND).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configuration_is_validated_as_a_whole_and_described_with_its_source() {
    let Fixture { broker: _broker, client, .. } = Fixture::start().await;
    for invalid in [("share.unknown", "1"), (OFFSET_RESET, "none"), (LOCK, "-1")] {
        let settings = [("share.delivery.count.limit", "7"), invalid];
        assert_eq!(client.configure_group(&settings).await, INVALID_CONFIG, "{invalid:?}");
    }
    let resource = DescribeConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text(GROUP))
        .with_configuration_keys(Some(vec![
            text(OFFSET_RESET),
            text("share.delivery.count.limit"),
        ]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let configs = client.expect(4, &request, OK).await.results.remove(0).configs;
    let values = configs.iter().map(|it| (it.value.as_deref().unwrap(), it.config_source));
    assert_eq!(values.collect::<Vec<_>>(), [("earliest", 8), ("5", 5)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn configured_group_is_listed_before_it_exists() {
    let Fixture { broker: _broker, client, .. } = Fixture::start().await;
    let group = (GROUP_RESOURCE, GROUP.to_owned());
    let all = client.config_resources(&[]).await;
    for resource in [(2, TOPIC.to_owned()), (4, "1".to_owned()), group.clone()] {
        assert!(all.contains(&resource), "{resource:?} is not in {all:?}");
    }
    assert_eq!(client.config_resources(&[GROUP_RESOURCE, 16, GROUP_RESOURCE]).await, [group]);
    let unknown = ListConfigResourcesRequest::default().with_resource_types(vec![2, 3]);
    client.expect(1, &unknown, UNSUPPORTED_VERSION).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn start_follows_the_configuration_until_it_is_moved_or_deleted() {
    let fixture = Fixture::start().await;
    let client = &fixture.client;
    fixture.publish(0, &["a", "b", "c"]).await;
    assert_eq!(client.share_start_offset().await, -1);
    for (reset, start) in [("latest", 3), ("by_duration:P1D", 0), ("earliest", 0)] {
        fixture.configure(OFFSET_RESET, reset).await;
        let mut member = fixture.join("a").await;
        // The heartbeat may have returned before the queue has started.
        member.fetch(0, 1).await;
        assert_eq!(client.share_start_offset().await, start, "{reset}");
        client.expect(0, &alter_request(1), NON_EMPTY_GROUP).await;
        client.expect(0, &delete_offsets_request(), NON_EMPTY_GROUP).await;
        member.close(&[]).await;
        member.leave(client).await;
        client.expect(0, &delete_offsets_request(), OK).await;
    }
    client.expect(0, &delete_offsets_request(), UNKNOWN_TOPIC_OR_PARTITION).await;
    assert_eq!(client.expect(0, &offsets_request(None), OK).await.groups[0].topics, []);

    client.expect(0, &alter_request(4), OFFSET_OUT_OF_RANGE).await;
    client.expect(0, &alter_request(2), OK).await;
    let all = client.expect(0, &offsets_request(None), OK).await.groups.remove(0).topics.remove(0);
    assert_eq!(all.partitions.iter().map(|it| it.start_offset).collect::<Vec<_>>(), [2, 0, 0]);
    assert_eq!(fixture.join("a").await.take(1).await, [(2, 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_reports_a_queue_that_can_never_be_created() {
    let fixture = Fixture::start().await;
    fixture.configure("errors.deadletterqueue.topic.name", TOPIC).await;
    // A heartbeat succeeds if the attempt to create the queue takes too long.
    until("the heartbeat fails", || async {
        fixture.client.code(1, &heartbeat_request("a", 0)).await == INVALID_REQUEST
    })
    .await;
}
