//! Decides from one listing of the claims whether a process may change the store.

use highwater_remote::format::Claim;

use crate::cluster::{OwnClaim, Ownership};

/// What the greatest claim in the store means to one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Its cluster is the owner.
    Held(Claim),
    /// The claim is its cluster's, or may be, but a copy or the original may be running under it.
    Inherited(Claim),
    /// The claim is another cluster's.
    Lost(Claim),
    /// The store lacks this claim of its cluster: it is another store, or the claim was deleted.
    Missing(OwnClaim),
    /// No cluster has claimed the objects.
    Unclaimed,
}

/// Judges the `greatest` listed claim. `start_index` is at least the metadata index at which the
/// process started.
///
/// At any time, at most one cluster can get `Held` (TS5). Only one claim is the greatest, and since
/// its token is random, one log has added it. Another log has that entry only if it was copied or
/// recovered from the first one afterwards. Every process of a copy then has a later start index,
/// and a recovered log a later recovery index. That needs no clock, and holds however stale
/// `ownership` is. Staleness can only turn `Held` into another verdict.
pub(super) fn judge(ownership: &Ownership, greatest: Option<Claim>, start_index: u64) -> Verdict {
    // A claim is deleted only after a greater one has been written.
    let Some(claim) = greatest.filter(|claim| Some(*claim) >= ownership.greatest_seen()) else {
        return match (ownership.lost_to, ownership.written) {
            (Some(other), _) => Verdict::Lost(other),
            (None, Some(own)) => Verdict::Missing(own),
            (None, None) => Verdict::Unclaimed,
        };
    };
    match ownership.own(claim) {
        Some(own) if is_fresh(ownership, own, start_index) => Verdict::Held(claim),
        Some(_) => Verdict::Inherited(claim),
        None if ownership.may_lack_claims() && claim.handovers == ownership.handovers() => {
            Verdict::Inherited(claim)
        }
        None => Verdict::Lost(claim),
    }
}

/// Whether a claim was added after the process started, and after the last recovery.
pub(super) fn is_fresh(ownership: &Ownership, own: OwnClaim, start_index: u64) -> bool {
    own.index > start_index.max(ownership.recovered_index)
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Held, Inherited, Lost, Missing, Unclaimed};
    use super::*;
    use crate::cluster::OwnershipChange;

    const OWN: Claim = Claim { handovers: 0, sequence: 5, is_renewal: false, token: 5 };
    const EARLIER: Claim = Claim { sequence: 4, ..OWN };
    const LATER: Claim = Claim { sequence: 6, ..OWN };

    /// Returns the state of a cluster that added its claim at the index 10.
    fn written() -> Ownership {
        let mut ownership = Ownership::default();
        ownership.apply(OwnershipChange::Add(OwnClaim { claim: OWN, ..Default::default() }), 10, 0);
        ownership.apply(OwnershipChange::Written(OWN), 11, 0);
        ownership
    }

    #[test]
    fn only_a_process_that_predates_the_claim_holds_it() {
        assert_eq!(judge(&written(), Some(OWN), 9), Held(OWN));
        assert_eq!(judge(&written(), Some(OWN), 10), Inherited(OWN));
    }

    #[test]
    fn unknown_greater_claim_wins_even_after_it_is_deleted() {
        assert_eq!(judge(&Ownership::default(), None, 0), Unclaimed);
        assert_eq!(judge(&Ownership::default(), Some(OWN), 0), Lost(OWN));
        let tie = Claim { is_renewal: true, token: 0, ..OWN };
        assert_eq!(judge(&written(), Some(tie), 0), Lost(tie));
        let mut ownership = written();
        ownership.apply(OwnershipChange::LostTo(LATER), 12, 0);
        for greatest in [None, Some(OWN), Some(LATER)] {
            assert_eq!(judge(&ownership, greatest, 0), Lost(LATER));
        }
    }

    #[test]
    fn store_without_the_written_claim_is_not_the_clusters() {
        for greatest in [None, Some(EARLIER)] {
            assert_eq!(judge(&written(), greatest, 0), Missing(written().written.unwrap()));
        }
    }

    #[test]
    fn recovery_inherits_every_claim_up_to_a_hand_over() {
        let mut ownership = written();
        ownership.record_recovery(100);
        assert_eq!(judge(&ownership, Some(OWN), 0), Inherited(OWN));
        assert_eq!(judge(&ownership, Some(LATER), 0), Inherited(LATER));
        let taken = Claim { handovers: 1, ..LATER };
        assert_eq!(judge(&ownership, Some(taken), 0), Lost(taken));
    }
}
