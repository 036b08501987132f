//! The rules for arrays.

use super::case::Case;
use super::problem::{self, Problems};
use super::{Bounded, Comparison, Defaults};
use crate::json_schema::graph::{ANY, Contains, Items, NEVER, Node, Side, Subschema};
use crate::json_schema::value::{Kind, Kinds};

fn item_rules<'a>(case: &Case<'a>) -> impl Iterator<Item = (Subschema<'a>, &'a Items)> {
    case.nodes().filter_map(|(schema, node)| match node {
        Node::Items(items) => Some((schema, items)),
        _ => None,
    })
}

/// Returns the index from which all items of a case have the same schemas.
fn prefix_length(case: &Case<'_>) -> usize {
    item_rules(case).map(|(_, items)| items.prefix.len()).max().unwrap_or(0)
}

impl<'a> Comparison<'a> {
    fn item_schemas(&mut self, case: &Case<'a>, index: usize) -> Bounded<Vec<Subschema<'a>>> {
        self.spend(case.weight())?;
        let schemas = item_rules(case).map(|(schema, items)| schema.at(items.at(index)));
        Ok(schemas.filter(|schema| schema.id() != ANY).collect())
    }

    /// Returns the bound on an array's length that follows from `contains` or from a closed tuple.
    pub(super) fn implied_length(&mut self, case: &Case<'a>, side: Side) -> Bounded<Option<u64>> {
        if side == Side::Min {
            let counts = case.nodes().filter_map(|(_, node)| match node {
                Node::Contains(contains) => Some(contains.min),
                _ => None,
            });
            return Ok(counts.max());
        }
        for index in 0..=prefix_length(case) {
            if self.item_schemas(case, index)?.iter().any(|schema| schema.id() == NEVER) {
                return Ok(Some(index as u64));
            }
        }
        Ok(None)
    }

    /// Whether an item that every array of the case must have is impossible.
    pub(super) fn lacks_an_item(&mut self, case: &Case<'a>) -> Bounded<bool> {
        let length_min = self.size(case, Kind::Array, Side::Min)?;
        for index in (0..=prefix_length(case)).take_while(|index| (*index as u64) < length_min) {
            let schemas = self.item_schemas(case, index)?;
            if self.is_impossible(schemas)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn check_items(
        &mut self,
        case: &Case<'a>,
        reader: Subschema<'a>,
        items: &Items,
        defaults: Defaults,
    ) -> Bounded<Problems> {
        let length_max = self.size(case, Kind::Array, Side::Max)?;
        let rest = prefix_length(case).max(items.prefix.len());
        let mut problems = Problems::NONE;
        for index in (0..=rest).take_while(|index| (*index as u64) < length_max) {
            let writers = self.item_schemas(case, index)?;
            let is_open = writers.is_empty();
            let schema = reader.at(items.at(index));
            let found = self.check_value(writers, Kinds::ALL, schema, defaults)?;
            if found.is_empty() {
                continue;
            } else if schema.id() == NEVER {
                problems.append(problem::items_removed(index));
                break;
            } else if is_open && index < items.prefix.len() {
                problems.append(problem::item_added_to_open_tuple(index));
            } else {
                problems.append(found.in_item((index < rest).then_some(index)));
            }
        }
        Ok(problems)
    }

    /// Checks `uniqueItems` against a writer that does not have it.
    pub(super) fn check_unique(&mut self, case: &Case<'a>) -> Bounded<Problems> {
        let is_short = self.size(case, Kind::Array, Side::Max)? <= 1;
        Ok(if is_short { Problems::NONE } else { problem::unique_items_added() })
    }

    pub(super) fn check_contains(
        &mut self,
        case: &Case<'a>,
        reader: Subschema<'a>,
        contains: &Contains,
    ) -> Bounded<Problems> {
        let wanted = reader.at(contains.schema);
        let mut has_enough = self.matching_items(case, wanted)? >= contains.min;
        let mut has_few_enough = self.size(case, Kind::Array, Side::Max)? <= contains.max;
        for (schema, node) in case.nodes() {
            let Node::Contains(writer) = node else { continue };
            let counted = schema.at(writer.schema);
            has_enough |= writer.min >= contains.min && self.implies(vec![counted], wanted)?;
            has_few_enough |= writer.max <= contains.max && self.implies(vec![wanted], counted)?;
        }
        Ok(if has_enough && has_few_enough { Problems::NONE } else { problem::contains_changed() })
    }

    /// Returns how many items of every array of the case are certain to satisfy `wanted`.
    fn matching_items(&mut self, case: &Case<'a>, wanted: Subschema<'a>) -> Bounded<u64> {
        let length_min = self.size(case, Kind::Array, Side::Min)?;
        let rest = prefix_length(case);
        let mut count = 0;
        for index in (0..=rest).take_while(|index| (*index as u64) < length_min) {
            let schemas = self.item_schemas(case, index)?;
            if self.implies(schemas, wanted)? {
                count += if index < rest { 1 } else { length_min - rest as u64 };
            }
        }
        Ok(count)
    }

    /// Whether an item that satisfies all of `premises` satisfies `conclusion`.
    fn implies(
        &mut self,
        premises: Vec<Subschema<'a>>,
        conclusion: Subschema<'a>,
    ) -> Bounded<bool> {
        Ok(self.check_value(premises, Kinds::ALL, conclusion, Defaults::Ignore)?.is_empty())
    }
}
