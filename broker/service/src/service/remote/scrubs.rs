//! Collects the results of scrubs from the partitions' leaders.

use highwater_wire::internal::{CallRemoteRequest, RemoteCall};
use highwater_wire::v1;

use super::{HIDDEN_ERROR, RESPONSE_TIMEOUT, RemoteService, SCRUB_TIMEOUT};
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::service::millis;

impl RemoteService {
    /// Returns the last scrubs of `topics`, or of all that `principal` may see if that is empty.
    /// With `scrubs_first` it sends requests to the store, as a consumer of those topics can.
    pub async fn scrubs(
        &self,
        principal: &Principal,
        mut topics: Vec<String>,
        scrubs_first: bool,
    ) -> Result<Vec<v1::PartitionScrub>, BrokerError> {
        let view = self.node.shared_member_view()?;
        if scrubs_first && topics.is_empty() {
            let why = "name the topics to scrub".to_owned();
            return Err(BrokerError::InvalidArgument { field: "topics".into(), why });
        }
        let permission = if scrubs_first { Right::Consume } else { Right::See };
        for topic in &topics {
            self.authorizer.authorize(principal, permission, Resource::Topic(topic))?;
        }
        let selects_all = topics.is_empty();
        topics.retain(|topic| view.tiering.was_tiered(topic));
        topics.sort();
        topics.dedup();
        if view.tiering.topics().next().is_none() || (topics.is_empty() && !selects_all) {
            return Ok(Vec::new());
        }
        let (call, wait) = match scrubs_first {
            true => (RemoteCall::Scrub, SCRUB_TIMEOUT),
            false => (RemoteCall::ListScrubs, std::time::Duration::ZERO),
        };
        let (call, wait_ms) = (call.into(), millis(wait));
        let request = CallRemoteRequest { call, topics, wait_ms, ..Default::default() };
        let responses = self.call_all(&request, wait + RESPONSE_TIMEOUT).await;
        let responses = responses.into_iter().filter_map(|(_, response)| response.ok());
        let mut scrubs: Vec<_> = responses.flat_map(|response| response.scrubs).collect();
        scrubs.retain(|it| self.authorizer.may_see(principal, Resource::Topic(&it.topic)));
        // Two nodes can report a partition while its leader changes. Damage takes precedence.
        scrubs.sort_by_cached_key(|it| (it.topic.clone(), it.partition, it.damage.is_empty()));
        scrubs.dedup_by(|a, b| a.topic == b.topic && a.partition == b.partition);
        if !self.authorizer.may_see(principal, Resource::Cluster) {
            for failed in scrubs.iter_mut().filter(|it| !it.error.is_empty()) {
                failed.error = HIDDEN_ERROR.to_owned();
            }
        }
        Ok(scrubs)
    }
}
