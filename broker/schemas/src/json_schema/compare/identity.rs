//! Recognizes subschemas that are unchanged apart from annotations, key order and the names of
//! definitions. This is the only way to accept what the other rules cannot reason about.

use std::collections::HashSet;
use std::mem::discriminant;

use super::{Bounded, Comparison};
use crate::json_schema::graph::{Node, Subschema};

/// The steps that a stored verdict on a pair of nodes costs.
pub(super) const PAIR_STEPS: usize = 4;

impl<'a> Comparison<'a> {
    /// Whether one of `candidates` is identical to `schema`.
    pub(super) fn is_among(
        &mut self,
        schema: Subschema<'a>,
        candidates: &[Subschema<'a>],
    ) -> Bounded<bool> {
        self.spend(candidates.len() / 8)?;
        for candidate in candidates {
            if self.are_identical(schema, *candidate)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Walks both graphs in step. The walk is breadth-first, since most differences are shallow.
    pub(super) fn are_identical(&mut self, a: Subschema<'a>, b: Subschema<'a>) -> Bounded<bool> {
        if discriminant(a.node()) != discriminant(b.node()) {
            return Ok(false);
        }
        if a.node().is_leaf() {
            self.spend(a.weight().min(b.weight()))?;
            return Ok(have_equal_labels(a.node(), b.node()));
        }
        // Each pair, with the index of the pair that led to it.
        let mut queue = vec![((a, b), None::<usize>)];
        let mut seen = HashSet::from([(a, b)]);
        let mut index = 0;
        while let Some(&((a, b), _)) = queue.get(index) {
            let known = if a == b { Some(true) } else { self.identical.get(&(a, b)).copied() };
            self.spend(if known.is_some() { 1 } else { PAIR_STEPS + a.weight() })?;
            if !known.unwrap_or_else(|| have_equal_labels(a.node(), b.node())) {
                let mut ancestor = Some(index);
                while let Some((pair, parent)) = ancestor.map(|index| queue[index]) {
                    self.identical.insert(pair, false);
                    ancestor = parent;
                }
                return Ok(false);
            }
            if known.is_none() {
                let children = a.node().children().into_iter().zip(b.node().children());
                let pairs = children.map(|(of_a, of_b)| (a.at(of_a), b.at(of_b)));
                queue.extend(
                    pairs.filter(|pair| seen.insert(*pair)).map(|pair| (pair, Some(index))),
                );
            }
            index += 1;
        }
        self.identical.extend(seen.into_iter().map(|pair| (pair, true)));
        Ok(true)
    }
}

/// Whether two nodes are equal if their children are.
fn have_equal_labels(a: &Node, b: &Node) -> bool {
    match (a, b) {
        (Node::All(a), Node::All(b))
        | (Node::AnyOf(a), Node::AnyOf(b))
        | (Node::OneOf(a), Node::OneOf(b)) => a.len() == b.len(),
        (Node::Not(_), Node::Not(_))
        | (Node::Conditional(_), Node::Conditional(_))
        | (Node::PropertyNames(_), Node::PropertyNames(_)) => true,
        (Node::Items(a), Node::Items(b)) => {
            a.prefix.len() == b.prefix.len() && a.rest.is_some() == b.rest.is_some()
        }
        (Node::Contains(a), Node::Contains(b)) => (a.min, a.max) == (b.min, b.max),
        (Node::Properties(a), Node::Properties(b)) => {
            a.named.keys().eq(b.named.keys())
                && a.patterns.keys().eq(b.patterns.keys())
                && a.additional.is_some() == b.additional.is_some()
        }
        (Node::Required { names: a, .. }, Node::Required { names: b, .. }) => a == b,
        (Node::Unevaluated { kind: a, .. }, Node::Unevaluated { kind: b, .. }) => a == b,
        _ => a == b,
    }
}
