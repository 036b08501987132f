//! Lists, describes and deletes consumer groups on behalf of a caller.
//!
//! Coordinators report everything. The node that the caller is connected to checks the permissions
//! and removes hidden topics, so the filtering also works while other nodes run an older version.

use std::time::Duration;

use futures::{FutureExt, TryFutureExt};
use highwater_wire::coverage::Coverage;
use highwater_wire::internal::forwarded_request::Call;
use highwater_wire::v1;

use super::GroupService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{Node, QueueView};
use crate::error::{Argument, BrokerError, QueueErrorKind};
use crate::groups::{DescribedGroup, GroupSummary};
use crate::service::authorizer::groups::{hide_topics, hide_topics_of_members};
use crate::service::forwarding::Forwarding;
use crate::service::{CallError, GatheredResults, GroupKind, GroupReport};

impl GroupService {
    /// Lists the visible groups of the whole cluster, by name.
    pub async fn list(
        &self,
        principal: &Principal,
    ) -> Result<GatheredResults<v1::GroupListing>, BrokerError> {
        let mut groups = self.gather_listings().await?;
        groups.items.retain(|it| self.authorizer.may_list_group(principal, &it.group));
        Ok(groups)
    }

    /// Lists the visible groups of one kind in the whole cluster, by name. Fails unless every
    /// coordinator responds.
    pub async fn list_completely(
        &self,
        principal: &Principal,
        kind: GroupKind,
    ) -> Result<Vec<v1::GroupListing>, BrokerError> {
        // This node may not know yet that there are coordinators.
        self.node.confirm_metadata().await?;
        let GatheredResults { mut items, failures } = match kind {
            GroupKind::Consumer => self.gather_listings().await?,
            GroupKind::Share => self.gather_share_listings().await?,
        };
        if !failures.is_empty() {
            let why = format!("the list of groups is incomplete: {}", failures.join("; "));
            return Err(BrokerError::NotReady { why });
        }
        items.retain(|it| self.authorizer.may_list_group(principal, &it.group));
        Ok(items)
    }

    /// Lists the visible groups that this node coordinates, with the partitions of the offsets
    /// topic that the list covers.
    pub async fn list_coordinated_groups(
        &self,
        principal: &Principal,
        kind: GroupKind,
    ) -> Result<(Vec<v1::GroupListing>, Coverage), BrokerError> {
        let (mut listed, coverage) = self.groups_here_with_coverage(kind).await?;
        listed.retain(|it| self.authorizer.may_list_group(principal, &it.group));
        Ok((listed, coverage))
    }

    /// Lists this node's groups for Kafka's ListGroups, where DESCRIBE on the cluster makes all
    /// groups visible. The other listings omit groups that the caller may not describe, because
    /// their callers then describe each listed group.
    pub async fn list_kafka_groups(
        &self,
        principal: &Principal,
    ) -> Result<Vec<GroupSummary>, BrokerError> {
        let mut listed = self.groups.list().await?;
        if !self.has_all_coordinators() {
            // Clients merge every broker's list, so groups without a coordinator would be left out
            // silently.
            return Err(BrokerError::NotReady { why: "a group coordinator is missing".into() });
        }
        let sees_all =
            self.authorizer.has_permission(principal, Operation::DESCRIBE, Resource::Cluster);
        listed.retain(|it| {
            (sees_all || self.authorizer.may_see(principal, Resource::Group(&it.group)))
                && !self.authorizer.is_named_after_hidden_topic(principal, &it.group)
        });
        Ok(listed)
    }

    /// Describes a group. Requires `see` on the group.
    pub async fn describe(
        &self,
        principal: &Principal,
        request: v1::GroupServiceDescribeRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::GroupServiceDescribeResponse, CallError> {
        self.authorizer.authorize(principal, Right::See, Resource::Group(&request.group))?;
        let local = || self.describe_group_here(request.group.clone());
        let call = Call::DescribeGroup(request.clone());
        let forwarding = Forwarding::repeatable(&self.node, timeout);
        let mut described = forwarding.call(call, local).await?;
        hide_topics(&mut described, self.authorizer.topic_filter(principal));
        Ok(described)
    }

    /// Describes a group that this node coordinates, with the encoded subscriptions and assignments
    /// of classic members. Requires `see` on the group.
    pub async fn describe_kafka_group(
        &self,
        principal: &Principal,
        group: &str,
    ) -> Result<DescribedGroup, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Group(group))?;
        let mut described = self.groups.describe(group).await?;
        hide_topics_of_members(&mut described, self.authorizer.topic_filter(principal));
        Ok(described)
    }

    /// The operations that `principal` may do on a group, as Kafka's bit field (KIP-430).
    pub fn group_operations(&self, principal: &Principal, group: &str) -> i32 {
        self.authorizer.authorized_operations(principal, Resource::Group(group))
    }

    /// Describes a group with its lag, wherever its coordinator is. Requires `see` on the group.
    pub async fn report(
        &self,
        principal: &Principal,
        group: &str,
    ) -> Result<GroupReport, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Group(group))?;
        let described = self.describe_groups(vec![group.to_owned()], "").await?;
        let GatheredResults { mut items, failures } =
            self.visible_reports(principal, described).await;
        let mut report = items.pop().ok_or_else(|| match failures.into_iter().next() {
            // The coordinator that did not respond may have the group.
            Some(why) => BrokerError::NotReady { why },
            None => BrokerError::UnknownGroup { group: group.to_owned() },
        })?;
        self.add_pending_offsets(principal, &mut report).await;
        Ok(report)
    }

    /// Describes each group in `groups` that exists and is visible, with its lag.
    pub async fn reports(
        &self,
        principal: &Principal,
        mut groups: Vec<String>,
    ) -> Result<GatheredResults<GroupReport>, BrokerError> {
        groups.retain(|group| self.authorizer.may_list_group(principal, group));
        let described = self.describe_groups(groups, "").await?;
        Ok(self.visible_reports(principal, described).await)
    }

    /// Describes the visible groups that read a topic, with their lag. Requires `see` on the topic.
    pub(crate) async fn reports_of_topic(
        &self,
        principal: &Principal,
        topic: &str,
    ) -> Result<GatheredResults<GroupReport>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Topic(topic))?;
        let mut described = self.describe_groups(Vec::new(), topic).await?;
        described.items.retain(|it| self.authorizer.may_list_group(principal, &it.group));
        Ok(self.visible_reports(principal, described).await)
    }

    /// Deletes an empty group with its offsets in all topics, or a share group with its own queues.
    /// As in Kafka, DELETE on the group suffices, unless a deny rule protects one of those.
    pub async fn delete(&self, principal: &Principal, group: &str) -> Result<(), BrokerError> {
        self.authorizer.authorize_group_deletion(principal, group).await?;
        self.delete_group_here(group).await
    }

    /// Like [`Self::delete`], wherever the coordinator is.
    pub async fn delete_anywhere(
        &self,
        principal: &Principal,
        group: &str,
    ) -> Result<(), CallError> {
        self.authorizer.authorize_group_deletion(principal, group).await?;
        let local = || self.delete_group_here(group);
        let request = v1::GroupServiceDeleteRequest { group: group.to_owned() };
        Forwarding::at_most_once(&self.node)
            .run(local, |calls, to| {
                calls.forward_delete_group(to, request.clone()).map_ok(drop).boxed()
            })
            .await?;
        self.statistics_cache.invalidate(&*self.clock);
        Ok(())
    }

    /// Adds the lag after removing hidden topics, so that totals do not include them.
    async fn visible_reports(
        &self,
        principal: &Principal,
        described: GatheredResults<v1::GroupServiceDescribeResponse>,
    ) -> GatheredResults<GroupReport> {
        let GatheredResults { mut items, failures } = described;
        let mut is_visible = self.authorizer.topic_filter(principal);
        let mut partial = std::collections::BTreeSet::new();
        for group in &mut items {
            if !group.partitions.iter().all(|it| is_visible(&it.topic)) {
                partial.insert(group.group.clone());
            }
            hide_topics(group, &mut is_visible);
        }
        let mut items = self.with_lag(principal, items).await;
        items.iter_mut().for_each(|it| it.has_hidden_topics = partial.contains(&it.group));
        GatheredResults { items, failures }
    }

    /// Deletes an empty group of any type that this node coordinates. A share group's own queues go
    /// first, so that a failed attempt can be repeated.
    pub async fn delete_group_here(&self, group: &str) -> Result<(), BrokerError> {
        let may_create = false;
        match self.groups.check_share_group_is_empty(group, may_create).await {
            Ok(()) => {
                self.node.confirm_metadata().await?;
                let view = self.node.shared_view();
                for queue in view.queues.of_share_group(group).cloned().collect::<Vec<_>>() {
                    delete_if_present(&self.node, &queue).await?;
                }
            }
            Err(error) if Argument::from_error(&error) == Some(Argument::GroupType) => {}
            Err(error) => return Err(error),
        }
        self.groups.delete(group).await
    }
}

pub(in crate::service) async fn delete_if_present(
    node: &Node,
    queue: &QueueView,
) -> Result<(), BrokerError> {
    match node.delete_queue(queue).await {
        Err(BrokerError::Queue { kind: QueueErrorKind::Unknown, .. }) => Ok(()),
        deleted => deleted,
    }
}
