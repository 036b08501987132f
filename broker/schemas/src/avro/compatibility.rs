//! Decides whether a reader's schema can read everything that a writer's schema can write.
//!
//! Pairs of types depend on each other, in cycles if the types are recursive. Every pair starts as
//! compatible, and each broken rule propagates to the pairs that depend on it: the result is the
//! greatest fixed point. That takes time linear in the dependencies, and no recursion.

use std::collections::HashMap;
use std::iter;

use super::AvroSchema;
use super::resolution::{Pair, Resolver};
use crate::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;

/// Bounds time and memory. The pairs are quadratic in number if many types share a name or alias.
const STEPS_MAX: usize = 2_000_000;

pub(super) fn incompatibilities(reader: &AvroSchema, writer: &AvroSchema) -> Vec<Incompatibility> {
    let mut resolver = Resolver::new(&reader.types, &writer.types);
    let root = Pair { reader: reader.root, writer: writer.root };
    let Some(mut graph) = Graph::explore(&mut resolver, root) else {
        return vec![Incompatibility {
            rule: "TOO_COMPLEX",
            path: "schema".to_owned(),
            message: format!(
                "comparing the reader with the writer takes more than {STEPS_MAX} steps; give \
                 the types distinct names, or split the schema"
            ),
        }];
    };
    graph.propagate();
    graph.reasons(&mut resolver, reader)
}

struct Node {
    pair: Pair,
    /// How many more of its inner pairs must fail for this one to fail: zero once it has failed.
    failures_left: usize,
}

/// The pairs that the root pair depends on. The root is the first node.
struct Graph {
    nodes: Vec<Node>,
    indexes: HashMap<Pair, usize>,
    /// The index of an inner pair, and that of a pair that depends on it. Sorted.
    edges: Vec<(usize, usize)>,
}

/// A failed pair, and how the search for reasons reached it.
struct Visit<'a> {
    node: usize,
    parent: Option<usize>,
    segment: Option<&'a str>,
}

impl Graph {
    /// Returns `None` if the graph is too large.
    fn explore(resolver: &mut Resolver<'_>, root: Pair) -> Option<Self> {
        let mut graph = Self { nodes: Vec::new(), indexes: HashMap::new(), edges: Vec::new() };
        let mut next = graph.index_of(root);
        while next < graph.nodes.len() {
            let requirements = resolver.requirements(graph.nodes[next].pair);
            // Each waiting pair will cost a step, so counting it now ends the search earlier.
            if resolver.steps + (graph.nodes.len() - next) > STEPS_MAX {
                return None;
            }
            if !requirements.violations.is_empty() {
                graph.nodes[next].failures_left = 0;
            } else if requirements.is_choice {
                graph.nodes[next].failures_left = requirements.pairs.len();
            }
            for (_, pair) in requirements.pairs {
                let inner = graph.index_of(pair);
                graph.edges.push((inner, next));
            }
            next += 1;
        }
        graph.edges.sort_unstable();
        Some(graph)
    }

    fn index_of(&mut self, pair: Pair) -> usize {
        *self.indexes.entry(pair).or_insert_with(|| {
            self.nodes.push(Node { pair, failures_left: 1 });
            self.nodes.len() - 1
        })
    }

    fn has_failed(&self, node: usize) -> bool {
        self.nodes[node].failures_left == 0
    }

    fn propagate(&mut self) {
        let mut failed: Vec<_> = (0..self.nodes.len()).filter(|n| self.has_failed(*n)).collect();
        while let Some(node) = failed.pop() {
            let start = self.edges.partition_point(|(inner, _)| *inner < node);
            for &(_, outer) in self.edges[start..].iter().take_while(|(inner, _)| *inner == node) {
                let failures_left = &mut self.nodes[outer].failures_left;
                if *failures_left == 1 {
                    failed.push(outer);
                }
                *failures_left = failures_left.saturating_sub(1);
            }
        }
    }

    /// Follows the failed pairs from the root, and reports each by its shortest path.
    fn reasons<'a>(
        &self,
        resolver: &mut Resolver<'a>,
        reader: &'a AvroSchema,
    ) -> Vec<Incompatibility> {
        let mut reasons = Vec::new();
        if !self.has_failed(0) {
            return reasons;
        }
        let mut visits = vec![Visit { node: 0, parent: None, segment: None }];
        let mut is_visited = vec![false; self.nodes.len()];
        is_visited[0] = true;
        let mut next = 0;
        while next < visits.len() && reasons.len() < INCOMPATIBILITIES_MAX {
            let pair = self.nodes[visits[next].node].pair;
            let requirements = resolver.requirements(pair);
            let room = INCOMPATIBILITIES_MAX - reasons.len();
            for violation in requirements.violations.iter().take(room) {
                reasons.push(resolver.explain(pair, violation, self.path(&visits, next, reader)));
            }
            // Every candidate of a failed choice has failed, and fixing one is enough.
            let count = if requirements.is_choice { 1 } else { usize::MAX };
            for (segment, inner) in requirements.pairs.into_iter().take(count) {
                let node = self.indexes[&inner];
                if self.has_failed(node) && !is_visited[node] {
                    is_visited[node] = true;
                    visits.push(Visit { node, parent: Some(next), segment });
                }
            }
            next += 1;
        }
        reasons
    }

    /// Returns the name of the reader's outermost named type, and the fields that lead from it.
    fn path<'a>(&self, visits: &[Visit<'a>], last: usize, reader: &'a AvroSchema) -> Vec<&'a str> {
        let trail: Vec<_> =
            iter::successors(Some(&visits[last]), |visit| Some(&visits[visit.parent?])).collect();
        let named = |visit: &&Visit<'a>| reader.types[self.nodes[visit.node].pair.reader].named();
        let outermost = trail.iter().rev().find_map(named).map(|named| &*named.name.simple);
        outermost.into_iter().chain(trail.iter().rev().filter_map(|visit| visit.segment)).collect()
    }
}
