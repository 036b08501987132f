//! Runs every request about topics and the cluster under each single-operation ACL.

use highwater_proto::v1;
use highwater_proto::v1::balance_service_client::BalanceServiceClient;
use highwater_proto::v1::topic_service_plan_request::Change;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    AlterConfigsRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, DescribeConfigsRequest, DescribeLogDirsRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest, MetadataRequest, alter_configs_request,
    incremental_alter_configs_request,
};
use tonic::{Code, Status};

use super::Op::*;
use super::Rule::{Cluster, Deny, Topic};
use super::*;
use crate::harness::{position, record, start};

/// Requests that need the same permission.
struct Row {
    calls: &'static [Call],
    /// Any one of these rules allows the calls.
    allowed_by: &'static [Rule],
    /// Denying any of these operations blocks the calls despite ALL on the topic. `None` if ALL on
    /// the topic does not allow them.
    blocked_by: Option<&'static [Op]>,
}

const SEE_TOPIC: &[Rule] =
    &[Topic(Describe), Topic(Read), Topic(Write), Topic(Delete), Topic(Alter)];

const TABLE: &[Row] = &[
    Row {
        calls: &[
            Call::Get,
            Call::List,
            Call::GetMetadata,
            Call::WatchMetadata,
            Call::KafkaMetadataByName,
            Call::KafkaMetadataById,
            Call::KafkaMetadataOfAll,
            Call::ConsoleTopic,
            Call::ConsoleTopics,
        ],
        allowed_by: SEE_TOPIC,
        blocked_by: Some(&[Describe]),
    },
    Row {
        calls: &[Call::GetConfig, Call::ConsoleConfig],
        allowed_by: SEE_TOPIC,
        blocked_by: Some(&[Describe, DescribeConfigs]),
    },
    Row {
        calls: &[Call::KafkaDescribeConfigs(TOPIC)],
        allowed_by: &[Topic(DescribeConfigs), Topic(AlterConfigs)],
        blocked_by: Some(&[DescribeConfigs]),
    },
    Row {
        calls: &[Call::Create, Call::PlanCreate, Call::KafkaCreate, Call::ConsoleCreate],
        allowed_by: &[Topic(Create), Cluster(Create)],
        blocked_by: Some(&[Create]),
    },
    Row { calls: &[Call::KafkaAutoCreate], allowed_by: &[], blocked_by: Some(&[Create, Describe]) },
    Row {
        calls: &[
            Call::SetConfig,
            Call::PlanConfig,
            Call::KafkaAlterConfigs(TOPIC),
            Call::KafkaIncrementalAlterConfigs(TOPIC),
            Call::ConsolePreviewRetention,
            Call::ConsoleSetRetention,
        ],
        allowed_by: &[Topic(AlterConfigs)],
        blocked_by: Some(&[AlterConfigs]),
    },
    Row {
        calls: &[Call::AddPartitions, Call::KafkaCreatePartitions],
        allowed_by: &[Topic(Alter)],
        blocked_by: Some(&[Alter]),
    },
    Row {
        calls: &[Call::SetConfigAndPartitions],
        allowed_by: &[],
        blocked_by: Some(&[Alter, AlterConfigs]),
    },
    Row { calls: &[Call::Restore], allowed_by: &[], blocked_by: Some(&[Alter, Write]) },
    Row {
        calls: &[Call::Trim, Call::KafkaDeleteRecords],
        allowed_by: &[Topic(Delete)],
        blocked_by: Some(&[Delete]),
    },
    Row {
        calls: &[Call::Delete, Call::KafkaDeleteByName],
        allowed_by: &[Topic(Delete), Cluster(Delete)],
        blocked_by: Some(&[Delete, Describe]),
    },
    Row {
        calls: &[Call::KafkaDeleteById],
        allowed_by: &[Topic(Delete), Cluster(Delete)],
        blocked_by: Some(&[Delete]),
    },
    Row {
        calls: &[
            Call::GetHealth,
            Call::CheckHealthWithout,
            Call::CheckRack,
            Call::GetBalance,
            Call::ListNodeStates,
            Call::ListServices,
            Call::WatchService,
            Call::KafkaDescribeLogDirs,
            Call::ConsoleOverview,
            Call::ConsoleNodes,
        ],
        allowed_by: &[Cluster(Describe), Cluster(Alter), Cluster(Delete)],
        blocked_by: None,
    },
    Row {
        calls: &[
            Call::TransferLeadership,
            Call::Reassign,
            Call::AddNode,
            Call::RemoveNode,
            Call::Rebalance,
            Call::SetBalance,
            Call::CancelMoves,
            Call::DrainNode,
            Call::RecoverPartition,
            Call::RecoverMetadata,
            Call::KafkaElectLeaders,
        ],
        allowed_by: &[Cluster(Alter)],
        blocked_by: None,
    },
    Row {
        calls: &[Call::KafkaDescribeConfigs(BROKER)],
        allowed_by: &[Cluster(DescribeConfigs), Cluster(AlterConfigs)],
        blocked_by: None,
    },
    Row {
        calls: &[Call::KafkaAlterConfigs(BROKER), Call::KafkaIncrementalAlterConfigs(BROKER)],
        allowed_by: &[Cluster(AlterConfigs)],
        blocked_by: None,
    },
];

const TOPIC_OPERATIONS: [Op; 8] =
    [Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
const CLUSTER_OPERATIONS: [Op; 6] =
    [Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];

/// Kafka's resource types in configuration requests.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

#[tokio::test(flavor = "multi_thread")]
async fn rule_on_a_topic_allows_only_its_operation() {
    check(&TOPIC_OPERATIONS.map(|operation| vec![Topic(operation)])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_on_the_cluster_allows_only_its_operation() {
    check(&CLUSTER_OPERATIONS.map(|operation| vec![Cluster(operation)])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deny_rule_blocks_only_its_operation() {
    check(&TOPIC_OPERATIONS.map(|operation| vec![Topic(All), Deny(operation)])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deny_rule_stops_a_publisher_from_creating_a_topic() {
    let broker = SecuredBroker::start_with(|config| config.topics.auto_create = true).await;
    let mut admin = Session::open(&broker, "ada").await;
    let shop = admin.add_user(&broker, "shop", &[Topic(Write)]).await;
    let publish = async |topic: &str| {
        let (topic, records) = (topic.to_owned(), vec![record("one")]);
        let over_http = shop.http("POST", &format!("/v1/topics/{topic}.http/events"), "one").await;
        let request = shop.request(v1::ProduceRequest { topic, records, ..Default::default() });
        let over_grpc = unless_denied(shop.grpc.producer().produce(request).await);
        (over_grpc.is_some(), matches_allowed(over_http.code, 201, 403))
    };
    assert_eq!(publish("shop.a").await, (true, true));
    admin.add_rule("shop", Deny(Create)).await;
    assert_eq!(publish("shop.a").await, (true, true));
    assert_eq!(publish("shop.b").await, (false, false));
}

async fn check(rule_sets: &[Vec<Rule>]) {
    let broker = SecuredBroker::start().await;
    let mut admin = Session::open(&broker, "ada").await;
    let mut wrong = Vec::new();
    for (number, rules) in rule_sets.iter().enumerate() {
        let user = format!("user{number}");
        let mut session = admin.add_user(&broker, &user, rules).await;
        for row in TABLE {
            let expected = match rules[..] {
                [Topic(All), Deny(denied)] => {
                    row.blocked_by.is_some_and(|operations| !operations.contains(&denied))
                }
                [rule] => row.allowed_by.contains(&rule),
                _ => unreachable!(),
            };
            for call in row.calls {
                let topic = format!("{user}.orders");
                let id = admin.ensure_topic(&topic).await;
                if call.is_allowed(&mut session, &topic, id).await != expected {
                    wrong.push(format!("{call:?} under {rules:?}: allowed should be {expected}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Get,
    GetConfig,
    List,
    GetMetadata,
    WatchMetadata,
    Create,
    PlanCreate,
    SetConfig,
    PlanConfig,
    AddPartitions,
    SetConfigAndPartitions,
    Restore,
    Trim,
    Delete,
    GetHealth,
    CheckHealthWithout,
    ListServices,
    WatchService,
    TransferLeadership,
    Reassign,
    AddNode,
    RemoveNode,
    Rebalance,
    RecoverPartition,
    RecoverMetadata,
    GetBalance,
    SetBalance,
    CancelMoves,
    DrainNode,
    ListNodeStates,
    CheckRack,
    KafkaMetadataByName,
    KafkaMetadataById,
    KafkaMetadataOfAll,
    KafkaAutoCreate,
    KafkaCreate,
    KafkaDescribeConfigs(i8),
    KafkaAlterConfigs(i8),
    KafkaIncrementalAlterConfigs(i8),
    KafkaCreatePartitions,
    KafkaDeleteRecords,
    KafkaDeleteByName,
    KafkaDeleteById,
    KafkaDescribeLogDirs,
    KafkaElectLeaders,
    ConsoleTopic,
    ConsoleConfig,
    ConsoleTopics,
    ConsoleCreate,
    ConsolePreviewRetention,
    ConsoleSetRetention,
    ConsoleOverview,
    ConsoleNodes,
}

/// Returns the response to a gRPC call, or `None` if it was denied. Any other error fails the test.
#[track_caller]
fn unless_denied<T>(outcome: Result<tonic::Response<T>, Status>) -> Option<T> {
    match outcome {
        Ok(response) => Some(response.into_inner()),
        Err(status) if status.code() == Code::PermissionDenied => None,
        Err(status) => panic!("{status}"),
    }
}

/// Returns whether a call passed authorization. Used for calls that cannot succeed on a single
/// node.
fn was_authorized<T>(outcome: Result<T, Status>) -> bool {
    !outcome.is_err_and(|status| status.code() == Code::PermissionDenied)
}

/// Returns whether `found` equals `allowed`. Panics if it is neither `allowed` nor `denied`.
#[track_caller]
fn matches_allowed<T: PartialEq + std::fmt::Debug + Copy>(found: T, allowed: T, denied: T) -> bool {
    assert!(found == allowed || found == denied, "{found:?}");
    found == allowed
}

impl Call {
    async fn is_allowed(self, user: &mut Session, topic: &str, id: Uuid) -> bool {
        let new = format!("{topic}.{self:?}");
        if let Some(is_allowed) = self.by_kafka(&mut user.kafka, topic, id, &new).await {
            return is_allowed;
        }
        if let Some(is_allowed) = self.by_console(user, topic, &new).await {
            return is_allowed;
        }
        if let Some(is_allowed) = self.by_balance_service(user).await {
            return is_allowed;
        }
        match self.by_topic_service(user, topic, new).await {
            Some(is_allowed) => is_allowed,
            None => self.by_cluster_services(user, topic).await,
        }
    }

    async fn by_topic_service(self, user: &Session, topic: &str, new: String) -> Option<bool> {
        let (mut topics, name) = (user.grpc.topics(), topic.to_owned());
        let create = v1::TopicServiceCreateRequest { name: new, ..Default::default() };
        let update = |sets_config: bool, partitions| v1::TopicServiceUpdateRequest {
            name: topic.to_owned(),
            set: sets_config.then(|| ("retention.ms".into(), "1d".into())).into_iter().collect(),
            partitions,
            ..Default::default()
        };
        let plan = |change| user.request(v1::TopicServicePlanRequest { change: Some(change) });
        Some(match self {
            Self::Get | Self::GetConfig => {
                let request = user.request(v1::TopicServiceGetRequest { name });
                let found =
                    unless_denied(topics.get(request).await).and_then(|response| response.topic);
                found.is_some_and(|described| {
                    matches!(self, Self::Get) || !described.config.is_empty()
                })
            }
            Self::List => {
                let request = user.request(v1::TopicServiceListRequest::default());
                let listed = topics.list(request).await.unwrap().into_inner();
                listed.topics.iter().any(|entry| entry.name == topic)
            }
            Self::Create => unless_denied(topics.create(user.request(create)).await).is_some(),
            Self::PlanCreate => {
                unless_denied(topics.plan(plan(Change::Create(create))).await).is_some()
            }
            Self::PlanConfig => {
                unless_denied(topics.plan(plan(Change::Update(update(true, 0)))).await).is_some()
            }
            Self::SetConfig => {
                unless_denied(topics.update(user.request(update(true, 0))).await).is_some()
            }
            Self::AddPartitions => {
                unless_denied(topics.update(user.request(update(false, 2))).await).is_some()
            }
            Self::SetConfigAndPartitions => {
                unless_denied(topics.update(user.request(update(true, 3))).await).is_some()
            }
            Self::Restore => {
                let request = v1::TopicServiceRestoreRequest { name, to: 5, ..Default::default() };
                unless_denied(topics.restore(user.request(request)).await).is_some()
            }
            Self::Trim => {
                let to = position(start());
                let request = v1::TopicServiceTrimRequest { name, partition: 0, to };
                unless_denied(topics.trim(user.request(request)).await).is_some()
            }
            Self::Delete => {
                let request = user.request(v1::TopicServiceDeleteRequest { name });
                unless_denied(topics.delete(request).await).is_some()
            }
            _ => return None,
        })
    }

    async fn by_balance_service(self, user: &Session) -> Option<bool> {
        fn empty<T: Default>(user: &Session) -> Request<T> {
            user.request(T::default())
        }
        let mut balance = BalanceServiceClient::new(user.grpc.channel());
        Some(match self {
            Self::GetBalance => unless_denied(balance.get_balance(empty(user)).await).is_some(),
            Self::SetBalance => unless_denied(balance.set_balance(empty(user)).await).is_some(),
            Self::CancelMoves => unless_denied(balance.cancel_moves(empty(user)).await).is_some(),
            Self::DrainNode => was_authorized(balance.drain_node(empty(user)).await),
            Self::ListNodeStates => {
                unless_denied(balance.list_node_states(empty(user)).await).is_some()
            }
            Self::CheckRack => was_authorized(balance.check_rack(empty(user)).await),
            _ => return None,
        })
    }

    async fn by_cluster_services(self, user: &Session, topic: &str) -> bool {
        let (mut cluster, mut registry) = (user.grpc.cluster(), user.grpc.registry());
        let (topic, service) = (topic.to_owned(), "pricing".to_owned());
        match self {
            Self::GetMetadata => {
                let request = user
                    .request(v1::GetMetadataRequest { topics: vec![topic], ..Default::default() });
                unless_denied(cluster.get_metadata(request).await).is_some()
            }
            Self::WatchMetadata => {
                let request = user.request(v1::WatchMetadataRequest {
                    topics: vec![topic],
                    ..Default::default()
                });
                unless_denied(cluster.watch_metadata(request).await).is_some()
            }
            Self::GetHealth => {
                let request = user.request(v1::GetHealthRequest {});
                unless_denied(cluster.get_health(request).await).is_some()
            }
            Self::CheckHealthWithout => {
                let request = user.request(v1::CheckHealthRequest { without_node_id: 1 });
                unless_denied(cluster.check_health(request).await).is_some()
            }
            Self::ListServices => {
                let request = user.request(v1::RegistryServiceListRequest { service });
                unless_denied(registry.list(request).await).is_some()
            }
            Self::WatchService => {
                let request = user.request(v1::RegistryServiceWatchRequest { service });
                unless_denied(registry.watch(request).await).is_some()
            }
            Self::TransferLeadership => {
                let request = v1::TransferLeadershipRequest { topic, partition: 0, to_node_id: 9 };
                was_authorized(cluster.transfer_leadership(user.request(request)).await)
            }
            Self::Reassign => {
                let node_ids = vec![9];
                let request =
                    v1::ReassignPartitionRequest { topic, node_ids, ..Default::default() };
                was_authorized(cluster.reassign_partition(user.request(request)).await)
            }
            Self::AddNode => {
                let request = user.request(v1::AddNodeRequest { node_id: 9 });
                was_authorized(cluster.add_node(request).await)
            }
            Self::RemoveNode => {
                let request = user.request(v1::RemoveNodeRequest { node_id: 8 });
                was_authorized(cluster.remove_node(request).await)
            }
            Self::Rebalance => {
                let request = user.request(v1::RebalanceRequest { execute: false });
                unless_denied(cluster.rebalance(request).await).is_some()
            }
            Self::RecoverPartition => {
                let request = user.request(v1::RecoverRequest { topic, ..Default::default() });
                was_authorized(cluster.recover(request).await)
            }
            Self::RecoverMetadata => {
                was_authorized(cluster.recover(user.request(v1::RecoverRequest::default())).await)
            }
            other => unreachable!("{other:?}"),
        }
    }

    async fn by_kafka(
        self,
        conn: &mut KafkaConnection,
        topic: &str,
        id: Uuid,
        new: &str,
    ) -> Option<bool> {
        let resource = |kind| text(if kind == TOPIC { topic } else { "1" });
        let altered = |kind, code| match kind {
            TOPIC => matches_allowed(code, 0, TOPIC_DENIED),
            _ => matches_allowed(code, 0, CLUSTER_DENIED),
        };
        let code = match self {
            Self::KafkaMetadataByName => {
                kafka!(conn, Metadata, 12, metadata(by_name(topic), false)).topics[0].error_code
            }
            Self::KafkaMetadataById => {
                let found = &kafka!(conn, Metadata, 12, metadata(by_id(id), false)).topics[0];
                assert_eq!((found.name.is_some(), found.topic_id), (found.error_code == 0, id));
                found.error_code
            }
            Self::KafkaMetadataOfAll => {
                let all = kafka!(conn, Metadata, 12, MetadataRequest::default().with_topics(None));
                return Some(all.topics.iter().any(|entry| entry.topic_id == id));
            }
            Self::KafkaAutoCreate => {
                kafka!(conn, Metadata, 12, metadata(by_name(new), true)).topics[0].error_code
            }
            Self::KafkaCreate => kafka!(conn, CreateTopics, 7, create(new)).topics[0].error_code,
            Self::KafkaDescribeConfigs(kind) => {
                let resource = DescribeConfigsResource::default()
                    .with_resource_type(kind)
                    .with_resource_name(resource(kind));
                let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
                let code = kafka!(conn, DescribeConfigs, 4, request).results[0].error_code;
                return Some(matches_allowed(
                    code,
                    0,
                    if kind == TOPIC { TOPIC_DENIED } else { CLUSTER_DENIED },
                ));
            }
            Self::KafkaAlterConfigs(kind) => {
                let resource = alter_configs_request::AlterConfigsResource::default()
                    .with_resource_type(kind)
                    .with_resource_name(resource(kind));
                let request = AlterConfigsRequest::default().with_resources(vec![resource]);
                let response = kafka!(conn, AlterConfigs, 2, request);
                return Some(altered(kind, response.responses[0].error_code));
            }
            Self::KafkaIncrementalAlterConfigs(kind) => {
                let resource = incremental_alter_configs_request::AlterConfigsResource::default()
                    .with_resource_type(kind)
                    .with_resource_name(resource(kind));
                let request =
                    IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
                let response = kafka!(conn, IncrementalAlterConfigs, 1, request);
                return Some(altered(kind, response.responses[0].error_code));
            }
            Self::KafkaCreatePartitions => {
                let topic = CreatePartitionsTopic::default()
                    .with_name(topic_name(topic))
                    .with_count(3)
                    .with_assignments(None);
                let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
                kafka!(conn, CreatePartitions, 3, request).results[0].error_code
            }
            Self::KafkaDeleteRecords => {
                let response = kafka!(conn, DeleteRecords, 2, delete_records(topic));
                response.topics[0].partitions[0].error_code
            }
            Self::KafkaDeleteByName => {
                kafka!(conn, DeleteTopics, 6, delete(Some(topic), Uuid::nil())).responses[0]
                    .error_code
            }
            Self::KafkaDeleteById => {
                kafka!(conn, DeleteTopics, 6, delete(None, id)).responses[0].error_code
            }
            Self::KafkaDescribeLogDirs => {
                let request = DescribeLogDirsRequest::default().with_topics(None);
                let response = kafka!(conn, DescribeLogDirs, 4, request);
                assert_eq!(response.results.is_empty(), response.error_code != 0);
                return Some(matches_allowed(response.error_code, 0, CLUSTER_DENIED));
            }
            Self::KafkaElectLeaders => {
                let request = ElectLeadersRequest::default().with_topic_partitions(None);
                let response = kafka!(conn, ElectLeaders, 2, request);
                assert_eq!(response.replica_election_results.is_empty(), response.error_code != 0);
                return Some(matches_allowed(response.error_code, 0, CLUSTER_DENIED));
            }
            _ => return None,
        };
        Some(matches_allowed(code, 0, TOPIC_DENIED))
    }

    async fn by_console(self, user: &Session, topic: &str, new: &str) -> Option<bool> {
        let page = format!("/topics/{topic}");
        let (path, wanted) = match self {
            Self::ConsoleTopic => (page, topic),
            Self::ConsoleConfig => (format!("{page}/settings"), "retention.ms"),
            Self::ConsoleTopics => ("/topics".to_owned(), topic),
            Self::ConsolePreviewRetention => (format!("{page}/retention?retention=2d"), topic),
            Self::ConsoleOverview => ("/".to_owned(), "Nodes alive"),
            Self::ConsoleNodes => ("/nodes".to_owned(), "(this one)"),
            Self::ConsoleCreate => {
                let response = user.http("POST", "/topics", &format!("name={new}")).await;
                return Some(matches_allowed(response.code, 303, 403));
            }
            Self::ConsoleSetRetention => {
                let form = "retention=2d&confirmed=delete&shown=:";
                let response = user.http("POST", &format!("{page}/retention"), form).await;
                return Some(matches_allowed(response.code, 303, 403));
            }
            _ => return None,
        };
        let response = user.http("GET", &path, "").await;
        Some(matches_allowed(response.code, 200, 403) && response.body.contains(wanted))
    }
}

pub(super) fn create(name: &str) -> CreateTopicsRequest {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(1)
        .with_replication_factor(-1);
    CreateTopicsRequest::default().with_topics(vec![topic])
}

pub(super) fn delete(name: Option<&str>, id: Uuid) -> DeleteTopicsRequest {
    let topic = DeleteTopicState::default().with_name(name.map(topic_name)).with_topic_id(id);
    DeleteTopicsRequest::default().with_topics(vec![topic])
}

pub(super) fn delete_records(name: &str) -> DeleteRecordsRequest {
    let partitions = vec![DeleteRecordsPartition::default().with_offset(-1)];
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(partitions);
    DeleteRecordsRequest::default().with_topics(vec![topic])
}
