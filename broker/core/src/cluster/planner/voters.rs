//! Chooses the voters of the metadata group, so that it survives the loss of any one rack.

use std::collections::BTreeSet;

use crate::cluster::NodeId;

/// More voters would slow down every change. Further nodes are learners.
pub(crate) const VOTERS_MAX: usize = 5;

/// A node that may vote.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) id: NodeId,
    /// Empty if it is not set. Such a node shares no rack.
    pub(crate) rack: &'a str,
    pub(crate) is_voter: bool,
    /// Whether it can vote now, or will probably be able to soon.
    pub(crate) is_available: bool,
}

/// Chooses among candidates in the order of their age, and changes as few voters as it can.
///
/// The number of voters depends only on the racks. An outage therefore never shrinks the group, or
/// gives one of three or more racks a majority.
pub(crate) fn choose_voters(candidates: &[Candidate<'_>]) -> BTreeSet<NodeId> {
    let mut preferred = candidates.to_vec();
    preferred.sort_by_key(|it| (!it.is_available, !it.is_voter));
    let choose = |count: usize, per_rack_max: usize| {
        let mut chosen: Vec<&Candidate<'_>> = Vec::new();
        for candidate in &preferred {
            let in_rack =
                chosen.iter().filter(|it| !it.rack.is_empty() && it.rack == candidate.rack);
            if chosen.len() < count && in_rack.count() < per_rack_max {
                chosen.push(candidate);
            }
        }
        (chosen.len() == count).then_some(chosen)
    };
    let most = candidates.len().min(VOTERS_MAX);
    let without_any_rack = (3..=most).rev().find_map(|count| choose(count, (count - 1) / 2));
    // With fewer than three racks, one of them is always needed, so live voters matter more than an
    // even spread.
    let chosen = without_any_rack.or_else(|| {
        let most_even_first = (1..=most).filter_map(|per_rack_max| choose(most, per_rack_max));
        most_even_first.min_by_key(|chosen| chosen.iter().filter(|it| !it.is_available).count())
    });
    chosen.into_iter().flatten().map(|it| it.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `racks` has one letter for each node from 1 on, or a dash for none.
    fn choose(racks: &str, voters: &[NodeId], dead: &[NodeId]) -> Vec<NodeId> {
        let candidate = |(index, id): (usize, NodeId)| Candidate {
            id,
            rack: racks[index..=index].trim_matches('-'),
            is_voter: voters.contains(&id),
            is_available: !dead.contains(&id),
        };
        let candidates: Vec<_> = (0..racks.len()).zip(1..).map(candidate).collect();
        choose_voters(&candidates).into_iter().collect()
    }

    #[test]
    fn the_oldest_nodes_vote_unless_a_rack_would_be_needed() {
        assert_eq!(choose("-", &[], &[]), [1]);
        assert_eq!(choose("----", &[], &[]), [1, 2, 3, 4]);
        assert_eq!(choose("aaaaaa", &[], &[]), [1, 2, 3, 4, 5]);
        assert_eq!(choose("aaaabb", &[], &[]), [1, 2, 3, 5, 6]);
        assert_eq!(choose("aaabbbccc", &[1, 2, 3, 4, 5], &[]), [1, 2, 4, 5, 7]);
        assert_eq!(choose("aaabc", &[], &[]), [1, 4, 5]);
    }

    #[test]
    fn a_vote_passes_to_a_live_node_and_stays_there() {
        assert_eq!(choose("-------", &[1, 2, 3, 4, 5], &[2, 6]), [1, 3, 4, 5, 7]);
        assert_eq!(choose("-------", &[1, 3, 4, 5, 7], &[]), [1, 3, 4, 5, 7]);
        assert_eq!(choose("---", &[1, 2, 3], &[2]), [1, 2, 3]);
    }

    #[test]
    fn with_two_racks_votes_pass_to_the_other_until_the_nodes_return() {
        assert_eq!(choose("aaaaabb", &[1, 2, 3, 6, 7], &[6, 7]), [1, 2, 3, 4, 5]);
        assert_eq!(choose("aaaaabb", &[1, 2, 3, 4, 5], &[]), [1, 2, 3, 6, 7]);
    }

    #[test]
    fn a_lost_rack_gives_no_other_a_majority() {
        assert_eq!(choose("aaabbbccc", &[1, 2, 4, 5, 7], &[1, 2, 3]), [1, 4, 5, 7, 8]);
    }
}
