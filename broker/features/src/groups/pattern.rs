//! The regular expressions with which KIP-848 members subscribe to topics.
//!
//! Kafka uses RE2 syntax, and matches whole names.

use regex_lite::{Regex, RegexBuilder};

/// Maximum length of a pattern.
const PATTERN_BYTES_MAX: usize = 4 << 10;
/// Maximum size of a compiled pattern, which also bounds the time to match a name.
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// Compiles a pattern that must match a whole name, or returns why it is invalid.
pub fn compile(pattern: &str) -> Result<Regex, String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("it is longer than {PATTERN_BYTES_MAX} bytes"));
    }
    let build = |pattern: &str| {
        let compiled = RegexBuilder::new(pattern).size_limit(COMPILED_BYTES_MAX).build();
        compiled.map_err(|error| error.to_string())
    };
    let pattern = expand_quotes(pattern);
    // Check it alone first: `a)|(b` would be valid inside the group.
    build(&pattern)?;
    build(&format!("^(?:{pattern})$"))
}

/// Replaces `\Q...\E`, which Java's `Pattern.quote` produces, with escaped text.
fn expand_quotes(pattern: &str) -> String {
    let (mut expanded, mut rest) = (String::new(), pattern);
    while let Some((before, after)) = rest.split_once('\\') {
        expanded.push_str(before);
        let mut chars = after.chars();
        rest = match chars.next() {
            Some('Q') => {
                let (quoted, rest) =
                    chars.as_str().split_once("\\E").unwrap_or((chars.as_str(), ""));
                expanded.push_str(&regex_lite::escape(quoted));
                rest
            }
            escaped => {
                expanded.push('\\');
                expanded.extend(escaped);
                chars.as_str()
            }
        };
    }
    expanded + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_names() {
        for (pattern, name, is_match) in [
            ("orders", "orders", true),
            ("orders", "orders.eu", false),
            ("a|ab", "ab", true),
            (r"orders\..*", "orders.eu", true),
            // librdkafka joins the patterns of a subscription like this.
            ("(^ord.*)|(^pay.*)", "payments", true),
            (r"\Qorders.\E\w+", "orders.eu", true),
            (r"\Qorders.\E\w+", "orders-eu", false),
            (r"\Qa.b", "a.b", true),
            ("(?i)ORDERS", "orders", true),
        ] {
            assert_eq!(compile(pattern).unwrap().is_match(name), is_match, "{pattern} {name}");
        }
    }

    #[test]
    fn invalid_and_oversized_patterns_are_rejected() {
        for pattern in ["(", "a)|(b", r"a\", "(?=a)", "((a{1000}){1000}){1000}", &"a".repeat(5_000)]
        {
            assert!(compile(pattern).is_err(), "{pattern}");
        }
    }
}
