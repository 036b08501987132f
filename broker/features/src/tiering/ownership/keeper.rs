//! The protocol by which one process obtains, defends and takes over its cluster's claim.
//!
//! Each step starts from a listing, so it may fail or be dropped at any await. It uses no timers,
//! tasks or clocks of its own, so that the simulator can run it unchanged.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_remote::Store;
use highwater_remote::format::{CLAIMS_DIRECTORY, Challenge, Claim, claims_directory};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::verdict::{Verdict, is_fresh, judge};
use crate::cluster::{OwnClaim, Ownership, OwnershipChange};
use crate::error::BrokerError;
use crate::tiering::TieringError;

/// How long a running cluster has to respond to a challenge, besides two of its check intervals.
const RESPONSE_TIME: Duration = Duration::from_secs(2);
/// The age at which a claim is renewed if the store was changed under it. Older snapshots of the
/// cluster then know that they are outdated.
const USED_CLAIM_AGE_MAX: Duration = Duration::from_secs(60);
/// The age at which any claim is renewed, long before a lifecycle rule could delete it.
const CLAIM_AGE_MAX: Duration = Duration::from_secs(3_600);
/// Some stores accept one write per second to a key.
const REWRITE_INTERVAL: Duration = Duration::from_secs(1);
/// The most obsolete claims and challenges that one step deletes.
const DELETES_MAX: usize = 16;
/// The most listings in one step while the metadata keeps changing.
const LISTINGS_MAX: usize = 4;

/// What a keeper needs from its node.
pub(in crate::tiering) trait ClaimHost: Send + Sync {
    /// Returns the monotonic time.
    fn now(&self) -> Duration;
    /// Returns this node's copy.
    fn ownership(&self) -> Arc<Ownership>;
    /// Waits until this node's copy has every earlier change.
    fn confirm(&self) -> BoxFuture<'_, Result<(), BrokerError>>;
    /// Commits a change, and waits until this node's copy has it.
    fn change(&self, change: OwnershipChange) -> BoxFuture<'_, Result<(), BrokerError>>;
}

/// The facts about a process that never change.
pub(in crate::tiering) struct KeeperConfig {
    pub(in crate::tiering) store: Arc<dyn Store>,
    pub(in crate::tiering) cluster_id: String,
    pub(in crate::tiering) node_id: u64,
    /// At least the metadata index at which the process started.
    pub(in crate::tiering) start_index: u64,
    /// How often the cluster looks for challenges.
    pub(in crate::tiering) check_interval: Duration,
    /// Must differ between a process and its copies.
    pub(in crate::tiering) seed: u64,
}

/// Whether a process may change the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tiering) enum Standing {
    /// It might when the step listed the claims.
    Owner,
    /// The step has written a claim, and the next one shows whether it counts.
    Claimed,
    /// A running cluster still has time to respond to a challenge.
    Waiting,
    /// Another cluster is the owner.
    Lost,
    /// Its store lacks the cluster's claim.
    Missing,
}

/// What a step is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tiering) enum Intent {
    /// To learn the standing, without changing anything.
    Observe,
    /// To obtain or keep the claim, unless another cluster has it.
    Keep,
    /// To obtain it from any cluster, on an operator's command.
    TakeOver,
}

/// Why a claim is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Start,
    Renewal,
    TakeOver,
}

/// A listing of the claims, and the metadata that it was judged by.
struct Survey {
    /// The monotonic time before the listing.
    at: Duration,
    keys: Vec<String>,
    greatest: Option<Claim>,
    ownership: Arc<Ownership>,
    verdict: Verdict,
}

impl Survey {
    fn is_challenged(&self, claim: Claim) -> bool {
        let mut challenges = self.keys.iter().filter_map(|key| Challenge::parse(key));
        challenges.any(|challenge| challenge.compare_to(claim).is_eq())
    }
}

/// Keeps one process's claim. Times are monotonic.
pub(in crate::tiering) struct Keeper {
    config: KeeperConfig,
    directory: String,
    random: SmallRng,
    /// The last claim that this process has held, and since when.
    held: Option<(Claim, Duration)>,
    /// Whether the store has been changed under that claim.
    is_used: bool,
    /// The claim that is being challenged, and when the wait for a response ends.
    challenged: Option<(Claim, Duration)>,
    /// The last claim that this process has tried to write, and when.
    attempt: Option<(Claim, Duration)>,
}

impl Keeper {
    pub(in crate::tiering) fn new(config: KeeperConfig) -> Self {
        Self {
            directory: claims_directory(&config.cluster_id),
            random: SmallRng::seed_from_u64(config.seed),
            config,
            held: None,
            is_used: false,
            challenged: None,
            attempt: None,
        }
    }

    /// Notes that the store is about to be changed.
    pub(super) fn mark_used(&mut self) {
        self.is_used = true;
    }

    /// Lists the claims, and does what is due. For an unchallenged owner, that is one request.
    pub(in crate::tiering) async fn step(
        &mut self,
        host: &dyn ClaimHost,
        intent: Intent,
    ) -> Result<Standing, TieringError> {
        let survey = self.survey(host).await?;
        let ownership = &*survey.ownership;
        let occasion = match (intent, survey.verdict) {
            (Intent::Observe, Verdict::Held(_)) => return Ok(Standing::Owner),
            (Intent::Observe, Verdict::Lost(_)) => return Ok(Standing::Lost),
            (Intent::Observe, Verdict::Missing(_)) => return Ok(Standing::Missing),
            (Intent::Observe, _) => return Ok(Standing::Waiting),
            (_, Verdict::Held(claim)) => return self.hold(host, &survey, ownership, claim).await,
            (Intent::TakeOver, _) => Occasion::TakeOver,
            (_, Verdict::Lost(other)) => return concede(host, ownership, other).await,
            (_, Verdict::Unclaimed) => Occasion::Start,
            // This store had the claim, so it is the right one.
            (_, Verdict::Missing(own)) if self.held_since(own.claim).is_some() => Occasion::Renewal,
            (_, Verdict::Missing(OwnClaim { claim, node_id, .. })) => {
                if node_id != self.config.node_id || !self.lacks_only_claims(&survey).await? {
                    return Ok(Standing::Missing);
                }
                return self.challenge(host, &survey, ownership, claim).await;
            }
            (_, Verdict::Inherited(claim)) => {
                return self.challenge(host, &survey, ownership, claim).await;
            }
        };
        self.claim(host, &survey, ownership, occasion).await
    }

    /// Lists and judges the claims. A verdict that leads to a change rests on current metadata.
    async fn survey(&self, host: &dyn ClaimHost) -> Result<Survey, TieringError> {
        for _ in 0..LISTINGS_MAX {
            let (at, ownership) = (host.now(), host.ownership());
            let listing = self.config.store.list(&self.directory).await?;
            let keys: Vec<String> = listing.into_iter().map(|object| object.key).collect();
            let greatest = keys.iter().filter_map(|key| Claim::parse(key)).max();
            let verdict = judge(&ownership, greatest, self.config.start_index);
            let is_settled = match verdict {
                Verdict::Held(_) => true,
                Verdict::Lost(_) => ownership.lost_to.is_some(),
                Verdict::Unclaimed | Verdict::Inherited(_) | Verdict::Missing(_) => false,
            };
            if !is_settled {
                // A claim is committed before it is written, so this learns all listed own ones.
                host.confirm().await?;
            }
            if is_settled || host.ownership() == ownership {
                return Ok(Survey { at, keys, greatest, ownership, verdict });
            }
        }
        Err(BrokerError::NotReady { why: "the cluster's claims keep changing".into() }.into())
    }

    fn held_since(&self, claim: Claim) -> Option<Duration> {
        self.held.filter(|(held, _)| *held == claim).map(|(_, since)| since)
    }

    /// Records that `claim` is in the store, and renews it if that is due.
    async fn hold(
        &mut self,
        host: &dyn ClaimHost,
        survey: &Survey,
        ownership: &Ownership,
        claim: Claim,
    ) -> Result<Standing, TieringError> {
        let since = self.held_since(claim).unwrap_or_else(|| {
            self.is_used = false;
            survey.at
        });
        (self.held, self.challenged) = (Some((claim, since)), None);
        if ownership.greatest_seen() != Some(claim) {
            host.change(OwnershipChange::Written(claim)).await?;
            self.delete_obsolete(survey, claim).await;
        }
        let age_max = if self.is_used { USED_CLAIM_AGE_MAX } else { CLAIM_AGE_MAX };
        let is_due = survey.is_challenged(claim) || survey.at >= since + age_max;
        // A full bucket rejects the renewal, and only the owner's deletions can free it.
        if is_due && let Err(error) = self.claim(host, survey, ownership, Occasion::Renewal).await {
            tracing::debug!(%error, "cannot renew the claim to the object store");
        }
        Ok(Standing::Owner)
    }

    /// Deletes what is less than `claim`. The next claim's holder repeats what fails.
    async fn delete_obsolete(&self, survey: &Survey, claim: Claim) {
        let mut obsolete = survey.keys.clone();
        obsolete.retain(|key| {
            Claim::parse(key).is_some_and(|other| other < claim)
                || Challenge::parse(key).is_some_and(|other| other.compare_to(claim).is_lt())
        });
        obsolete.truncate(DELETES_MAX);
        for key in &obsolete {
            if self.config.store.delete(key).await.is_err() {
                return;
            }
        }
    }

    /// Whether the store has the cluster's topics but no claim, as after a deletion of the claims.
    async fn lacks_only_claims(&self, survey: &Survey) -> Result<bool, TieringError> {
        if survey.greatest.is_some() {
            return Ok(false);
        }
        let directories = self.config.store.list_directories(&self.config.cluster_id).await?;
        Ok(directories.iter().any(|name| name != CLAIMS_DIRECTORY))
    }

    /// Gives a cluster that runs under `claim` the time to renew it, and then replaces it.
    async fn challenge(
        &mut self,
        host: &dyn ClaimHost,
        survey: &Survey,
        ownership: &Ownership,
        claim: Claim,
    ) -> Result<Standing, TieringError> {
        match self.challenged {
            Some((same, until)) if same == claim && survey.at < until => Ok(Standing::Waiting),
            Some((same, _)) if same == claim => {
                self.claim(host, survey, ownership, Occasion::Start).await
            }
            // After a recovery: the nodes that it abandoned, or the original, have responded.
            Some(_) if ownership.own(claim).is_none() => concede(host, ownership, claim).await,
            _ => {
                // The cluster that may respond can have other settings than this one.
                let theirs = ownership.written.map_or(0, |own| own.check_interval_ms);
                let interval = self.config.check_interval.max(Duration::from_millis(theirs));
                let mut wait = 2 * interval + RESPONSE_TIME;
                if survey.is_challenged(claim) {
                    // The process that started first gets the first turn.
                    wait *= 2;
                } else {
                    let Claim { handovers, sequence, .. } = claim;
                    let challenge = Challenge { handovers, sequence, token: self.random.random() };
                    self.config.store.put(&challenge.key(&self.directory), Bytes::new()).await?;
                }
                self.challenged = Some((claim, host.now() + wait));
                Ok(Standing::Waiting)
            }
        }
    }

    /// Commits and writes a claim that is greater than all known ones.
    async fn claim(
        &mut self,
        host: &dyn ClaimHost,
        survey: &Survey,
        ownership: &Ownership,
        occasion: Occasion,
    ) -> Result<Standing, TieringError> {
        let previous = survey.greatest.max(ownership.greatest_seen()).unwrap_or_default();
        let mut claim = Claim {
            handovers: previous.handovers.saturating_add((occasion == Occasion::TakeOver).into()),
            sequence: previous.sequence.saturating_add(1),
            is_renewal: occasion == Occasion::Renewal,
            token: self.random.random(),
        };
        let start_index = self.config.start_index;
        let is_added = |ownership: &Ownership, claim| {
            ownership.own(claim).is_some_and(|own| is_fresh(ownership, own, start_index))
        };
        // A store that rejects writes must not fill the metadata's log.
        let retry = self.attempt.filter(|(failed, _)| {
            Claim { token: claim.token, ..*failed } == claim && is_added(ownership, *failed)
        });
        match retry {
            Some((_, at)) if host.now() < at + REWRITE_INTERVAL => return Ok(Standing::Waiting),
            Some((failed, _)) => claim = failed,
            None => {
                let KeeperConfig { node_id, check_interval, .. } = self.config;
                let check_interval_ms = check_interval.as_millis().try_into().unwrap_or(u64::MAX);
                let own = OwnClaim { claim, index: 0, node_id, check_interval_ms };
                host.change(OwnershipChange::Add(own)).await?;
                // Another node has been faster. An uncommitted claim would look like a copy's.
                if !is_added(&host.ownership(), claim) {
                    return Ok(Standing::Claimed);
                }
            }
        }
        self.attempt = Some((claim, host.now()));
        self.config.store.put(&claim.key(&self.directory), Bytes::new()).await?;
        Ok(Standing::Claimed)
    }
}

/// Records that another cluster is the owner, so that all nodes report it.
async fn concede(
    host: &dyn ClaimHost,
    ownership: &Ownership,
    other: Claim,
) -> Result<Standing, TieringError> {
    if ownership.lost_to.is_none() {
        host.change(OwnershipChange::LostTo(other)).await?;
    }
    Ok(Standing::Lost)
}
