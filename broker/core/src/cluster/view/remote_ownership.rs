//! What a cluster knows about the claims to its objects in the store (ADR 101).

use highwater_remote::format::Claim;
use highwater_wire::internal::change_remote_ownership::Change;
use highwater_wire::internal::{ChangeRemoteOwnership, RemoteClaimImage, RemoteOwnershipImage};

/// The most claims whose outcome is unknown. Each process adds one at a time.
const PENDING_MAX: usize = 64;

/// A claim that this cluster has committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnClaim {
    pub claim: Claim,
    /// The metadata index at which it was added.
    pub index: u64,
    /// The node that writes it.
    pub node_id: u64,
    /// How often that node looks for challenges.
    pub check_interval_ms: u64,
}

/// A cluster's claims. `pending` and `lost_to` are greater than `written`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ownership {
    /// The greatest own claim that has been seen in the store.
    pub written: Option<OwnClaim>,
    /// Own claims that may or may not have been written, in ascending order.
    pending: Vec<OwnClaim>,
    /// Another cluster's claim. It outlasts a deletion of the claims in the store.
    pub lost_to: Option<Claim>,
    /// The metadata index at the last recovery of the metadata, or 0.
    pub recovered_index: u64,
    /// The Unix time of this cluster's last take-over in milliseconds, or 0.
    pub handed_over_ms: i64,
}

/// A change of [`Ownership`]. One that is outdated has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnershipChange {
    /// The cluster is about to write this claim. Its index is ignored.
    Add(OwnClaim),
    /// This own claim was the greatest in the store.
    Written(Claim),
    /// This claim of another cluster was the greatest in the store.
    LostTo(Claim),
}

impl Ownership {
    /// Looks up a claim of this cluster. Those below `written` are forgotten.
    pub fn own(&self, claim: Claim) -> Option<OwnClaim> {
        self.written.iter().chain(&self.pending).copied().find(|own| own.claim == claim)
    }

    /// Returns the greatest claim that is known to have been in the store.
    pub fn greatest_seen(&self) -> Option<Claim> {
        self.written.map(|own| own.claim).max(self.lost_to)
    }

    /// Returns the number of hand-overs as of this cluster's last claim.
    pub fn handovers(&self) -> u64 {
        self.written.map_or(0, |own| own.claim.handovers)
    }

    /// Whether a recovery of the metadata may have lost this cluster's latest claims.
    pub fn may_lack_claims(&self) -> bool {
        self.lost_to.is_none() && self.recovered_index > self.written.map_or(0, |own| own.index)
    }

    /// Applies a change that was committed at the metadata index `index`.
    pub fn apply(&mut self, change: OwnershipChange, index: u64, time_ms: i64) {
        let is_new = |claim| Some(claim) > self.greatest_seen() && self.own(claim).is_none();
        match change {
            OwnershipChange::Add(own) if is_new(own.claim) => {
                self.pending.push(OwnClaim { index, ..own });
                self.pending.sort_by_key(|own| own.claim);
                // The least one matters only if none of the others is ever written.
                if self.pending.len() > PENDING_MAX {
                    self.pending.remove(0);
                }
            }
            OwnershipChange::LostTo(claim) if is_new(claim) => self.lost_to = Some(claim),
            OwnershipChange::Written(claim) if Some(claim) > self.greatest_seen() => {
                let Some(own) = self.own(claim) else { return };
                if claim.handovers > self.handovers() {
                    self.handed_over_ms = time_ms;
                }
                (self.written, self.lost_to) = (Some(own), None);
                self.pending.retain(|pending| pending.claim > claim);
            }
            OwnershipChange::Add(_) | OwnershipChange::LostTo(_) | OwnershipChange::Written(_) => {}
        }
        debug_assert!(self.pending.iter().all(|own| Some(own.claim) > self.written_claim()));
        debug_assert!(self.lost_to.is_none() || self.lost_to > self.written_claim());
    }

    fn written_claim(&self) -> Option<Claim> {
        self.written.map(|own| own.claim)
    }

    /// Records a recovery of the metadata, after which indexes exceed `id_floor`.
    pub fn record_recovery(&mut self, id_floor: u64) {
        self.recovered_index = self.recovered_index.max(id_floor);
    }

    /// Lets a cluster without objects move to a store that lacks its claim. It still recognizes the
    /// claim if it stays.
    pub(super) fn release_store(&mut self) {
        if let Some(written) = self.written.take() {
            self.pending.insert(0, written);
            self.pending.truncate(PENDING_MAX);
            self.recovered_index = 0;
        }
    }

    pub(super) fn to_image(&self) -> Option<RemoteOwnershipImage> {
        (*self != Self::default()).then(|| RemoteOwnershipImage {
            written: self.written.map(OwnClaim::to_image),
            pending: self.pending.iter().copied().map(OwnClaim::to_image).collect(),
            lost_to: self.lost_to.map(claim_image),
            recovered_index: self.recovered_index,
            handed_over_ms: self.handed_over_ms,
        })
    }

    pub(super) fn from_image(image: RemoteOwnershipImage) -> Self {
        Self {
            written: image.written.map(OwnClaim::from_image),
            pending: image.pending.into_iter().map(OwnClaim::from_image).collect(),
            lost_to: image.lost_to.map(|image| OwnClaim::from_image(image).claim),
            recovered_index: image.recovered_index,
            handed_over_ms: image.handed_over_ms,
        }
    }
}

impl OwnClaim {
    fn to_image(self) -> RemoteClaimImage {
        let Self { claim, index, node_id, check_interval_ms } = self;
        RemoteClaimImage { index, node_id, check_interval_ms, ..claim_image(claim) }
    }

    fn from_image(image: RemoteClaimImage) -> Self {
        let RemoteClaimImage { handovers, sequence, is_renewal, token, .. } = image;
        Self {
            claim: Claim { handovers, sequence, is_renewal, token },
            index: image.index,
            node_id: image.node_id,
            check_interval_ms: image.check_interval_ms,
        }
    }
}

fn claim_image(Claim { handovers, sequence, is_renewal, token }: Claim) -> RemoteClaimImage {
    RemoteClaimImage { handovers, sequence, is_renewal, token, ..RemoteClaimImage::default() }
}

impl OwnershipChange {
    pub(crate) fn to_proto(self) -> ChangeRemoteOwnership {
        let change = match self {
            Self::Add(own) => Change::Add(own.to_image()),
            Self::Written(claim) => Change::Written(claim_image(claim)),
            Self::LostTo(claim) => Change::LostTo(claim_image(claim)),
        };
        ChangeRemoteOwnership { change: Some(change) }
    }

    pub(crate) fn from_proto(command: &ChangeRemoteOwnership) -> Option<Self> {
        Some(match command.change? {
            Change::Add(image) => Self::Add(OwnClaim::from_image(image)),
            Change::Written(image) => Self::Written(OwnClaim::from_image(image).claim),
            Change::LostTo(image) => Self::LostTo(OwnClaim::from_image(image).claim),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::OwnershipChange::{Add, LostTo, Written};
    use super::*;

    fn claim(handovers: u64, sequence: u64) -> Claim {
        Claim { handovers, sequence, is_renewal: true, token: 7 }
    }

    fn add(claim: Claim) -> OwnershipChange {
        Add(OwnClaim { claim, index: 0, node_id: 2, check_interval_ms: 3 })
    }

    /// Applies each change twice, through the wire format and a snapshot.
    fn after(changes: &[OwnershipChange]) -> Ownership {
        let mut ownership = Ownership::default();
        for (index, change) in (1_u32..).zip(changes) {
            let change = OwnershipChange::from_proto(&change.to_proto()).unwrap();
            ownership.apply(change, index.into(), index.into());
            let once = ownership.clone();
            ownership = ownership.to_image().map(Ownership::from_image).unwrap_or_default();
            ownership.apply(change, 100, 100);
            assert_eq!(ownership, once);
        }
        ownership
    }

    #[test]
    fn written_claim_replaces_only_lesser_ones() {
        let [first, second, third] = [1, 2, 3].map(|sequence| claim(0, sequence));
        let ownership = after(&[add(third), add(first), add(second), Written(second), add(first)]);
        assert_eq!(
            [first, second, third].map(|it| ownership.own(it).map(|own| own.index)),
            [None, Some(3), Some(1)]
        );
        assert_eq!(after(&[Written(first)]), Ownership::default(), "it was never added");
    }

    #[test]
    fn loss_lasts_until_a_greater_claim_is_written() {
        let (own, other, taken) = (claim(0, 1), claim(0, 2), claim(1, 3));
        assert_eq!(after(&[add(own), LostTo(own)]).lost_to, None);
        let changes = [add(own), LostTo(other), Written(own), add(taken), Written(taken)];
        assert_eq!(after(&changes[..4]).lost_to, Some(other));
        let ownership = after(&[&changes[..], &[LostTo(other)]].concat());
        assert_eq!((ownership.lost_to, ownership.handed_over_ms), (None, 5));
    }

    #[test]
    fn released_store_need_not_hold_the_claim() {
        let mut ownership = after(&[add(claim(0, 1)), Written(claim(0, 1))]);
        ownership.release_store();
        assert!(ownership.greatest_seen().is_none() && ownership.own(claim(0, 1)).is_some());
    }
}
