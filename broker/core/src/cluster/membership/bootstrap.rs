//! Bootstraps ("founds") a cluster, once, from seeds that are all reachable, all empty and all
//! configured with the same seed list.
//!
//! No peer (`node.peers`) may belong to a cluster either, or a lone seed that has lost its disk
//! would found a second one.
//!
//! The first seed coordinates. Every seed persists a *promise* to join the proposed cluster before
//! any of them becomes a member, so one seed list can never produce two clusters. `joining` adds
//! nodes to an existing cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use highwater_wire::feature_level;
use highwater_wire::internal::{
    ConfirmFoundingRequest, Founding, FoundingMember, GetFoundingStateRequest,
    PromiseFoundingRequest,
};
use parking_lot::Mutex;

use crate::cluster::peer::PeerState;
use crate::cluster::peer::{PeerCalls, PeerError};
use crate::cluster::saved_message::SavedMessage;
use crate::error::BrokerError;

/// The highest feature level that this version supports. A new cluster starts at the lowest level
/// among its seeds.
pub const FEATURE_LEVEL: u32 = 10;
pub(crate) const FILE_NAME: &str = "founding";

/// Maximum number of members to which a join request is sent, in turn.
const JOIN_TARGETS_MAX: usize = 8;

/// Magic bytes of the promise file.
pub(crate) const MAGIC: [u8; 8] = *b"HWFOUNDG";

/// A node's side of the bootstrap protocol.
pub(crate) struct Bootstrapper {
    pub(crate) calls: Arc<dyn PeerCalls>,
    /// The persisted promise. A newer promise may safely replace it, because only the first seed
    /// requests promises, and only after every seed has reported that it belongs to no cluster.
    pub(crate) promises: SavedMessage<Founding>,
    pub(crate) seeds: Vec<String>,
    /// Further addresses at which the cluster may exist, although no seed knows it any more.
    pub(crate) peers: Vec<String>,
    pub(crate) own: FoundingMember,
    /// Whether the cluster starts with authorization enforced.
    pub(crate) auth_is_on: bool,
    /// The seeds as resolved by the last round; `None` until all have responded.
    pub(crate) resolved: Mutex<Option<ResolvedSeeds>>,
}

/// The outcome of one bootstrap round.
pub(crate) enum BootstrapOutcome {
    /// The cluster is bootstrapped, with this node as a member.
    Bootstrapped(Founding),
    /// Bootstrap cannot proceed yet, for this human-readable reason.
    Waiting(String),
    /// The cluster was bootstrapped without this data directory, so the node must join it.
    Exists {
        /// Addresses of members, in the order to try them.
        members: Vec<String>,
        cluster_id: String,
    },
}

/// The nodes that a seed list resolves to. A node is identified by its incarnation (data directory
/// id), not by the spelling of its address.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ResolvedSeeds {
    /// Each distinct node, in list order, with the seed address at which it responded.
    members: Vec<(String, FoundingMember)>,
    /// Whether every seed address equals its node's advertised address.
    matches_advertised: bool,
}

impl ResolvedSeeds {
    /// Returns the incarnations of the nodes' data directories.
    fn incarnations(&self) -> Vec<String> {
        self.members.iter().map(|(_, member)| member.incarnation.clone()).collect()
    }
}

/// A seed address and its response.
type SeedResponse<'a> = (&'a String, PeerState);

/// Fails if a running node is too old to share a cluster with this one.
pub fn check_version(member: &FoundingMember) -> Result<(), String> {
    if member.feature_level >= feature_level::MIN {
        return Ok(());
    }
    Err(format!(
        "the node at {} runs version {}, and only 0.6.0 can run beside this one; upgrade the cluster to \
         0.6.0 first, or stop all its nodes before you start this version",
        member.internal_address, member.version
    ))
}

impl Bootstrapper {
    /// Queries every seed and takes the next bootstrap step, if any. `new_cluster_id` is used if
    /// this node coordinates and has no earlier attempt to resume.
    pub(crate) async fn round(&self, new_cluster_id: String) -> BootstrapOutcome {
        let addresses = || self.seeds.iter().chain(&self.peers);
        let results = join_all(addresses().map(|address| self.fetch_state(address))).await;
        let mut responses = Vec::new();
        let mut missing = Vec::new();
        for (seed, response) in addresses().zip(results) {
            match response {
                Ok(response) => responses.push((seed, response)),
                Err(error) => missing.push(error.to_string()),
            }
        }
        let mut members = responses.iter().filter_map(|(_, response)| response.member.as_ref());
        if let Err(why) = members.try_for_each(check_version) {
            return BootstrapOutcome::Waiting(why);
        }
        if responses.iter().any(|(_, response)| !response.cluster_id.is_empty()) {
            return self.existing_cluster_outcome(&responses);
        }
        if !missing.is_empty() {
            *self.resolved.lock() = None;
            let all = if self.peers.is_empty() { "seed" } else { "seed and peer" };
            return BootstrapOutcome::Waiting(format!(
                "waiting for every {all}: {}",
                missing.join("; ")
            ));
        }
        responses.truncate(self.seeds.len());
        let resolved = self.resolve_seeds(&responses);
        if !resolved.matches_advertised
            && let Err(why) = self.check_advertised(&resolved).await
        {
            *self.resolved.lock() = None;
            return BootstrapOutcome::Waiting(why);
        }
        *self.resolved.lock() = Some(resolved.clone());
        if let Err(why) = self.check_agreement(&resolved, &responses) {
            return BootstrapOutcome::Waiting(why);
        }
        match resolved.members.first() {
            Some((_, first)) if first.incarnation == self.own.incarnation => {
                self.coordinate(&resolved, &responses, new_cluster_id).await
            }
            _ => BootstrapOutcome::Waiting(format!(
                "all seeds are reachable; waiting for the first seed, {}, to bootstrap the cluster",
                self.seeds[0]
            )),
        }
    }

    /// Fetches a seed's state. This node's own state is built locally, because its listener may not
    /// be up yet.
    async fn fetch_state(&self, seed: &str) -> Result<PeerState, PeerError> {
        if seed == self.own.internal_address {
            return Ok(PeerState {
                seeds: self.seeds.clone(),
                member: Some(self.own.clone()),
                feature_level: self.own.feature_level,
                ..PeerState::default()
            });
        }
        let seeds = self.seeds.clone();
        let request = GetFoundingStateRequest { seeds, ..GetFoundingStateRequest::default() };
        self.calls.get_founding_state(seed, request).await
    }

    fn is_own(&self, response: &PeerState) -> bool {
        response.member.as_ref().is_some_and(|member| member.incarnation == self.own.incarnation)
    }

    fn existing_cluster_outcome(&self, responses: &[SeedResponse<'_>]) -> BootstrapOutcome {
        let members: Vec<&SeedResponse<'_>> =
            responses.iter().filter(|(_, response)| !response.cluster_id.is_empty()).collect();
        let promise = self.promises.get();
        if let Some(promise) = promise.filter(|promise| {
            members.iter().any(|(_, response)| response.cluster_id == promise.cluster_id)
        }) {
            return BootstrapOutcome::Bootstrapped(promise);
        }
        let (seed, first) = members[0];
        if let Some((other, response)) =
            members.iter().find(|(_, response)| response.cluster_id != first.cluster_id)
        {
            return BootstrapOutcome::Waiting(format!(
                "the seeds belong to two clusters: {seed} is in {}, and {other} is in {}. List only seeds of the cluster that this node should join",
                first.cluster_id, response.cluster_id
            ));
        }
        // Fall back to the nodes known to the most up-to-date seed.
        let newest = members.iter().max_by_key(|(_, response)| response.metadata_index);
        let reported = newest.iter().flat_map(|(_, response)| &response.nodes);
        let reported = reported
            .map(|node| &node.internal_address)
            .filter(|address| !self.seeds.contains(address));
        let seeds = members.iter().map(|(seed, _)| *seed);
        BootstrapOutcome::Exists {
            members: seeds.chain(reported).take(JOIN_TARGETS_MAX).cloned().collect(),
            cluster_id: first.cluster_id.clone(),
        }
    }

    /// Resolves the seeds to distinct nodes.
    fn resolve_seeds(&self, responses: &[SeedResponse<'_>]) -> ResolvedSeeds {
        let mut resolved = ResolvedSeeds { members: Vec::new(), matches_advertised: true };
        for ((seed, response), position) in responses.iter().zip(1u64..) {
            let mut member = response.member.clone().unwrap_or_default();
            resolved.matches_advertised &= member.internal_address == **seed;
            if member.node_id == 0 {
                member.node_id = position;
            }
            if resolved.members.iter().all(|(_, other)| other.incarnation != member.incarnation) {
                resolved.members.push(((*seed).clone(), member));
            }
        }
        resolved
    }

    /// Checks that each node is reachable at its advertised address, if that differs from its seed
    /// address. The cluster will use the advertised address.
    async fn check_advertised(&self, resolved: &ResolvedSeeds) -> Result<(), String> {
        for (seed, member) in &resolved.members {
            let advertised = &member.internal_address;
            if advertised == seed || member.incarnation == self.own.incarnation {
                continue;
            }
            let why = match self.fetch_state(advertised).await {
                Ok(response) => match response.member {
                    Some(responder) if responder.incarnation == member.incarnation => continue,
                    _ => "a different node responds there".to_owned(),
                },
                Err(error) => error.to_string(),
            };
            return Err(format!(
                "the node at seed {seed} advertises the address {advertised}, but {why}; set its 'listen.internal_advertise'"
            ));
        }
        Ok(())
    }

    /// Checks that all seeds have the same seed list, either literally or after resolving it to
    /// nodes.
    fn check_agreement(
        &self,
        resolved: &ResolvedSeeds,
        responses: &[SeedResponse<'_>],
    ) -> Result<(), String> {
        let own = resolved.incarnations();
        let agrees = |response: &PeerState| {
            response.founders == own
                || (resolved.matches_advertised && response.seeds == self.seeds)
        };
        let mut others = responses.iter().filter(|(_, response)| !self.is_own(response));
        match others.find(|(_, response)| !agrees(response)) {
            Some((seed, other)) if other.seeds == self.seeds => Err(format!(
                "the seed list {:?} resolves to different nodes on {seed} than here, or {seed} has not reached them all yet; list each node \
                 by an address that all others can reach",
                self.seeds
            )),
            Some((seed, other)) => Err(format!(
                "seed {seed} has a different seed list, {:?}; this node's is {:?}. Give every node the same list, in the same order",
                other.seeds, self.seeds
            )),
            None => Ok(()),
        }
    }

    /// Runs the coordinator's step: persists its own promise, then collects the others.
    async fn coordinate(
        &self,
        resolved: &ResolvedSeeds,
        responses: &[SeedResponse<'_>],
        new_cluster_id: String,
    ) -> BootstrapOutcome {
        let founding = match self.build_proposal(resolved, responses, new_cluster_id) {
            Ok(founding) => founding,
            Err(why) => return BootstrapOutcome::Waiting(why),
        };
        if let Err(error) = self.promises.save(founding.clone()) {
            return BootstrapOutcome::Waiting(format!(
                "cannot write the bootstrap promise: {error}"
            ));
        }
        for seed in self.other_seed_addresses(resolved) {
            let request = PromiseFoundingRequest { founding: Some(founding.clone()) };
            if let Err(error) = self.calls.promise_founding(seed, request).await {
                return BootstrapOutcome::Waiting(format!(
                    "waiting for a seed's bootstrap promise: {error}"
                ));
            }
        }
        BootstrapOutcome::Bootstrapped(founding)
    }

    /// Returns the seed addresses of the other bootstrap members.
    fn other_seed_addresses<'a>(
        &self,
        resolved: &'a ResolvedSeeds,
    ) -> impl Iterator<Item = &'a String> {
        let own = self.own.incarnation.clone();
        let others = resolved.members.iter().filter(move |(_, member)| member.incarnation != own);
        others.map(|(seed, _)| seed)
    }

    /// Returns the bootstrap proposal: the earlier one if its members are unchanged, or else a new
    /// one.
    fn build_proposal(
        &self,
        resolved: &ResolvedSeeds,
        responses: &[SeedResponse<'_>],
        new_cluster_id: String,
    ) -> Result<Founding, String> {
        let members: Vec<FoundingMember> =
            resolved.members.iter().map(|(_, member)| member.clone()).collect();
        let mut ids = BTreeSet::new();
        if let Some(duplicate) = members.iter().find(|member| !ids.insert(member.node_id)) {
            return Err(format!("two seeds have the node id {}", duplicate.node_id));
        }
        let earlier = self.promises.get();
        if let Some(earlier) = earlier.as_ref().filter(|_| !resolved.matches_advertised)
            && let Some(other) =
                earlier.members.iter().find(|member| !contains_incarnation(&members, member))
        {
            // Host names may resolve differently on other nodes, so the earlier bootstrap may have
            // completed without this node's knowledge.
            return Err(format!(
                "this node has promised to bootstrap cluster {} with the node at {}, which is no longer among its seeds. List each node by an \
                 address that all others can reach; or start with an empty data directory, if that cluster was never created",
                earlier.cluster_id, other.internal_address
            ));
        }
        let lowest = responses.iter().map(|(_, response)| response.feature_level).min();
        let founding = Founding {
            cluster_id: new_cluster_id,
            members,
            seeds: self.seeds.clone(),
            feature_level: lowest.unwrap_or(self.own.feature_level),
            auth_is_on: self.auth_is_on,
        };
        match earlier {
            Some(earlier) if earlier.members == founding.members => Ok(earlier),
            _ => Ok(founding),
        }
    }

    /// Notifies the other seeds that the cluster exists. A seed that misses this finds out in its
    /// next round.
    pub(crate) async fn confirm(&self, cluster_id: &str) {
        let Some(resolved) = self.resolved.lock().clone() else { return };
        for seed in self.other_seed_addresses(&resolved) {
            let request = ConfirmFoundingRequest { cluster_id: cluster_id.to_owned() };
            if let Err(error) = self.calls.confirm_founding(seed, request).await {
                tracing::debug!(%error, "cannot notify a seed that the cluster is bootstrapped; it will poll");
            }
        }
    }

    /// Returns the member of `founding` with this node's incarnation and id, if any.
    pub(crate) fn own_member_in<'a>(&self, founding: &'a Founding) -> Option<&'a FoundingMember> {
        founding.members.iter().find(|member| {
            // A node without an id accepts the assigned one.
            let id_matches = [0, member.node_id].contains(&self.own.node_id);
            member.incarnation == self.own.incarnation && id_matches
        })
    }

    /// Returns the incarnations of the seeds; empty until all have responded.
    pub(crate) fn seed_incarnations(&self) -> Vec<String> {
        self.resolved.lock().as_ref().map(ResolvedSeeds::incarnations).unwrap_or_default()
    }

    /// Checks a coordinator's request for a promise and persists it.
    pub(crate) fn promise(&self, founding: Founding) -> Result<(), BrokerError> {
        let reject = |why: String| BrokerError::InvalidArgument { field: "founding".into(), why };
        // Hold the lock until the promise is persisted, so that a concurrent round cannot miss it.
        let resolved = self.resolved.lock();
        let proposed = founding.members.iter().map(|member| &member.incarnation);
        let matches_proposal =
            |resolved: &ResolvedSeeds| resolved.incarnations().iter().eq(proposed.clone());
        let agrees = match &*resolved {
            Some(resolved) if !resolved.matches_advertised => matches_proposal(resolved),
            resolved => {
                founding.seeds == self.seeds || resolved.as_ref().is_some_and(matches_proposal)
            }
        };
        if !agrees {
            let why = format!(
                "the proposed seed list is {:?}, but this node's is {:?}",
                founding.seeds, self.seeds
            );
            return Err(reject(why));
        }
        if self.own_member_in(&founding).is_none() || founding.cluster_id.is_empty() {
            return Err(reject("this node is not among the proposed members".into()));
        }
        self.promises.save(founding).map_err(|error| BrokerError::Internal(error.to_string()))
    }
}

fn contains_incarnation(members: &[FoundingMember], member: &FoundingMember) -> bool {
    members.iter().any(|other| other.incarnation == member.incarnation)
}
