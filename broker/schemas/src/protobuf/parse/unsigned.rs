//! Restores the unsigned values of custom options. Java has only signed integers, so it prints a
//! `uint32` of 4294967295 as -1.

use prost_reflect::{DescriptorPool, Kind};
use prost_types::UninterpretedOption;

use super::literal::Literal;

/// Replaces the negative numbers that an option gives to unsigned fields. Its name is resolved.
pub(super) fn restore(pool: &DescriptorPool, option: &mut UninterpretedOption) {
    let Some(kind) = kind_of(pool, option) else { return };
    if let Some(number) = option.negative_int_value.and_then(|it| reinterpret(&kind, it)) {
        (option.negative_int_value, option.positive_int_value) = (None, Some(number));
    } else if option.aggregate_value().contains('-')
        && let Some(mut value) = Literal::of(option)
        && restore_literal(&kind, &mut value)
    {
        let text = value.to_string();
        let members = text.strip_circumfix('{', '}');
        option.aggregate_value = members.map(str::to_owned);
    }
}

fn kind_of(pool: &DescriptorPool, option: &UninterpretedOption) -> Option<Kind> {
    let (first, rest) = option.name.split_first()?;
    let extension = pool.get_extension_by_name(first.name_part.strip_prefix('.')?)?;
    rest.iter().try_fold(extension.kind(), |kind, part| member_kind(&kind, &part.name_part))
}

fn member_kind(parent: &Kind, name: &str) -> Option<Kind> {
    Some(parent.as_message()?.get_field_by_name(name)?.kind())
}

/// Returns whether the value changed.
fn restore_literal(kind: &Kind, value: &mut Literal) -> bool {
    let mut has_changed = false;
    match value {
        Literal::Scalar(text) => {
            if let Some(number) = text.parse::<i64>().ok().and_then(|it| reinterpret(kind, it)) {
                *text = number.to_string();
                has_changed = true;
            }
        }
        Literal::List(items) => {
            for item in items {
                has_changed |= restore_literal(kind, item);
            }
        }
        Literal::Message(members) => {
            for (name, member) in members {
                if let Some(kind) = member_kind(kind, name) {
                    has_changed |= restore_literal(&kind, member);
                }
            }
        }
    }
    has_changed
}

/// Returns the unsigned value that has the bits of a negative number, if `kind` is unsigned.
fn reinterpret(kind: &Kind, number: i64) -> Option<u64> {
    match kind {
        _ if number >= 0 => None,
        Kind::Uint32 | Kind::Fixed32 => Some(i32::try_from(number).ok()?.cast_unsigned().into()),
        Kind::Uint64 | Kind::Fixed64 => Some(number.cast_unsigned()),
        _ => None,
    }
}
