//! Reads numbers with a decimal point, as in `1,234.5`, or with a decimal comma, as in `1.234,5`.

use serde::de::IgnoredAny;

use crate::args::DecimalSeparator;

pub(super) const AMBIGUOUS: &str =
    "a number with one reading; choose --decimal-separator point or --decimal-separator comma";

/// What locales put between groups of three digits, apart from the other separator.
const GROUP_MARKS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];

/// The decimal separator of a file, which is the same for all its numbers.
pub(super) struct Decimals {
    known: Option<DecimalSeparator>,
    /// Whether commas separate the columns. Locales with decimal commas do not write such files.
    suggests_point: bool,
    /// Whether a number was read with a decimal point for that reason alone.
    has_assumed_point: bool,
}

impl Decimals {
    pub(super) fn new(chosen: Option<DecimalSeparator>, has_comma_separator: bool) -> Self {
        Self { known: chosen, suggests_point: has_comma_separator, has_assumed_point: false }
    }

    pub(super) fn known(&self) -> Option<DecimalSeparator> {
        self.known
    }

    /// Adopts the separator of the first number that shows one, unless earlier ones had another.
    pub(super) fn learn(&mut self, number: &str) {
        let unless_assumed =
            |shown| if self.has_assumed_point { DecimalSeparator::Point } else { shown };
        self.known = self.known.or_else(|| separator_of(number).map(unless_assumed));
    }

    /// Returns the separator with which to read the next number.
    pub(super) fn choose(&mut self, number: &str) -> Option<DecimalSeparator> {
        self.learn(number);
        if self.known.is_some() || !self.suggests_point || number.contains(',') {
            return self.known;
        }
        self.has_assumed_point |= number.contains('.');
        Some(DecimalSeparator::Point)
    }
}

/// Returns the separator of a number that shows it beyond doubt.
fn separator_of(text: &str) -> Option<DecimalSeparator> {
    if !text.contains([',', '.']) || is_ambiguous(text) {
        return None;
    }
    let separators = [DecimalSeparator::Point, DecimalSeparator::Comma];
    separators.into_iter().find(|separator| to_json(text, Some(*separator)).is_ok())
}

/// Whether a number's only separator may as well mark its thousands, as in `1.234` and `1,234`.
fn is_ambiguous(text: &str) -> bool {
    let parts = text.trim_start_matches('-').split_once([',', '.']);
    parts.is_some_and(|(first, rest)| is_first_group(first) && is_group(rest))
}

fn is_first_group(text: &str) -> bool {
    (1..=3).contains(&text.len()) && !text.starts_with('0') && is_digits(text)
}

fn is_group(text: &str) -> bool {
    text.len() == 3 && is_digits(text)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Converts a number, and keeps all its digits. The error is what was expected.
pub(super) fn to_json(
    text: &str,
    separator: Option<DecimalSeparator>,
) -> Result<String, &'static str> {
    match separator {
        None if is_ambiguous(text) => Err(AMBIGUOUS),
        None => to_json(text, separator_of(text).or(Some(DecimalSeparator::Point))),
        Some(DecimalSeparator::Point) => plain(text, '.', ',').ok_or(
            "a number such as -1234.5, without leading zeros or a unit; --decimal-separator comma \
             reads -1.234,5",
        ),
        Some(DecimalSeparator::Comma) => plain(text, ',', '.').ok_or(
            "a number such as -1.234,5, without leading zeros or a unit; --decimal-separator point \
             reads -1234.5",
        ),
    }
}

/// Returns a number with a decimal point, and without marks between groups of three digits.
fn plain(text: &str, decimal: char, other: char) -> Option<String> {
    let (whole, fraction) = text.split_at(text.find(decimal).unwrap_or(text.len()));
    let mark = whole.chars().find(|it| GROUP_MARKS.contains(it)).unwrap_or(other);
    if let Some((first, rest)) = whole.trim_start_matches('-').split_once(mark)
        && !(is_first_group(first) && rest.split(mark).all(is_group))
    {
        return None;
    }
    Some(whole.replace(mark, "") + &fraction.replace(decimal, ".")).filter(|it| is_json(it))
}

fn is_json(text: &str) -> bool {
    text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_one_file_are_never_read_with_different_separators() {
        let read = |has_comma_separator, numbers: [&str; 2]| {
            let mut decimals = Decimals::new(None, has_comma_separator);
            numbers.map(|it| to_json(it, decimals.choose(it)).unwrap_or("error".into()))
        };
        assert_eq!(read(true, ["1.250", "4,50"]), ["1.250", "error"]);
        assert_eq!(read(true, ["1.250", "1,250"]), ["1.250", "error"]);
        assert_eq!(read(true, ["4,50", "1.250"]), ["4.50", "1250"]);
        assert_eq!(read(true, ["7", "4,50"]), ["7", "4.50"]);
        assert_eq!(read(false, ["4.50", "4,50"]), ["4.50", "error"]);
    }

    #[test]
    fn number_is_read_only_as_its_separator_allows() {
        let separators = [None, Some(DecimalSeparator::Point), Some(DecimalSeparator::Comma)];
        for (text, expected) in [
            ("-12", [Some("-12"); 3]),
            ("4.50", [Some("4.50"), Some("4.50"), None]),
            ("4,50", [Some("4.50"), None, Some("4.50")]),
            ("1.234", [None, Some("1.234"), Some("1234")]),
            ("-1,234", [None, Some("-1234"), Some("-1.234")]),
            ("0.234", [Some("0.234"), Some("0.234"), None]),
            ("-1.234.567,5", [Some("-1234567.5"), None, Some("-1234567.5")]),
            ("1,5E+10", [Some("1.5E+10"), None, Some("1.5E+10")]),
            ("1,234.5", [Some("1234.5"), Some("1234.5"), None]),
            ("1,234,567", [Some("1234567"), Some("1234567"), None]),
            ("1\u{a0}234,567", [Some("1234.567"), None, Some("1234.567")]),
            ("1'234", [Some("1234"); 3]),
            ("12,34,567", [None; 3]),
            ("31.12.2027", [None; 3]),
            ("007", [None; 3]),
        ] {
            let read = separators.map(|separator| to_json(text, separator).ok());
            assert_eq!(read.each_ref().map(Option::as_deref), expected, "{text}");
        }
    }
}
