//! What is known about the writer's values at one point of the search.

use std::ops::Range;

use super::{Bounded, Comparison};
use crate::json_schema::graph::{ANY, NEVER, Node, Subschema};
use crate::json_schema::value::Kinds;

/// Up to this many choices, all combinations of their branches are tried. Beyond it, each choice is
/// tried alone, which keeps a long list of conditionals from taking exponential time.
const COMBINED_CHOICES_MAX: usize = 4;

/// The values that have one of `kinds`, satisfy all `constraints`, and satisfy none of `excluded`.
#[derive(Clone)]
pub(super) struct Case<'a> {
    pub(super) kinds: Kinds,
    /// Has no duplicates.
    pub(super) constraints: Vec<Subschema<'a>>,
    pub(super) excluded: Vec<Subschema<'a>>,
    /// The unions and conditionals among `constraints` at which the case can still be split.
    pub(super) choices: Vec<Subschema<'a>>,
}

impl<'a> Case<'a> {
    pub(super) fn nodes(&self) -> impl Iterator<Item = (Subschema<'a>, &'a Node)> {
        self.constraints.iter().map(|schema| (*schema, schema.node()))
    }

    /// The number of steps that copying or scanning the case costs.
    pub(super) fn weight(&self) -> usize {
        1 + (self.constraints.len() + self.choices.len()) / 4 + self.excluded.len() / 16
    }

    /// Returns indexes into `choices`. A proof for all branches of any one of them suffices.
    pub(super) fn choices_to_try(&self) -> Range<usize> {
        let count = self.choices.len();
        0..if count > COMBINED_CHOICES_MAX { count } else { count.min(1) }
    }

    pub(super) fn branch_count(&self, choice: usize) -> usize {
        match self.choices[choice].node() {
            Node::AnyOf(branches) | Node::OneOf(branches) => branches.len(),
            _ => 2,
        }
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn case(&mut self, schemas: &[Subschema<'a>], kinds: Kinds) -> Bounded<Case<'a>> {
        let mut case =
            Case { kinds, constraints: Vec::new(), excluded: Vec::new(), choices: Vec::new() };
        for schema in schemas {
            self.assume(&mut case, *schema, true)?;
        }
        Ok(case)
    }

    /// Returns the part of a case that has one of `kinds`.
    pub(super) fn narrow(&mut self, case: &Case<'a>, kinds: Kinds) -> Bounded<Case<'a>> {
        self.spend(case.weight())?;
        Ok(Case { kinds: case.kinds & kinds, ..case.clone() })
    }

    /// Returns the part of a case for which `schema` holds, or the part for which it does not.
    pub(super) fn given(
        &mut self,
        case: &Case<'a>,
        schema: Subschema<'a>,
        holds: bool,
    ) -> Bounded<Case<'a>> {
        let mut part = self.narrow(case, Kinds::ALL)?;
        self.assume(&mut part, schema, holds)?;
        Ok(part)
    }

    /// Returns the part of a case that takes one branch of one of its choices.
    pub(super) fn split(
        &mut self,
        case: &Case<'a>,
        choice: usize,
        branch: usize,
    ) -> Bounded<Case<'a>> {
        let mut part = self.narrow(case, Kinds::ALL)?;
        let schema = part.choices.remove(choice);
        if case.choices.len() > COMBINED_CHOICES_MAX {
            part.choices.clear();
        }
        match schema.node() {
            Node::AnyOf(branches) => self.assume(&mut part, schema.at(branches[branch]), true)?,
            Node::OneOf(branches) => {
                self.assume(&mut part, schema.at(branches[branch]), true)?;
                self.spend(branches.len() / 4)?;
                let others = branches[..branch].iter().chain(&branches[branch + 1..]);
                part.excluded.extend(others.map(|other| schema.at(*other)));
            }
            Node::Conditional(rule) => {
                let holds = branch == 0;
                let consequence = if holds { rule.then } else { rule.otherwise };
                self.assume(&mut part, schema.at(rule.condition), holds)?;
                self.assume(&mut part, schema.at(consequence), true)?;
            }
            _ => {}
        }
        Ok(part)
    }

    /// Adds to a case that `schema` holds, or that it does not.
    pub(super) fn assume(
        &mut self,
        case: &mut Case<'a>,
        schema: Subschema<'a>,
        holds: bool,
    ) -> Bounded<()> {
        let mut stack = vec![(schema, holds)];
        while let Some((schema, holds)) = stack.pop() {
            self.spend(1 + case.constraints.len() / 32)?;
            if holds {
                case.kinds = case.kinds & schema.kinds();
                if schema.id() == ANY || schema.id() == NEVER || case.constraints.contains(&schema)
                {
                    continue;
                }
                case.constraints.push(schema);
            }
            match (schema.node(), holds) {
                (Node::All(parts), true) | (Node::AnyOf(parts), false) => {
                    stack.extend(parts.iter().rev().map(|part| (schema.at(*part), holds)));
                }
                (Node::Not(inner), _) => stack.push((schema.at(*inner), !holds)),
                // The first choice provides the error messages, and a union gives the best ones.
                (Node::AnyOf(_) | Node::OneOf(_), true) => case.choices.insert(0, schema),
                (Node::Conditional(_), true) => case.choices.push(schema),
                (_, true) => {}
                (Node::Type(kinds), false) => case.kinds = case.kinds - *kinds,
                (_, false) if schema.id() == ANY => case.kinds = Kinds::NONE,
                (_, false) => case.excluded.push(schema),
            }
        }
        Ok(())
    }
}
