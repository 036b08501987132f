//! [`Admin`]: unary calls for topics, the cluster and one-off reads.
//!
//! A call goes to any node and fails over to the next where that is safe. Results are this crate's
//! own structs (`crate::types`) rather than protobuf messages, so the protocol can grow without
//! breaking applications.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::admin_socket::NETWORK_ADDRESSES_KEY;
use highwater_wire::deletion::{DELETION_KEY, Deletion};
use highwater_wire::isolation::Isolation;
use highwater_wire::v1;
use highwater_wire::v1::topic_service_plan_request::Change;
use tonic::Code;
use tonic::metadata::AsciiMetadataValue;

use crate::client::Client;
use crate::config::Backoff;
use crate::connections::{GuardedChannel, cluster_service, parse_forwarded};
use crate::error::{AdminError, Refusal, reason};
use crate::metadata::with_timeout;
use crate::record::Event;
use crate::types::{
    ClusterHealth, ClusterInfo, ClusterMetadata, FetchOptions, Fetched, NewTopic, NodeDescription,
    RebalancePlan, Start, TopicDescription, TopicListing, TopicOption, TopicPlan, format_numbers,
    required,
};
use crate::unary::{CallOptions, RetryMode};

/// The longest that one fetch waits for records.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(60);
/// The time allowed for a fetch's response, in addition to its wait for records.
const FETCH_GRACE: Duration = Duration::from_secs(5);

/// A handle for administering a cluster, created by [`Client::admin`]. Cheap to clone.
///
/// ```no_run
/// # async fn run(client: highwater_client::Client) -> Result<(), highwater_client::AdminError> {
/// use highwater_client::NewTopic;
///
/// let orders = NewTopic::new("orders").partitions(6).config("retention.ms", "86400000");
/// client.admin().create_topic(orders).await?;
/// for topic in client.admin().list_topics(false).await? {
///     println!("{} has {} partitions", topic.name, topic.partitions);
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Admin {
    pub(crate) client: Client,
}

impl Client {
    /// Returns a handle for administering the cluster.
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }
}

impl Admin {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Creates a topic and waits until its partitions have leaders.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<TopicDescription, AdminError> {
        let request = v1::TopicServiceCreateRequest::from(topic);
        let response = self.call(RetryMode::IfNotApplied, request).await?;
        Ok(required(response.topic, "topic")?.into())
    }

    /// Sets a topic's configuration keys, and resets those in `unset` to their defaults.
    pub async fn update_topic(
        &self,
        name: &str,
        set: impl IntoIterator<Item = (String, String)>,
        unset: impl IntoIterator<Item = String>,
    ) -> Result<TopicDescription, AdminError> {
        let request = v1::TopicServiceUpdateRequest {
            name: name.to_owned(),
            set: set.into_iter().collect(),
            unset: unset.into_iter().collect(),
            partitions: 0,
        };
        // Setting the same values again is idempotent.
        let response = self.call(RetryMode::Always, request).await?;
        Ok(required(response.topic, "topic")?.into())
    }

    /// Grows a topic to a total of `partitions` and waits until they have leaders. This changes
    /// which partition each key maps to.
    pub async fn add_partitions(
        &self,
        name: &str,
        partitions: u32,
    ) -> Result<TopicDescription, AdminError> {
        let request = v1::TopicServiceUpdateRequest {
            name: name.to_owned(),
            partitions,
            ..v1::TopicServiceUpdateRequest::default()
        };
        // Idempotent: the request carries the total, not the number to add.
        let response = self.call(RetryMode::Always, request).await?;
        Ok(required(response.topic, "topic")?.into())
    }

    /// Deletes a topic and its data, and returns its id.
    pub async fn delete_topic(&self, name: &str) -> Result<String, AdminError> {
        let request = v1::TopicServiceDeleteRequest { name: name.to_owned() };
        let response = self.call(RetryMode::IfNotApplied, request).await?;
        Ok(response.id)
    }

    /// Describes a topic with the state of every partition.
    ///
    /// A partition whose leader does not respond has no
    /// [offsets](crate::PartitionDescription::offsets). Use [`Admin::get_complete_topic`] where all
    /// of them are needed.
    pub async fn get_topic(&self, name: &str) -> Result<TopicDescription, AdminError> {
        let request = v1::TopicServiceGetRequest { name: name.to_owned() };
        let response = self.call(RetryMode::Always, request).await?;
        Ok(required(response.topic, "topic")?.into())
    }

    /// Describes a topic with the offsets of every partition.
    ///
    /// Waits up to the request timeout for leaders that are being elected, then fails with
    /// `NOT_LEADER` and names the partitions that are unavailable.
    pub async fn get_complete_topic(&self, name: &str) -> Result<TopicDescription, AdminError> {
        let is_complete = |topic: &TopicDescription| topic.records().is_some();
        let topic = self.retry_until_complete(|| self.get_topic(name), is_complete).await?;
        if is_complete(&topic) {
            return Ok(topic);
        }
        let partitions = format_numbers("partition", &topic.unavailable_partitions());
        let message = format!("no leader responded for {partitions} of topic '{name}'");
        Err(AdminError::Refused(Refusal::local(reason::NOT_LEADER, Code::Unavailable, message)))
    }

    /// Lists topics, sorted by name. The names of internal topics start with two underscores.
    pub async fn list_topics(
        &self,
        include_internal: bool,
    ) -> Result<Vec<TopicListing>, AdminError> {
        let request = v1::TopicServiceListRequest { include_internal };
        let response = self.call(RetryMode::Always, request).await?;
        Ok(response.topics.into_iter().map(Into::into).collect())
    }

    /// Deletes a partition's records before `to`, and returns the new log start offset.
    pub async fn trim(&self, topic: &str, partition: u32, to: Start) -> Result<i64, AdminError> {
        let name = topic.to_owned();
        let request = v1::TopicServiceTrimRequest { name, partition, to: Some(to.into()) };
        // A retry with an offset or a timestamp is idempotent. One with `Latest` is not, because
        // the end of the log may have moved.
        let retry_mode = match to {
            Start::Latest => RetryMode::IfNotApplied,
            Start::Earliest | Start::Offset(_) | Start::Timestamp(_) => RetryMode::Always,
        };
        let response = self.call(retry_mode, request).await?;
        Ok(response.log_start_offset)
    }

    /// Validates a new topic and returns it as it would be created. Creates nothing.
    pub async fn plan_topic(&self, topic: NewTopic) -> Result<TopicListing, AdminError> {
        Ok(self.plan(Change::Create(topic.into())).await?.topic)
    }

    /// Validates an update and returns the topic as it would be afterwards. Changes nothing.
    ///
    /// Keys in `unset` return to their defaults. A `partitions` of 0 keeps the current count.
    pub async fn plan_topic_update(
        &self,
        name: &str,
        set: impl IntoIterator<Item = (String, String)>,
        unset: impl IntoIterator<Item = String>,
        partitions: u32,
    ) -> Result<TopicListing, AdminError> {
        Ok(self.preview_topic_update(name, set, unset, partitions).await?.topic)
    }

    /// Plans a change like [`Admin::plan_topic_update`], and also returns how many records it would
    /// delete. Changes nothing.
    pub async fn preview_topic_update(
        &self,
        name: &str,
        set: impl IntoIterator<Item = (String, String)>,
        unset: impl IntoIterator<Item = String>,
        partitions: u32,
    ) -> Result<TopicPlan, AdminError> {
        self.plan(Change::Update(v1::TopicServiceUpdateRequest {
            name: name.to_owned(),
            set: set.into_iter().collect(),
            unset: unset.into_iter().collect(),
            partitions,
        }))
        .await
    }

    async fn plan(&self, change: Change) -> Result<TopicPlan, AdminError> {
        let request = v1::TopicServicePlanRequest { change: Some(change) };
        let response = self.call_with(CallOptions::default(), request).await?;
        let deletion = response.metadata().get(DELETION_KEY);
        let deletion = deletion.and_then(|value| Deletion::parse(value.to_str().ok()?));
        let topic = response.into_inner().topic;
        Ok(TopicPlan { topic: required(topic, "topic")?.into(), deletion })
    }

    /// Lists every topic configuration key with its default and bounds.
    pub async fn topic_options(&self) -> Result<Vec<TopicOption>, AdminError> {
        let request = v1::TopicServiceListOptionsRequest {};
        let response = self.call(RetryMode::Always, request).await?;
        Ok(response.options.into_iter().map(Into::into).collect())
    }

    /// Describes the cluster and its nodes.
    pub async fn cluster_info(&self) -> Result<ClusterInfo, AdminError> {
        let client = Some(self.client.shared.connections.client_info());
        let request = v1::GetClusterRequest { client };
        let response = self.call(RetryMode::Always, request).await?;
        Ok(response.into())
    }

    /// Describes the cluster with its nodes' network addresses, even through the admin socket. They
    /// are for display, since a client on the socket cannot use them.
    #[doc(hidden)]
    pub async fn cluster_info_for_display(&self) -> Result<ClusterInfo, AdminError> {
        let client = Some(self.client.shared.connections.client_info());
        let header = Some((NETWORK_ADDRESSES_KEY, AsciiMetadataValue::from_static("true")));
        let options = CallOptions { header, ..CallOptions::default() };
        Ok(self.call_with(options, v1::GetClusterRequest { client }).await?.into_inner().into())
    }

    /// Returns the address that this client uses for a node: a bootstrap address at which only that
    /// node has responded, the address that the node advertises, or that of a node which forwards
    /// the calls.
    pub fn address_of(&self, node: &NodeDescription) -> String {
        let address = self.client.shared.connections.routes.address(node.id, &node.address);
        parse_forwarded(&address).map_or(&*address, |(_, entry)| entry).to_owned()
    }

    /// Checks that a call reaches this node, directly or through another.
    pub async fn ping_node(&self, node: &NodeDescription) -> Result<(), Refusal> {
        let shared = &self.client.shared;
        let timeout = shared.config.request_timeout;
        let ping = |channel: GuardedChannel| {
            // Calls that wait for another, dead node can open a healthy node's breaker.
            let channel = channel.bypassing_breaker();
            let request = v1::GetClusterRequest { client: Some(shared.connections.client_info()) };
            with_timeout(
                timeout,
                async move { cluster_service(channel).get_cluster(request).await },
            )
        };
        shared.connections.call_node(node, timeout, ping).await.map(drop)
    }

    /// Returns whether the cluster is healthy, and any problems.
    pub async fn health(&self) -> Result<ClusterHealth, AdminError> {
        let request = v1::GetHealthRequest {};
        let response = self.call_hedged(request).await?;
        Ok(response.into())
    }

    /// Returns node addresses and the partition leaders of `topics`, or of all topics if it is
    /// empty.
    pub async fn metadata(&self, topics: &[&str]) -> Result<ClusterMetadata, AdminError> {
        Ok(self.get_metadata(topics).await?.into_inner().into())
    }

    /// Returns whether the responding broker reports that its build is not optimized.
    #[doc(hidden)]
    pub async fn is_broker_unoptimized(&self) -> Result<bool, AdminError> {
        let response = self.get_metadata(&[]).await?;
        Ok(response.metadata().contains_key(highwater_transport::grpc::UNOPTIMIZED_HEADER))
    }

    async fn get_metadata(
        &self,
        topics: &[&str],
    ) -> Result<tonic::Response<v1::GetMetadataResponse>, AdminError> {
        let client = Some(self.client.shared.connections.client_info());
        let topics = topics.iter().map(|&topic| topic.to_owned()).collect();
        self.call_with(CallOptions::default(), v1::GetMetadataRequest { client, topics }).await
    }

    /// Transfers a partition's leadership to the replica on `to_node_id`, or else to the most
    /// caught-up replica. Returns the leader's node id.
    pub async fn transfer_leadership(
        &self,
        topic: &str,
        partition: u32,
        to_node_id: Option<u64>,
    ) -> Result<u64, AdminError> {
        let to_node_id = to_node_id.unwrap_or(0);
        let request =
            v1::TransferLeadershipRequest { topic: topic.to_owned(), partition, to_node_id };
        let response = self.call(RetryMode::IfNotApplied, request).await?;
        Ok(response.leader)
    }

    /// Assigns a partition's replicas to `node_ids`, the preferred leader first. An empty list
    /// keeps the current nodes.
    ///
    /// The replicas on `replace_node_ids` have lost their data and are replaced with new ones.
    /// Returns once the assignment is committed; the data moves in the background.
    pub async fn reassign_partition(
        &self,
        topic: &str,
        partition: u32,
        node_ids: &[u64],
        replace_node_ids: &[u64],
    ) -> Result<(), AdminError> {
        let request = v1::ReassignPartitionRequest {
            topic: topic.to_owned(),
            partition,
            node_ids: node_ids.to_vec(),
            replace_node_ids: replace_node_ids.to_vec(),
        };
        self.call(RetryMode::IfNotApplied, request).await.map(drop)
    }

    /// Allows a node to rejoin once with an empty data directory and rebuild its replicas. If the
    /// node is draining, cancels its removal instead.
    ///
    /// A node that was never a member joins without this call.
    pub async fn add_node(&self, node_id: u64) -> Result<(), AdminError> {
        let request = v1::AddNodeRequest { node_id };
        // Not idempotent: if the first attempt cancelled a removal, a retry would also allow the
        // node to rejoin with an empty data directory.
        self.call(RetryMode::IfNotApplied, request).await.map(drop)
    }

    /// Removes a node, alive or dead, after moving its replicas to other nodes. Returns once the
    /// removal has started.
    pub async fn remove_node(&self, node_id: u64) -> Result<(), AdminError> {
        let request = v1::RemoveNodeRequest { node_id };
        self.call(RetryMode::Always, request).await.map(drop)
    }

    /// Plans moves that balance replicas and preferred leaders across the nodes, and starts them if
    /// `execute` is set.
    pub async fn rebalance(&self, execute: bool) -> Result<RebalancePlan, AdminError> {
        let request = v1::RebalanceRequest { execute };
        // Safe to retry: partitions that are already moving are skipped. But a retry does not
        // report the moves that were started before it, so the first attempt is not cut short.
        let options = CallOptions { is_slow: execute, ..CallOptions::default() };
        Ok(self.call_with(options, request).await?.into_inner().into())
    }

    /// Reads once from a partition, through any node. To read continuously, use
    /// [`Client::consumer`].
    pub async fn fetch(
        &self,
        topic: &str,
        partition: u32,
        options: FetchOptions,
    ) -> Result<Fetched, AdminError> {
        self.fetch_with_isolation(topic, partition, options, Isolation::Committed).await
    }

    /// Like [`Admin::fetch`], but can also read the records of open and aborted transactions.
    pub async fn fetch_with_isolation(
        &self,
        topic: &str,
        partition: u32,
        options: FetchOptions,
        isolation: Isolation,
    ) -> Result<Fetched, AdminError> {
        self.fetch_with(
            topic,
            partition,
            options,
            CallOptions { isolation, ..CallOptions::default() },
        )
        .await
    }

    pub(crate) fn report_lost_events(&self, topic: &str, partition: u32, batches: &[bytes::Bytes]) {
        crate::lost_events::report(
            self.client.shared.config.on_lost_events,
            topic,
            partition,
            0,
            batches,
        );
    }

    pub(crate) async fn fetch_with(
        &self,
        topic: &str,
        partition: u32,
        options: FetchOptions,
        call: CallOptions<'_>,
    ) -> Result<Fetched, AdminError> {
        // Clamped to the broker's limit, which also keeps the additions below from overflowing.
        let wait_max = options.wait_max.min(FETCH_WAIT_MAX);
        let wait_ms_max = u32::try_from(wait_max.as_millis()).unwrap_or(u32::MAX);
        let request = v1::FetchRequest {
            topic: topic.to_owned(),
            topic_id: String::new(),
            partition,
            position: Some(options.start.into()),
            bytes_max: options.bytes_max,
            records_max: options.records_max,
            wait_ms_max,
            // Request records rather than batches: only the broker can resolve the start position,
            // so it has to skip the records before it.
            format: v1::FetchFormat::Records.into(),
            from_replica: false,
        };
        let timeout = self.client.shared.config.request_timeout;
        let timeout = Some(timeout.max(wait_max + FETCH_GRACE));
        let options = CallOptions { timeout, wait_max, ..call };
        let response = self.call_with(options, request).await?.into_inner();
        self.report_lost_events(topic, partition, &response.batches);
        let topic: Arc<str> = Arc::from(topic);
        let event = |record| Event::fetched(&topic, partition, record);
        Ok(Fetched {
            events: response.records.into_iter().map(event).collect(),
            next_offset: response.next_offset,
            high_watermark: response.high_watermark,
            log_start_offset: response.log_start_offset,
            leader_epoch: response.leader_epoch,
        })
    }

    /// Repeats a read until its result is complete. After the request timeout, returns the last
    /// incomplete result.
    pub(crate) async fn retry_until_complete<T, F>(
        &self,
        read: impl Fn() -> F,
        is_complete: impl Fn(&T) -> bool,
    ) -> Result<T, AdminError>
    where
        F: Future<Output = Result<T, AdminError>>,
    {
        let shared = &self.client.shared;
        let deadline = shared.env.now() + shared.config.request_timeout;
        let mut backoff = Backoff::default();
        let mut last = read().await?;
        while !is_complete(&last) {
            let next = backoff.record_failure(&shared.config.retry, &shared.env);
            if next >= deadline {
                break;
            }
            tokio::time::sleep_until(next).await;
            match tokio::time::timeout_at(deadline, read()).await {
                Ok(Err(error)) if error.is_retriable() => break,
                Ok(result) => last = result?,
                Err(_elapsed) => break,
            }
        }
        Ok(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_that_was_not_ready_explains_a_later_connection_error() {
        let not_ready = || Some(Refusal::local(reason::NOT_READY, Code::Unavailable, "loading"));
        let explained = Refusal::connection("no response").explained_by(not_ready());
        assert_eq!(explained.reason(), reason::NOT_READY);
        assert!(explained.may_have_been_written());
        let response = Refusal::local(reason::NOT_LEADER, Code::Unavailable, "moved");
        assert_eq!(response.explained_by(not_ready()).reason(), reason::NOT_LEADER);
    }

    #[test]
    fn later_attempt_does_not_hide_that_an_earlier_one_may_have_taken_effect() {
        for reason in [reason::CONNECTION, reason::NOT_LEADER] {
            let later = Refusal::local(reason, Code::Unavailable, "nothing was sent");
            assert!(!later.may_have_been_written());
            let lost = Refusal::connection("no response");
            assert!(later.explained_by(Some(lost)).may_have_been_written());
        }
    }

    #[test]
    fn calls_can_be_made_from_spawned_tasks() {
        fn send<T: Send>(_: impl Fn(&'static Admin) -> T) {}
        send(|admin| admin.list_topics(false));
        send(|admin| admin.get_complete_topic("t"));
        send(|admin| admin.fetch("t", 0, FetchOptions::default()));
    }
}
