//! Chooses the voters of the metadata group, so that it survives the loss of any one rack.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::cluster::NodeId;

/// More voters would slow down every change. Further nodes are learners.
pub(crate) const VOTERS_MAX: usize = 5;
/// With fewer voters, the group survives no failure.
const VOTERS_MIN: usize = 3;

/// A node that may vote.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) id: NodeId,
    /// Empty if it is not set. Such a node shares no rack.
    pub(crate) rack: &'a str,
    pub(crate) is_voter: bool,
    /// Whether it can vote now, or will probably be able to soon.
    pub(crate) is_available: bool,
    /// Whether it is dead, and nothing but its vote keeps it from being replaced.
    pub(crate) is_obsolete: bool,
}

/// Chooses among candidates in the order of their age, and changes as few voters as it can.
///
/// The group should survive the loss of any rack, and then as many further failures as possible. So
/// a dead node loses its vote if the others are safer without it, but not if its rack needs it.
pub(crate) fn choose_voters(candidates: &[Candidate<'_>]) -> BTreeSet<NodeId> {
    let mut preferred = candidates.to_vec();
    preferred.sort_by_key(|it| (!it.is_available, it.is_obsolete, !it.is_voter));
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
    let counts = candidates.len().min(VOTERS_MIN)..=candidates.len().min(VOTERS_MAX);
    let shapes =
        counts.flat_map(|count| (1..=count).map(move |per_rack_max| (count, per_rack_max)));
    let options = shapes.filter_map(|(count, per_rack)| Some((choose(count, per_rack)?, per_rack)));
    let best = options.max_by_key(|(chosen, per_rack_max)| {
        let count = chosen.len();
        let available = chosen.iter().filter(|it| it.is_available).count();
        let spare = available.cast_signed() - (count / 2 + 1).cast_signed();
        let obsolete = chosen.iter().filter(|it| it.is_obsolete).count();
        (2 * per_rack_max < count, spare, Reverse(obsolete), count, Reverse(*per_rack_max))
    });
    let chosen = best.map(|(chosen, _)| chosen);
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
            is_obsolete: false,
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
    fn a_new_node_takes_a_dead_voters_place_instead_of_joining_it() {
        assert_eq!(choose("----", &[1, 2, 3], &[1]), [2, 3, 4]);
        assert_eq!(choose("aaaa", &[1, 2, 3, 4], &[1]), [2, 3, 4]);
        assert_eq!(choose("abca", &[1, 2, 3], &[1]), [2, 3, 4]);
        assert_eq!(choose("abcb", &[1, 2, 3], &[1]), [1, 2, 3], "rack b would have a majority");
        assert_eq!(choose("-----", &[1, 2, 3, 4, 5], &[1]), [1, 2, 3, 4, 5]);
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
