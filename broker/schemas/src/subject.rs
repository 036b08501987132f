//! The rules for a subject's name, which the broker enforces and an import checks in advance.

/// The maximum size of a subject's name.
const SUBJECT_BYTES_MAX: usize = 1_024;

/// Returns why `subject` is not a valid name, or `None` if it is valid.
pub fn subject_problem(subject: &str) -> Option<String> {
    if subject.is_empty() || subject.len() > SUBJECT_BYTES_MAX {
        Some(format!("it must have 1 to {SUBJECT_BYTES_MAX} bytes"))
    } else if subject.contains(char::is_control) {
        Some("it contains a control character".to_owned())
    } else if subject.starts_with(":.") || subject.starts_with(":*:") {
        Some("schema contexts are not supported".to_owned())
    } else if subject == "." || subject == ".." {
        Some("HTTP clients cannot put it into a URL".to_owned())
    } else {
        None
    }
}
