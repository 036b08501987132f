//! Rewrites a stored cron expression, so that declaring it again gives the same times.
//!
//! Releases up to 0.4.0 stored two forms that the broker now reads differently in a declaration.

use std::time::Duration;

use highwater_client::Recurrence;

/// Returns a rule with the times that the stored `rule` has.
pub(crate) fn redeclarable(rule: Recurrence) -> Recurrence {
    let Some(cron) = rule.cron_expression() else { return rule };
    let mut same = Recurrence::cron(rewrite(cron));
    if let Some(catch_up_ms) = rule.catch_up_ms() {
        same = same.catch_up(Duration::from_millis(catch_up_ms));
    }
    same.time_zone(rule.time_zone_name().unwrap_or_default())
}

fn rewrite(cron: &str) -> String {
    let mut fields: Vec<String> = cron.split(' ').map(str::to_owned).collect();
    let has_seconds = fields.len() == 6;
    let [.., day, _, weekday] = &mut fields[..] else { return cron.to_owned() };
    let is_restricted = |field: &str| !matches!(field, "*" | "?");
    if has_seconds && day == "?" && weekday.contains(|it: char| it.is_ascii_digit()) {
        // The broker would reject this as possibly Quartz's.
        "*".clone_into(day);
    } else if is_restricted(day) && is_restricted(weekday) && !weekday.starts_with('+') {
        // One of the two must match. With a leading `*`, the broker would require both.
        for (field, all) in [(day, "1-31"), (weekday, "0-7")] {
            if field.starts_with("*/") {
                field.replace_range(..1, all);
            }
        }
    }
    fields.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_forms_whose_meaning_has_changed_are_rewritten() {
        let rule = |cron| Recurrence::cron(cron).time_zone("UTC").catch_up(Duration::ZERO);
        for (stored, declared) in [
            ("0 15 10 ? * 2-6", "0 15 10 * * 2-6"),
            ("0 0 */2 * MON", "0 0 1-31/2 * MON"),
            ("0 9 1-7 * */7", "0 9 1-7 * 0-7/7"),
        ] {
            assert_eq!(redeclarable(rule(stored)), rule(declared));
        }
        for stored in ["0 15 10 ? * MON", "0 0 */2 * +MON", "0 0 */2 * *", "@daily"] {
            assert_eq!(redeclarable(rule(stored)), rule(stored));
        }
    }
}
