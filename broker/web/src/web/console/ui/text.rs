//! Human-readable formatting of numbers, sizes and times, and escaping for URLs and shells.
//!
//! HTML escaping is left to the templates.

use std::fmt::Display;

use highwater_wire::quantity::format_duration;
pub(in crate::web) use highwater_wire::quantity::format_size as size;
pub(in crate::web) use highwater_wire::timestamp::rfc3339;
use maud::{Html, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters to percent-encode: all except the unreserved ones of RFC 3986.
pub(in crate::web) const URL_ENCODE_SET: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Percent-encodes a name for a URL.
pub(in crate::web) fn url_encode(name: &str) -> String {
    utf8_percent_encode(name, URL_ENCODE_SET).to_string()
}

/// Formats `1204331` as `1,204,331`.
pub(in crate::web) fn number(number: impl Display) -> String {
    let digits = number.to_string();
    let (sign, digits) = digits.split_at(usize::from(digits.starts_with('-')));
    let mut text = sign.to_owned();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats `1204.3` as `1,204`.
pub(in crate::web) fn rounded(value: f64) -> String {
    number(format!("{value:.0}"))
}

/// Formats a count with its noun: `1 event`, `2 events`.
pub(in crate::web) fn count(count: i64, noun: &str) -> String {
    format!("{} {noun}{}", number(count), if count == 1 { "" } else { "s" })
}

/// Shown in place of a value from a leader that did not respond.
pub(in crate::web) const UNKNOWN: &str = "unknown";

/// A number, or [`UNKNOWN`].
pub(in crate::web) fn number_if_known(value: Option<i64>) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), number)
}

/// Formats a sum over partitions, marking it as incomplete if `unknown_partitions` is not zero.
pub(in crate::web) fn partial_sum<T: Default + PartialEq>(
    sum: T,
    unknown_partitions: usize,
    format_value: impl Fn(T) -> String,
) -> String {
    match unknown_partitions {
        0 => format_value(sum),
        _ if sum == T::default() => UNKNOWN.to_owned(),
        _ => format!("at least {}", format_value(sum)),
    }
}

/// Formats `90061000` as `1d 1h`, with at most two units.
pub(in crate::web) fn duration(ms: i64) -> String {
    u64::try_from(ms).map_or_else(|_| format!("{ms} ms"), |ms| format_duration(ms, 2))
}

/// Renders a timestamp in UTC. The browser converts it to the zone that the user has chosen.
pub(in crate::web) fn timestamp(ms: i64) -> Html {
    let rfc3339 = rfc3339(ms);
    html! { time datetime=(rfc3339) { (rfc3339.replace('T', " ").replace('Z', " UTC")) } }
}

/// Truncates `text` to `chars_max` characters and an ellipsis.
pub(in crate::web) fn excerpt(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_sizes_and_times_are_formatted() {
        assert_eq!([number(0), number(-1_234), number(1_204_331)], ["0", "-1,234", "1,204,331"]);
        assert_eq!([count(1, "event"), count(1_000, "event")], ["1 event", "1,000 events"]);
        assert_eq!([size(5), size(1536), size(u64::MAX)], ["5 B", "1.5 KiB", "16.0 EiB"]);
        assert_eq!(
            [duration(7), duration(90_061_000), duration(3_600_000)],
            ["7 ms", "1d 1h", "1h"]
        );
        assert!(
            timestamp(1_357_034_400_250).into_string().contains(">2013-01-01 10:00:00.250 UTC<")
        );
        assert_eq!([excerpt("größe", 3), excerpt("abc", 3)], ["grö…", "abc"]);
    }

    #[test]
    fn names_are_escaped_for_urls() {
        assert_eq!(url_encode("a/b?c=1&<d>#é"), "a%2Fb%3Fc%3D1%26%3Cd%3E%23%C3%A9");
    }
}
