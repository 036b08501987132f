//! A Kafka client that finds the node for each request by trial, and retries as real clients do.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Buf;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Request};
use tokio::net::TcpStream;

use crate::harness::*;
use crate::kafka::KafkaConnection;

pub(crate) const OK: i16 = 0;
pub(crate) const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
pub(crate) const LEADER_NOT_AVAILABLE: i16 = 5;
pub(crate) const NOT_LEADER_OR_FOLLOWER: i16 = 6;
pub(crate) const REQUEST_TIMED_OUT: i16 = 7;
pub(crate) const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
pub(crate) const COORDINATOR_NOT_AVAILABLE: i16 = 15;
pub(crate) const NOT_COORDINATOR: i16 = 16;
pub(crate) const NOT_ENOUGH_REPLICAS: i16 = 19;
pub(crate) const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
pub(crate) const INVALID_PRODUCER_EPOCH: i16 = 47;
pub(crate) const INVALID_TXN_STATE: i16 = 48;
pub(crate) const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
pub(crate) const CONCURRENT_TRANSACTIONS: i16 = 51;
pub(crate) const UNKNOWN_PRODUCER_ID: i16 = 59;
pub(crate) const OFFSET_NOT_AVAILABLE: i16 = 78;
pub(crate) const UNSTABLE_OFFSET_COMMIT: i16 = 88;
pub(crate) const PRODUCER_FENCED: i16 = 90;
pub(crate) const TRANSACTION_ABORTABLE: i16 = 120;

/// The only errors that a coordinator may return for a request that can still succeed.
pub(crate) const COORDINATOR_RETRIES: &[i16] = &[
    COORDINATOR_LOAD_IN_PROGRESS,
    COORDINATOR_NOT_AVAILABLE,
    NOT_COORDINATOR,
    CONCURRENT_TRANSACTIONS,
];
pub(crate) const PARTITION_RETRIES: &[i16] = &[
    LEADER_NOT_AVAILABLE,
    NOT_LEADER_OR_FOLLOWER,
    REQUEST_TIMED_OUT,
    NOT_ENOUGH_REPLICAS,
    CONCURRENT_TRANSACTIONS,
    OFFSET_NOT_AVAILABLE,
];

const RETRY_BACKOFF: Duration = Duration::from_millis(10);

/// A request about one transactional ID, group or partition.
pub(crate) trait Call: Request + Clone + Into<RequestKind> {
    const RETRIES: &[i16];

    fn error_code(response: &Self::Response) -> i16;
}

macro_rules! calls {
    ($($request:ty, $retries:expr, |$it:ident| $code:expr;)*) => {$(
        impl Call for $request {
            const RETRIES: &[i16] = $retries;

            fn error_code($it: &Self::Response) -> i16 {
                $code
            }
        }
    )*};
}

calls! {
    FindCoordinatorRequest, COORDINATOR_RETRIES,
        |it| it.coordinators.first().map_or(it.error_code, |found| found.error_code);
    InitProducerIdRequest, COORDINATOR_RETRIES, |it| it.error_code;
    AddPartitionsToTxnRequest, COORDINATOR_RETRIES,
        |it| it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code;
    AddOffsetsToTxnRequest, COORDINATOR_RETRIES, |it| it.error_code;
    TxnOffsetCommitRequest, COORDINATOR_RETRIES, |it| it.topics[0].partitions[0].error_code;
    EndTxnRequest, COORDINATOR_RETRIES, |it| it.error_code;
    DescribeTransactionsRequest, COORDINATOR_RETRIES, |it| it.transaction_states[0].error_code;
    ListTransactionsRequest, COORDINATOR_RETRIES, |it| it.error_code;
    JoinGroupRequest, COORDINATOR_RETRIES, |it| it.error_code;
    SyncGroupRequest, COORDINATOR_RETRIES, |it| it.error_code;
    OffsetFetchRequest, COORDINATOR_RETRIES, |it| match it.error_code {
        OK => it.topics[0].partitions[0].error_code,
        code => code,
    };
    ListGroupsRequest, COORDINATOR_RETRIES, |it| it.error_code;
    DeleteGroupsRequest, COORDINATOR_RETRIES, |it| it.results[0].error_code;
    ListConfigResourcesRequest, COORDINATOR_RETRIES, |it| it.error_code;
    DescribeConfigsRequest, COORDINATOR_RETRIES, |it| it.results[0].error_code;
    IncrementalAlterConfigsRequest, COORDINATOR_RETRIES, |it| it.responses[0].error_code;
    ShareGroupHeartbeatRequest, COORDINATOR_RETRIES, |it| it.error_code;
    ShareGroupDescribeRequest, COORDINATOR_RETRIES, |it| it.groups[0].error_code;
    ShareFetchRequest, &[], |it| it.error_code;
    ShareAcknowledgeRequest, &[], |it| it.error_code;
    DescribeShareGroupOffsetsRequest, PARTITION_RETRIES, |it| {
        let group = &it.groups[0];
        group.topics.first().map_or(group.error_code, |topic| topic.partitions[0].error_code)
    };
    AlterShareGroupOffsetsRequest, COORDINATOR_RETRIES,
        |it| it.responses.first().map_or(it.error_code, |topic| topic.partitions[0].error_code);
    DeleteShareGroupOffsetsRequest, COORDINATOR_RETRIES,
        |it| it.responses.first().map_or(it.error_code, |topic| topic.error_code);
    ProduceRequest, PARTITION_RETRIES, |it| it.responses[0].partition_responses[0].error_code;
    FetchRequest, PARTITION_RETRIES, |it| it.responses[0].partitions[0].error_code;
    ListOffsetsRequest, PARTITION_RETRIES, |it| it.topics[0].partitions[0].error_code;
    DescribeProducersRequest, PARTITION_RETRIES, |it| it.topics[0].partitions[0].error_code;
    WriteTxnMarkersRequest, PARTITION_RETRIES,
        |it| it.markers[0].topics[0].partitions[0].error_code;
}

impl KafkaConnection {
    /// Sends a request without waiting for its response.
    pub(crate) async fn start_call<R: Call>(&mut self, version: i16, request: &R) {
        self.send(ApiKey::try_from(R::KEY).unwrap(), version, &request.clone().into()).await;
    }

    /// Reads the response to the oldest pending request.
    pub(crate) async fn finish_call<R: Call>(&mut self, version: i16) -> R::Response {
        let key = ApiKey::try_from(R::KEY).unwrap();
        let (_, mut body) = self.read_frame(key, version).await;
        let response = R::Response::decode(&mut body, version).unwrap();
        assert!(!body.has_remaining(), "{key:?} {version}: {} bytes too many", body.len());
        response
    }

    /// Makes one attempt, and returns its error code.
    pub(crate) async fn try_call<R: Call>(&mut self, version: i16, request: &R) -> i16 {
        self.start_call(version, request).await;
        R::error_code(&self.finish_call::<R>(version).await)
    }

    /// Returns whether part of a response has arrived.
    pub(crate) fn has_response(&self) -> bool {
        futures::FutureExt::now_or_never(self.stream.peek(&mut [0])).is_some()
    }
}

/// Sends every request on a new connection, so no test can pass through a connection's state.
#[derive(Clone)]
pub(crate) struct KafkaClient {
    addresses: Vec<SocketAddr>,
    /// The user to log in as.
    pub(crate) user: Option<&'static str>,
}

impl KafkaClient {
    pub(crate) fn new(addresses: Vec<SocketAddr>) -> Self {
        Self { addresses, user: None }
    }

    /// Returns the first response that has the code `wanted`, or one that a client does not retry.
    async fn call_until<R: Call>(&self, version: i16, request: &R, wanted: i16) -> R::Response {
        let attempts = async {
            loop {
                for address in &self.addresses {
                    let Ok(stream) = TcpStream::connect(address).await else { continue };
                    let mut conn = KafkaConnection::new(stream);
                    if let Some(user) = self.user {
                        assert_eq!(conn.log_in(user, crate::access::PASSWORD).await, OK);
                    }
                    conn.start_call(version, request).await;
                    let response = conn.finish_call::<R>(version).await;
                    let code = R::error_code(&response);
                    if code == wanted || !R::RETRIES.contains(&code) {
                        return response;
                    }
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        };
        soon(format!("a final response to {}", std::any::type_name::<R>()), attempts).await
    }

    /// Returns the first response that a client does not retry.
    pub(crate) async fn call<R: Call>(&self, version: i16, request: &R) -> R::Response {
        self.call_until(version, request, OK).await
    }

    pub(crate) async fn code<R: Call>(&self, version: i16, request: &R) -> i16 {
        R::error_code(&self.call(version, request).await)
    }

    /// Asserts that a request gets `code`, possibly after errors that a client retries.
    pub(crate) async fn expect<R: Call>(
        &self,
        version: i16,
        request: &R,
        code: i16,
    ) -> R::Response {
        let response = self.call_until(version, request, code).await;
        assert_eq!(R::error_code(&response), code, "{} {version}", std::any::type_name::<R>());
        response
    }
}
