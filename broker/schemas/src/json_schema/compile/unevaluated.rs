//! Rewrites `unevaluatedProperties` and `unevaluatedItems` as `additionalProperties` and `items`
//! where the schema alone determines which members they apply to.

use std::collections::HashSet;

use crate::json_schema::graph::{ANY, Items, Node, NodeId, Properties};
use crate::json_schema::value::Kind;

/// Bounds the time and memory for one graph. Keywords beyond it are left as they are.
const STEPS_MAX: usize = 500_000;

pub(super) fn simplify(nodes: &mut [Node]) {
    let mut steps_left = STEPS_MAX;
    let mut replacements = Vec::new();
    for (id, node) in nodes.iter().enumerate() {
        if let Node::Unevaluated { kind, parent, schema } = *node
            && let Some([always, sometimes]) = evaluated(nodes, id, kind, parent, &mut steps_left)
            && always.includes(&sometimes)
        {
            replacements.push((id, always.into_node(kind, schema)));
        }
    }
    for (id, node) in replacements {
        nodes[id] = node;
    }
}

/// The members of a value that other keywords evaluate.
#[derive(Default)]
struct Evaluated<'a> {
    everything: bool,
    names: HashSet<&'a String>,
    patterns: HashSet<&'a String>,
    prefix_length: usize,
}

impl Evaluated<'_> {
    fn includes(&self, other: &Self) -> bool {
        self.everything
            || (!other.everything
                && self.names.is_superset(&other.names)
                && self.patterns.is_superset(&other.patterns)
                && self.prefix_length >= other.prefix_length)
    }

    /// Returns the node that applies `schema` to all other members.
    fn into_node(self, kind: Kind, schema: NodeId) -> Node {
        let rest = Some(if self.everything { ANY } else { schema });
        if kind == Kind::Array {
            return Node::Items(Items { prefix: vec![ANY; self.prefix_length], rest });
        }
        let any = |keys: HashSet<&String>| keys.into_iter().map(|key| (key.clone(), ANY)).collect();
        let (named, patterns) = (any(self.names), any(self.patterns));
        Node::Properties(Properties { named, patterns, additional: rest })
    }
}

/// Returns what `parent` evaluates in every valid value and what it may evaluate in some, without
/// its own `keyword`.
fn evaluated<'a>(
    nodes: &'a [Node],
    keyword: NodeId,
    kind: Kind,
    parent: NodeId,
    steps_left: &mut usize,
) -> Option<[Evaluated<'a>; 2]> {
    let [mut always, mut sometimes] = [Evaluated::default(), Evaluated::default()];
    let mut seen = HashSet::new();
    let mut stack = vec![(parent, true)];
    while *steps_left > 0 {
        let Some((id, is_certain)) = stack.pop() else { return Some([always, sometimes]) };
        if id == keyword || !seen.insert((id, is_certain)) {
            continue;
        }
        *steps_left = steps_left.saturating_sub(nodes[id].weight());
        let found = if is_certain { &mut always } else { &mut sometimes };
        match (&nodes[id], kind) {
            (Node::All(parts), _) => stack.extend(parts.iter().map(|part| (*part, is_certain))),
            (Node::Not(_), _) => {}
            (Node::Unevaluated { kind: other, .. }, _) => found.everything |= *other == kind,
            (Node::Properties(properties), Kind::Object) => {
                found.names.extend(properties.named.keys());
                found.patterns.extend(properties.patterns.keys());
                found.everything |= properties.additional.is_some();
            }
            (Node::Items(items), Kind::Array) => {
                found.prefix_length = found.prefix_length.max(items.prefix.len());
                found.everything |= items.rest.is_some();
            }
            (Node::Contains(_), Kind::Array) => sometimes.everything = true,
            (node, _) => stack.extend(node.in_place().into_iter().map(|branch| (branch, false))),
        }
    }
    None
}
