//! Translates the cron expressions of crontab, Quartz and EventBridge into the form that is stored.
//!
//! The stored form is what `croner` parses, so every release gives it the same meaning.

use super::validation::invalid;
use crate::error::BrokerError;

const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
const MONTHS: [&str; 12] =
    ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];

/// The values of a field. `names` begin at `first`.
struct Field {
    first: usize,
    last: usize,
    names: &'static [&'static str],
}

/// From the second to the day of the week.
const FIELDS: [Field; 6] = [
    Field { first: 0, last: 59, names: &[] },
    Field { first: 0, last: 59, names: &[] },
    Field { first: 0, last: 23, names: &[] },
    Field { first: 1, last: 31, names: &[] },
    Field { first: 1, last: 12, names: &MONTHS },
    WEEKDAY,
];
const WEEKDAY: Field = Field { first: 0, last: 6, names: &WEEKDAYS };

/// Returns the stored form of an expression. It leaves what it does not recognize to the parser.
pub(super) fn translate(text: &str) -> Result<String, BrokerError> {
    let text = text.trim();
    if text.starts_with("rate(") {
        return Err(error(text, "a rate is an interval; set 'every' instead of 'cron'"));
    }
    if text.starts_with("CRON_TZ=") || text.starts_with("TZ=") {
        return Err(error(text, "set the time zone separately, with 'time_zone'"));
    }
    if text.to_ascii_uppercase().contains(" L-") {
        return Err(error(text, "a day before the last (L-N) is not supported, only L and LW"));
    }
    let inner = text.strip_circumfix("cron(", ')').unwrap_or(text);
    let mut fields: Vec<String> = inner.split_whitespace().map(str::to_owned).collect();
    // Quartz and EventBridge need `?` in one day field, which shows that the last field is the year.
    if let [_, _, day, _, weekday, year] | [_, _, _, day, _, weekday, year] = &mut fields[..]
        && (day == "?" || weekday == "?")
    {
        if year != "*" {
            return Err(error(text, "the year must be *; cancel the schedule when it should end"));
        }
        *weekday = name_quartz_weekdays(weekday)
            .ok_or_else(|| error(text, "with a year, weekdays are 1 (SUN) to 7 (SAT)"))?;
        fields.pop();
    }
    // Unwrapping a range of weekdays would give its numbers one of their two meanings.
    if fields
        .last()
        .is_some_and(|days| days.split(',').any(|it| WEEKDAY.unwrap_range(it).is_some()))
    {
        check_unambiguous(&fields.join(" "))?;
    }
    for (field, values) in fields.iter_mut().rev().zip(FIELDS.iter().rev()) {
        let unwrap = |item: &str| values.unwrap_range(item).unwrap_or_else(|| item.to_owned());
        *field = field.split(',').map(unwrap).collect::<Vec<_>>().join(",");
    }
    // crontab needs both day fields to match if one begins with `*`, which `+` tells the parser.
    if let [.., day, _, weekday] = &mut fields[..]
        && (day.starts_with("*/") || weekday.starts_with("*/"))
        && [&day, &weekday].iter().all(|field| !matches!(field.as_str(), "*" | "?"))
        && !weekday.starts_with('+')
    {
        weekday.insert(0, '+');
    }
    Ok(fields.join(" "))
}

/// Fails for a stored form that means other days in Quartz than in Spring, which share its syntax.
pub(super) fn check_unambiguous(text: &str) -> Result<(), BrokerError> {
    let [_, _, _, "?", _, weekday] = text.split(' ').collect::<Vec<_>>()[..] else {
        return Ok(());
    };
    let why = "Quartz and Spring count weekdays from different days; write them as names";
    match name_quartz_weekdays(weekday) {
        Some(named) if named != weekday => {
            Err(error(text, &format!("{why}, which for Quartz is '{}'", named.escape_debug())))
        }
        // Quartz has no weekday 0.
        Some(_) | None => Ok(()),
    }
}

/// Replaces the numbers of weekdays, from 1 for Sunday, by names. Returns `None` for other numbers.
fn name_quartz_weekdays(field: &str) -> Option<String> {
    let name_item = |item: &str| {
        if item.eq_ignore_ascii_case("L") {
            return Some("SAT".to_owned());
        }
        let (days, suffix) = item.split_at(item.find(['/', '#', 'L', 'l']).unwrap_or(item.len()));
        // Spring would start these steps on Monday.
        let days =
            if days == "*" && suffix.starts_with('/') && suffix != "/1" { "SUN-SAT" } else { days };
        let name = |day| match str::parse::<usize>(day) {
            Ok(number) => WEEKDAYS.get(number.checked_sub(1)?).copied(),
            Err(_) => Some(day),
        };
        let named = days.split('-').map(name).collect::<Option<Vec<_>>>()?.join("-");
        // The parser would continue to Sunday, which is the first day in Quartz.
        let is_open = suffix.starts_with('/') && days.parse::<usize>().is_ok();
        Some(format!("{named}{}{suffix}", if is_open { "-SAT" } else { "" }))
    };
    Some(field.split(',').map(name_item).collect::<Option<Vec<_>>>()?.join(","))
}

impl Field {
    /// Rewrites a range that wraps around, such as `22-2`. Returns `None` for anything else.
    fn unwrap_range(&self, item: &str) -> Option<String> {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let (start, end) = range.split_once('-')?;
        let step = step.parse().ok().filter(|step| *step > 0)?;
        // The parser reads this Sunday as 7.
        if end.eq_ignore_ascii_case("SUN") {
            return None;
        }
        let (start, end) = (self.value(start)?, self.value(end)?);
        if start <= end {
            return None;
        }
        let values = (start..=self.last).chain(self.first..=end).step_by(step);
        if step == 1 && self.names.is_empty() {
            return Some(format!("{start}-{},{}-{end}", self.last, self.first));
        }
        let spell = |value: usize| match self.names.get(value - self.first) {
            Some(name) => (*name).to_owned(),
            None => value.to_string(),
        };
        Some(values.map(spell).collect::<Vec<_>>().join(","))
    }

    fn value(&self, text: &str) -> Option<usize> {
        match self.names.iter().position(|name| name.eq_ignore_ascii_case(text)) {
            Some(index) => Some(self.first + index),
            None => text.parse().ok().filter(|value| (self.first..=self.last).contains(value)),
        }
    }
}

pub(super) fn error(text: &str, why: &str) -> BrokerError {
    invalid("cron", format!("'{}' is not valid: {why}", text.escape_debug()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dialects_are_translated_once() {
        for (text, stored) in [
            ("cron(0 12 * * ? *)", "0 12 * * ?"),
            ("15 10 ? * 2-6 *", "15 10 ? * MON-FRI"),
            ("0 15 10 ? * 6L,1#3,2/2 *", "0 15 10 ? * FRIL,SUN#3,MON-SAT/2"),
            ("0 0 ? * 6-2 *", "0 0 ? * FRI,SAT,SUN,MON"),
            ("0 0 9 ? * */2 *", "0 0 9 ? * SUN-SAT/2"),
            ("0 0 ? * L *", "0 0 ? * SAT"),
            ("0 22-2,12 * nov-feb FRI-MON", "0 22-23,0-2,12 * NOV,DEC,JAN,FEB FRI,SAT,SUN,MON"),
            ("50-10/10 0 0 28-3 * *", "50,0,10 0 0 28-31,1-3 * *"),
            ("0 9 */2 * MON", "0 9 */2 * +MON"),
            ("0 9 1-7 * */7", "0 9 1-7 * +*/7"),
        ] {
            assert_eq!(translate(text).unwrap(), stored);
            assert_eq!(translate(stored).unwrap(), stored);
            check_unambiguous(stored).unwrap();
        }
    }

    #[test]
    fn expressions_of_crontab_and_spring_are_unchanged() {
        let texts = [
            "0 0 13 * 5",
            "0 9 */2 * *",
            "0 9 * * SAT-SUN",
            "0 9 ? * 1-5",
            "0 0 9 ? * 0-4",
            "@daily",
        ];
        for text in texts {
            assert_eq!(translate(text).unwrap(), text);
            check_unambiguous(text).unwrap();
        }
    }

    #[test]
    fn errors_explain_the_difference() {
        for (text, advice) in [
            ("0 15 10 ? * 2-6", "for Quartz is 'MON-FRI'"),
            ("0 15 10 ? * 6#3", "for Quartz is 'FRI#3'"),
            ("0 15 10 ? * 6-2", "for Quartz is 'FRI-MON'"),
            ("0 0 9 ? * */2", "for Quartz is 'SUN-SAT/2'"),
            ("0 12 * * ? 2030", "the year must be *"),
            ("0 12 ? * 0 *", "1 (SUN) to 7 (SAT)"),
            ("0 0 0 L-3 * ?", "(L-N) is not supported"),
            ("CRON_TZ=UTC 0 9 * * *", "with 'time_zone'"),
            ("rate(5 minutes)", "set 'every'"),
        ] {
            let error = translate(text).and_then(|stored| check_unambiguous(&stored)).unwrap_err();
            assert!(error.to_string().contains(advice), "{error}");
        }
    }
}
