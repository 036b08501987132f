//! Every advertised API version accepts a request, and an independent codec fully decodes its
//! response.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource as Replaced;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::*;
use uuid::Uuid;

use super::*;

const SALT: &[u8] = b"sixteen bytes of";

/// Salts a password as Kafka's tools do before sending it.
fn salted_password(password: &str) -> [u8; 32] {
    let mut out = [0; 32];
    let iterations = std::num::NonZeroU32::new(4_096).unwrap();
    let algorithm = ring::pbkdf2::PBKDF2_HMAC_SHA256;
    ring::pbkdf2::derive(algorithm, iterations, SALT, password.as_bytes(), &mut out);
    out
}

/// Builds a request with every list populated. Newer versions refer to "orders" by its id.
pub(crate) fn request(key: ApiKey, version: i16, id: Uuid) -> RequestKind {
    let orders = || topic_name("orders");
    let group = || GroupId(text(&format!("g{version}")));
    match key {
        ApiKey::Produce => {
            let mut request = produce("orders", -1, batch(&["a"]));
            if let RequestKind::Produce(request) = &mut request
                && version >= 13
            {
                request.topic_data[0].name = topic_name("");
                request.topic_data[0].topic_id = id;
            }
            request
        }
        ApiKey::Fetch => {
            let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
            let topic = match version {
                ..13 => FetchTopic::default().with_topic(orders()),
                _ => FetchTopic::default().with_topic_id(id),
            };
            let topic = topic.with_partitions(vec![partition]);
            RequestKind::Fetch(FetchRequest::default().with_topics(vec![topic]))
        }
        ApiKey::ListOffsets => {
            let partitions = [-1, -2, 0]
                .map(|timestamp| ListOffsetsPartition::default().with_timestamp(timestamp));
            let topic =
                ListOffsetsTopic::default().with_name(orders()).with_partitions(partitions.into());
            RequestKind::ListOffsets(ListOffsetsRequest::default().with_topics(vec![topic]))
        }
        ApiKey::OffsetForLeaderEpoch => {
            let partitions = vec![OffsetForLeaderPartition::default()];
            let topic =
                OffsetForLeaderTopic::default().with_topic(orders()).with_partitions(partitions);
            let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
            RequestKind::OffsetForLeaderEpoch(request)
        }
        ApiKey::Metadata => {
            let topic = match version {
                ..12 => MetadataRequestTopic::default().with_name(Some(orders())),
                // As the Java client sends it.
                12 => MetadataRequestTopic::default()
                    .with_name(Some(topic_name("")))
                    .with_topic_id(id),
                _ => MetadataRequestTopic::default().with_name(None).with_topic_id(id),
            };
            RequestKind::Metadata(MetadataRequest::default().with_topics(Some(vec![topic])))
        }
        ApiKey::OffsetCommit => {
            let partition = OffsetCommitRequestPartition::default().with_committed_offset(1);
            let topic = OffsetCommitRequestTopic::default()
                .with_name(orders())
                .with_partitions(vec![partition]);
            let request = OffsetCommitRequest::default().with_group_id(group());
            RequestKind::OffsetCommit(
                request.with_generation_id_or_member_epoch(-1).with_topics(vec![topic]),
            )
        }
        ApiKey::OffsetFetch if version < 8 => {
            let topic = OffsetFetchRequestTopic::default()
                .with_name(orders())
                .with_partition_indexes(vec![0]);
            let request = OffsetFetchRequest::default().with_group_id(GroupId(text("g2")));
            RequestKind::OffsetFetch(request.with_topics(Some(vec![topic])))
        }
        ApiKey::OffsetFetch => {
            let topic = OffsetFetchRequestTopics::default()
                .with_name(orders())
                .with_partition_indexes(vec![0]);
            let group = OffsetFetchRequestGroup::default()
                .with_group_id(GroupId(text("g2")))
                .with_topics(Some(vec![topic]));
            RequestKind::OffsetFetch(OffsetFetchRequest::default().with_groups(vec![group]))
        }
        ApiKey::FindCoordinator if version < 4 => {
            RequestKind::FindCoordinator(FindCoordinatorRequest::default().with_key(text("g")))
        }
        ApiKey::FindCoordinator => {
            let keys = vec![text("g"), text("h")];
            RequestKind::FindCoordinator(
                FindCoordinatorRequest::default().with_coordinator_keys(keys),
            )
        }
        ApiKey::JoinGroup => {
            let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
            let request = JoinGroupRequest::default()
                .with_group_id(GroupId(text(&format!("join{version}"))))
                .with_session_timeout_ms(6_000)
                .with_protocol_type(text("consumer"));
            RequestKind::JoinGroup(request.with_protocols(vec![protocol]))
        }
        ApiKey::Heartbeat => {
            RequestKind::Heartbeat(HeartbeatRequest::default().with_group_id(group()))
        }
        ApiKey::LeaveGroup if version < 3 => {
            RequestKind::LeaveGroup(LeaveGroupRequest::default().with_group_id(group()))
        }
        ApiKey::LeaveGroup => {
            let member = MemberIdentity::default().with_member_id(text("m"));
            let request = LeaveGroupRequest::default().with_group_id(group());
            RequestKind::LeaveGroup(request.with_members(vec![member]))
        }
        ApiKey::SyncGroup => {
            let assignment = SyncGroupRequestAssignment::default().with_member_id(text("m"));
            let request = SyncGroupRequest::default().with_group_id(group());
            RequestKind::SyncGroup(request.with_assignments(vec![assignment]))
        }
        ApiKey::DescribeGroups => {
            let groups = vec![GroupId(text("join0")), GroupId(text("g2")), GroupId(text("none"))];
            RequestKind::DescribeGroups(DescribeGroupsRequest::default().with_groups(groups))
        }
        ApiKey::ListGroups => RequestKind::ListGroups(ListGroupsRequest::default()),
        ApiKey::ApiVersions => {
            let request = ApiVersionsRequest::default();
            RequestKind::ApiVersions(match version {
                ..3 => request,
                _ => request
                    .with_client_software_name(text("test"))
                    .with_client_software_version(text("1")),
            })
        }
        ApiKey::CreateTopics => {
            let config = CreatableTopicConfig::default()
                .with_name(text("retention.ms"))
                .with_value(Some(text("100000")));
            let topic = CreatableTopic::default()
                .with_name(topic_name(&format!("made{version}")))
                .with_num_partitions(1)
                .with_replication_factor(-1)
                .with_configs(vec![config]);
            RequestKind::CreateTopics(CreateTopicsRequest::default().with_topics(vec![topic]))
        }
        ApiKey::DeleteTopics if version >= 6 => {
            let by_name = DeleteTopicState::default().with_name(Some(topic_name("made7")));
            let by_id =
                DeleteTopicState::default().with_name(None).with_topic_id(Uuid::from_u128(7));
            let request = DeleteTopicsRequest::default().with_topics(vec![by_name, by_id]);
            RequestKind::DeleteTopics(request)
        }
        ApiKey::DeleteTopics => {
            let names = vec![topic_name(&format!("made{}", version + 1))];
            RequestKind::DeleteTopics(DeleteTopicsRequest::default().with_topic_names(names))
        }
        ApiKey::DeleteRecords => {
            let partition = DeleteRecordsPartition::default().with_offset(1);
            let topic =
                DeleteRecordsTopic::default().with_name(orders()).with_partitions(vec![partition]);
            RequestKind::DeleteRecords(DeleteRecordsRequest::default().with_topics(vec![topic]))
        }
        ApiKey::InitProducerId => RequestKind::InitProducerId(
            InitProducerIdRequest::default().with_transactional_id(None),
        ),
        ApiKey::SaslHandshake => {
            let request = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
            RequestKind::SaslHandshake(request)
        }
        // With authorization off, any password is accepted.
        ApiKey::SaslAuthenticate => RequestKind::SaslAuthenticate(
            SaslAuthenticateRequest::default()
                .with_auth_bytes(Bytes::from_static(b"\0ann\0password")),
        ),
        ApiKey::DescribeAcls => {
            let request = DescribeAclsRequest::default().with_resource_type_filter(2);
            RequestKind::DescribeAcls(request.with_operation(1).with_permission_type(1))
        }
        ApiKey::CreateAcls => {
            let wanted = AclCreation::default().with_resource_type(2).with_operation(3);
            RequestKind::CreateAcls(CreateAclsRequest::default().with_creations(vec![wanted]))
        }
        ApiKey::DeleteAcls => {
            let filter = DeleteAclsFilter::default().with_resource_type_filter(2);
            RequestKind::DeleteAcls(DeleteAclsRequest::default().with_filters(vec![filter]))
        }
        ApiKey::DescribeConfigs => {
            let resource = |kind, name: &str| {
                DescribeConfigsResource::default()
                    .with_resource_type(kind)
                    .with_resource_name(text(name))
                    .with_configuration_keys(None)
            };
            let resources = vec![resource(2, "orders"), resource(4, "1"), resource(9, "x")];
            RequestKind::DescribeConfigs(
                DescribeConfigsRequest::default().with_resources(resources),
            )
        }
        ApiKey::ListConfigResources => {
            let types = if version == 0 { Vec::new() } else { vec![2, 4, 32] };
            let request = ListConfigResourcesRequest::default().with_resource_types(types);
            RequestKind::ListConfigResources(request)
        }
        ApiKey::AlterConfigs => {
            let resource =
                Replaced::default().with_resource_type(2).with_resource_name(text("orders"));
            RequestKind::AlterConfigs(AlterConfigsRequest::default().with_resources(vec![resource]))
        }
        ApiKey::DescribeLogDirs => {
            RequestKind::DescribeLogDirs(DescribeLogDirsRequest::default().with_topics(None))
        }
        ApiKey::CreatePartitions => {
            let count = 2 + i32::from(version);
            let topic = CreatePartitionsTopic::default().with_name(orders()).with_count(count);
            let request = CreatePartitionsRequest::default();
            RequestKind::CreatePartitions(request.with_topics(vec![topic.with_assignments(None)]))
        }
        ApiKey::DeleteGroups => {
            let names = vec![GroupId(text("g3")), GroupId(text("none"))];
            RequestKind::DeleteGroups(DeleteGroupsRequest::default().with_groups_names(names))
        }
        ApiKey::ElectLeaders => {
            let topic =
                TopicPartitions::default().with_topic(orders()).with_partitions(vec![0, 99]);
            let request = ElectLeadersRequest::default();
            RequestKind::ElectLeaders(request.with_topic_partitions(Some(vec![topic])))
        }
        ApiKey::AlterPartitionReassignments => {
            use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
            let partition = ReassignablePartition::default().with_replicas(Some(vec![1.into()]));
            let topic =
                ReassignableTopic::default().with_name(orders()).with_partitions(vec![partition]);
            let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
            RequestKind::AlterPartitionReassignments(request)
        }
        ApiKey::ListPartitionReassignments => {
            let topic =
                list_partition_reassignments_request::ListPartitionReassignmentsTopics::default();
            let topic = topic.with_name(orders()).with_partition_indexes(vec![0]);
            let request =
                ListPartitionReassignmentsRequest::default().with_topics(Some(vec![topic]));
            RequestKind::ListPartitionReassignments(request)
        }
        ApiKey::DescribeTopicPartitions => {
            use describe_topic_partitions_request::{Cursor, TopicRequest};
            let request = DescribeTopicPartitionsRequest::default()
                .with_topics(vec![TopicRequest::default().with_name(orders())])
                .with_cursor(Some(Cursor::default().with_topic_name(orders())));
            RequestKind::DescribeTopicPartitions(request)
        }
        ApiKey::IncrementalAlterConfigs => {
            let config = AlterableConfig::default()
                .with_name(text("retention.ms"))
                .with_value(Some(text("200000")));
            let resource = AlterConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(text("orders"))
                .with_configs(vec![config]);
            let request = IncrementalAlterConfigsRequest::default();
            RequestKind::IncrementalAlterConfigs(request.with_resources(vec![resource]))
        }
        ApiKey::OffsetDelete => {
            let partition = OffsetDeleteRequestPartition::default();
            let topic = OffsetDeleteRequestTopic::default()
                .with_name(orders())
                .with_partitions(vec![partition]);
            let request = OffsetDeleteRequest::default().with_group_id(GroupId(text("g4")));
            RequestKind::OffsetDelete(request.with_topics(vec![topic]))
        }
        ApiKey::DescribeClientQuotas => {
            let component =
                ComponentData::default().with_entity_type(text("user")).with_match_type(2);
            let request = DescribeClientQuotasRequest::default().with_components(vec![component]);
            RequestKind::DescribeClientQuotas(request)
        }
        ApiKey::AlterClientQuotas => {
            let entity = EntityData::default()
                .with_entity_type(text("user"))
                .with_entity_name(Some(text("billing")));
            let limit = OpData::default().with_key(text("producer_byte_rate")).with_value(5e6);
            let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![limit]);
            let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
            RequestKind::AlterClientQuotas(request)
        }
        ApiKey::DescribeUserScramCredentials => {
            let request = DescribeUserScramCredentialsRequest::default().with_users(None);
            RequestKind::DescribeUserScramCredentials(request)
        }
        ApiKey::AlterUserScramCredentials => {
            let credential = ScramCredentialUpsertion::default()
                .with_name(text("billing"))
                .with_mechanism(1)
                .with_iterations(4_096)
                .with_salt(Bytes::from_static(SALT))
                .with_salted_password(Bytes::copy_from_slice(&salted_password("pencil sharpener")));
            let request =
                AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential]);
            RequestKind::AlterUserScramCredentials(request)
        }
        ApiKey::DescribeQuorum => quorum::request("__cluster_metadata"),
        ApiKey::UpdateFeatures => features::update_request("group.version", 1),
        ApiKey::DescribeCluster => RequestKind::DescribeCluster(DescribeClusterRequest::default()),
        ApiKey::ConsumerGroupHeartbeat => {
            let request = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(GroupId(text(&format!("polled{version}"))))
                .with_member_id(text("m"))
                .with_subscribed_topic_names(Some(vec![orders()]))
                .with_topic_partitions(Some(Vec::new()));
            RequestKind::ConsumerGroupHeartbeat(request)
        }
        ApiKey::ConsumerGroupDescribe => {
            let groups = vec![GroupId(text("polled0"))];
            RequestKind::ConsumerGroupDescribe(
                ConsumerGroupDescribeRequest::default().with_group_ids(groups),
            )
        }
        other => share_groups::request(other, id).unwrap_or_else(|| transactions::request(other)),
    }
}

/// Asserts that the response to a request built by `request` reports success.
fn check(version: i16, response: &ResponseKind) {
    let code = match response {
        ResponseKind::Produce(body) => body.responses[0].partition_responses[0].error_code,
        ResponseKind::Fetch(body) => body.responses[0].partitions[0].error_code,
        ResponseKind::ListOffsets(body) => {
            let offsets: Vec<i64> =
                body.topics[0].partitions.iter().map(|partition| partition.offset).collect();
            assert!(offsets[0] > 0 && offsets[1..] == [0, 0], "{offsets:?}");
            body.topics[0].partitions[0].error_code
        }
        ResponseKind::Metadata(body) => {
            assert_eq!(
                (body.brokers.len(), body.topics[0].partitions[0].leader_id),
                (1, BrokerId(1))
            );
            body.topics[0].error_code
        }
        ResponseKind::OffsetForLeaderEpoch(body) => body.topics[0].partitions[0].error_code,
        ResponseKind::OffsetCommit(body) => body.topics[0].partitions[0].error_code,
        ResponseKind::OffsetFetch(body) => {
            let offset = match version {
                ..8 => body.topics[0].partitions[0].committed_offset,
                _ => body.groups[0].topics[0].partitions[0].committed_offset,
            };
            assert_eq!(offset, 1);
            body.error_code
        }
        ResponseKind::FindCoordinator(body) => match version {
            ..4 => body.error_code,
            _ => body.coordinators[1].error_code,
        },
        // From version 4, a new member first gets MEMBER_ID_REQUIRED.
        ResponseKind::JoinGroup(body) => body.error_code - if version < 4 { 0 } else { 79 },
        ResponseKind::DescribeGroups(body) => {
            assert_eq!(
                (&*body.groups[1].group_state, &*body.groups[2].group_state),
                ("Empty", "Dead")
            );
            body.groups[0].error_code
        }
        ResponseKind::ConsumerGroupDescribe(body) => {
            assert_eq!(
                body.groups[0].members[0].assignment.topic_partitions[0].topic_name.as_str(),
                "orders"
            );
            body.groups[0].error_code
        }
        ResponseKind::ListGroups(body) => body.error_code,
        ResponseKind::ApiVersions(body) => body.error_code,
        ResponseKind::CreateTopics(body) => body.topics[0].error_code,
        ResponseKind::DeleteTopics(body) => {
            assert!(version < 6 || body.responses[1].error_code == 100, "no topic has that id");
            body.responses[0].error_code
        }
        ResponseKind::DeleteRecords(body) => {
            assert_eq!(body.topics[0].partitions[0].low_watermark, 1);
            body.topics[0].partitions[0].error_code
        }
        ResponseKind::InitProducerId(body) => body.error_code,
        ResponseKind::DescribeConfigs(body) => {
            assert!(body.results[0].configs.iter().any(|config| &*config.name == "retention.ms"));
            body.results[0].error_code
        }
        ResponseKind::ListConfigResources(body) => {
            assert_eq!(body.config_resources.is_empty(), version == 0, "{body:?}");
            body.error_code
        }
        ResponseKind::AlterConfigs(body) => body.responses[0].error_code,
        ResponseKind::IncrementalAlterConfigs(body) => body.responses[0].error_code,
        ResponseKind::DescribeLogDirs(body) => body.results[0].error_code,
        ResponseKind::CreatePartitions(body) => body.results[0].error_code,
        ResponseKind::ElectLeaders(body) => {
            let codes: Vec<i16> = body.replica_election_results[0]
                .partition_result
                .iter()
                .map(|result| result.error_code)
                .collect();
            assert_eq!(
                codes,
                [84, 3],
                "the preferred leader already leads, and the other partition does not exist"
            );
            body.error_code
        }
        ResponseKind::OffsetDelete(body) => body.error_code,
        ResponseKind::DescribeClientQuotas(body) => body.error_code,
        ResponseKind::AlterClientQuotas(body) => body.entries[0].error_code,
        ResponseKind::DescribeUserScramCredentials(body) => body.error_code,
        ResponseKind::AlterUserScramCredentials(body) => body.results[0].error_code,
        ResponseKind::DescribeQuorum(body) => body.topics[0].partitions[0].error_code,
        ResponseKind::UpdateFeatures(body) => body.error_code,
        ResponseKind::AlterPartitionReassignments(body) => {
            body.responses[0].partitions[0].error_code
        }
        ResponseKind::ListPartitionReassignments(body) => body.error_code,
        ResponseKind::DescribeTopicPartitions(body) => body.topics[0].error_code,
        ResponseKind::DescribeCluster(body) => body.error_code,
        ResponseKind::SaslHandshake(body) => body.error_code,
        ResponseKind::SaslAuthenticate(body) => body.error_code,
        // The other requests may fail: they refer to unknown members, groups, transactions or ACLs.
        _ => 0,
    };
    assert_eq!(code, 0, "{version}: {response:?}");
}

/// Returns every advertised API version that the codec supports; `raw_versions.rs` tests the others.
/// Deletions come after the requests that need the deleted data.
pub(crate) async fn offered(conn: &mut KafkaConnection) -> Vec<(ApiKey, i16)> {
    let query = request(ApiKey::ApiVersions, 0, Uuid::nil());
    let response = conn.send_request(ApiKey::ApiVersions, 0, query).await;
    let ResponseKind::ApiVersions(offered) = response else { unreachable!() };
    let (late, early): (Vec<_>, Vec<_>) =
        offered.api_keys.iter().partition(|api| [15, 16, 20, 21, 42, 47].contains(&api.api_key));
    let versions = early.into_iter().chain(late).flat_map(|api| {
        let key = ApiKey::try_from(api.api_key).unwrap();
        let from = match key {
            // Version 0 changes the framing of what follows.
            ApiKey::SaslHandshake => 1,
            _ => api.min_version.max(key.valid_versions().min),
        };
        let to = match key {
            // The codec supports these only up to version 9, although it claims more.
            ApiKey::OffsetCommit | ApiKey::OffsetFetch => 9,
            _ => key.valid_versions().max,
        };
        (from..=api.max_version.min(to)).map(move |version| (key, version))
    });
    versions.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_advertised_version_gets_a_valid_response() {
    let broker = start().await;
    let topic = broker.clients().create_topic("orders", 1).await;
    let id = Uuid::parse_str(&topic.id).unwrap();
    let mut conn = KafkaConnection::connect_to(&broker).await;
    assert_eq!(conn.produce("orders", -1, batch(&["first"])).await, (0, 0));
    let offered = offered(&mut conn).await;
    assert!(offered.len() > 130, "{}", offered.len());
    for (key, version) in offered {
        let response = conn.send_request(key, version, request(key, version, id)).await;
        check(version, &response);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_and_quotas_set_over_kafka_are_shared_with_grpc() {
    let broker = start().await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    for key in [ApiKey::AlterUserScramCredentials, ApiKey::AlterClientQuotas] {
        let response = conn.send_request(key, 0, request(key, 0, Uuid::nil())).await;
        check(0, &response);
    }
    let query = request(ApiKey::DescribeClientQuotas, 1, Uuid::nil());
    let reply = conn.send_request(ApiKey::DescribeClientQuotas, 1, query).await;
    let ResponseKind::DescribeClientQuotas(reply) = reply else { unreachable!() };
    let limit = &reply.entries.unwrap()[0].values[0];
    assert_eq!((&*limit.key, limit.value), ("producer_byte_rate", 5e6));
    let address = broker.broker.client_addr().to_string();
    let admin = highwater_client::Client::connect(&address).await.unwrap().admin();
    assert_eq!(admin.quotas().await.unwrap()[0].publish_bytes_per_s, Some(5_000_000));
    let users = admin.users().await.unwrap();
    assert_eq!((users[0].name.as_str(), users[0].has_password), ("billing", true));
    admin.add_user("ada", None, &["admin cluster".parse().unwrap()]).await.unwrap();
    admin.set_auth(highwater_client::Auth::On).await.unwrap();
    let mut conn = KafkaConnection::connect_to(&broker).await;
    assert_eq!(conn.log_in("billing", "pencil sharpener").await, 0);
}
