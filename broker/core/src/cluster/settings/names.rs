//! Validates user-chosen names, which appear in file names, metrics and URLs.

use highwater_wire::typed::excerpt;

use crate::error::{Argument, BrokerError};

const TOPIC_NAME_BYTES_MAX: usize = 249;

/// The error for a name with an illegal character.
pub(crate) const ILLEGAL_CHARACTER_MESSAGE: &str =
    "only letters, digits, '.', '_' and '-' are allowed";

/// Whether a byte is allowed in the name of a topic, service or instance.
pub fn is_legal(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"._-".contains(&byte)
}

/// Checks that a topic name has 1 to 249 letters, digits, '.', '_' or '-', and is not `.` or `..`.
pub fn check_topic_name(name: &str) -> Result<(), BrokerError> {
    let why = if name.is_empty() {
        "must not be empty".to_owned()
    } else if name.len() > TOPIC_NAME_BYTES_MAX {
        format!("is {} bytes long; the maximum is {TOPIC_NAME_BYTES_MAX}", name.len())
    } else if name == "." || name == ".." {
        "'.' and '..' are not valid topic names".to_owned()
    } else if !name.bytes().all(is_legal) {
        ILLEGAL_CHARACTER_MESSAGE.to_owned()
    } else {
        return Ok(());
    };
    Err(Argument::TopicName.error_for(excerpt(name), why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_names_are_safe_in_paths_and_metrics() {
        for good in ["orders", "a.b_c-D9", "__internal", "...", &"x".repeat(249)] {
            assert!(check_topic_name(good).is_ok(), "{good}");
        }
        for bad in ["", ".", "..", "a/b", "a b", "a\0", "ä", &"x".repeat(250)] {
            assert_eq!(
                check_topic_name(bad).unwrap_err().reason().as_str(),
                "INVALID_ARGUMENT",
                "{bad}"
            );
        }
        let long = check_topic_name(&"x".repeat(20 << 10)).unwrap_err().to_string();
        assert!(long.len() < 300 && long.contains("20480 bytes"), "{long}");
    }
}
