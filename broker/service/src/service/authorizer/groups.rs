//! Removes the topics that a caller may not see from the description of a consumer group.

use std::collections::HashMap;

use highwater_wire::v1;

use super::Authorizer;
use crate::access::{Principal, Resource};
use crate::groups::classic::consumer::{self, CONSUMER};
use crate::groups::{DescribedGroup, MemberProtocol, dead_letter_topic_of};

impl Authorizer {
    /// Returns a predicate for the topics that `principal` may see. It decides each topic once, so
    /// it must not outlive the request.
    pub(in crate::service) fn topic_filter(
        &self,
        principal: &Principal,
    ) -> impl FnMut(&str) -> bool + Send {
        memoize(move |topic| self.may_see(principal, Resource::Topic(topic)))
    }

    /// Whether a group may appear in a list for `principal`.
    pub(in crate::service) fn may_list_group(&self, principal: &Principal, group: &str) -> bool {
        self.may_see(principal, Resource::Group(group))
            && !self.is_named_after_hidden_topic(principal, group)
    }

    /// Whether the broker derived this group's name from a topic that `principal` may not see.
    pub(in crate::service) fn is_named_after_hidden_topic(
        &self,
        principal: &Principal,
        group: &str,
    ) -> bool {
        dead_letter_topic_of(group)
            .is_some_and(|topic| !self.may_see(principal, Resource::Topic(topic)))
    }
}

/// Wraps a predicate so that it is evaluated once for each topic.
pub(in crate::service) fn memoize(
    is_visible: impl Fn(&str) -> bool + Send,
) -> impl FnMut(&str) -> bool + Send {
    let mut decided: HashMap<String, bool> = HashMap::new();
    move |topic| match decided.get(topic) {
        Some(decision) => *decision,
        None => *decided.entry(topic.to_owned()).or_insert(is_visible(topic)),
    }
}

/// Removes hidden topics from the subscriptions, partitions and partition counts of a group.
pub(in crate::service) fn hide_topics(
    group: &mut v1::GroupServiceDescribeResponse,
    mut is_visible: impl FnMut(&str) -> bool,
) {
    let mut hidden_by_member: HashMap<String, u32> = HashMap::new();
    for hidden in group.partitions.extract_if(.., |it| !is_visible(&it.topic)) {
        *hidden_by_member.entry(hidden.member_id).or_default() += 1;
    }
    for member in &mut group.members {
        member.topics.retain(|topic| is_visible(topic));
        let hidden = hidden_by_member.get(&member.member_id).copied().unwrap_or(0);
        member.partitions = member.partitions.saturating_sub(hidden);
    }
}

/// Removes hidden topics from a coordinator's description, including the encoded subscriptions and
/// assignments of classic consumers.
///
/// Assignors put topic names into their user data, in their own formats: the sticky assignor stores
/// its previous assignment, and Kafka Streams the partitions of every host. If any topic in the
/// group is hidden, the user data of all members is therefore dropped.
pub(in crate::service) fn hide_topics_of_members(
    group: &mut DescribedGroup,
    mut is_visible: impl FnMut(&str) -> bool,
) {
    let hidden: Vec<_> =
        group.partitions.extract_if(.., |it| !is_visible(&it.topic_partition.0)).collect();
    for member in &mut group.members {
        let subscribed = member.topics.len();
        member.topics.retain(|topic| is_visible(topic));
        // A pattern may spell out the name of a hidden topic.
        if let MemberProtocol::Consumer(consumer) = &mut member.protocol
            && member.topics.len() < subscribed
        {
            consumer.pattern.clear();
            consumer.named_topics.clear();
        }
        member.partitions =
            group.partitions.iter().filter(|it| it.member_id == member.member_id).count();
    }
    let Some(classic) = group.classic.as_mut().filter(|it| it.protocol_type == CONSUMER) else {
        return;
    };
    let mut mentioned =
        classic.members.iter().flat_map(|it| consumer::topics_mentioned(&it.metadata));
    if hidden.is_empty() && mentioned.all(|topic| is_visible(&topic)) {
        return;
    }
    for member in &mut classic.members {
        member.metadata = consumer::filter_subscription(&member.metadata, &mut is_visible);
        member.assignment = consumer::filter_assignment(&member.assignment, &mut is_visible);
    }
}
