//! Checks that no code branches on the text of a message, so that messages can be reworded.
//!
//! The check is a heuristic: it finds string searches in values with the usual names of messages.

use crate::architecture::{File, assert_no_problems, before_tests, code, files, is_test_file};

const MESSAGES: [&str; 6] = ["message", "message()", "what", "why", "to_string()", "detail"];
const SEARCHES: [&str; 7] =
    ["contains", "starts_with", "ends_with", "find", "split_once", "strip_prefix", "strip_suffix"];

/// Files whose `message` variables hold SCRAM protocol data, not human-readable text.
const EXEMPT: [&str; 1] = ["broker/core/src/access/secrets.rs"];

fn searches_a_message(line: &str) -> bool {
    let is_message = |value: &str| MESSAGES.iter().any(|name| value.ends_with(name));
    line.match_indices('"').any(|(quote, _)| {
        let before = &line[..quote];
        let compared = before.strip_suffix(" == ").or_else(|| before.strip_suffix(" != "));
        let call = before.strip_suffix('(').and_then(|call| call.rsplit_once('.'));
        let searched = call.filter(|(_, method)| SEARCHES.contains(method)).map(|(value, _)| value);
        compared.or(searched).is_some_and(is_message)
    })
}

fn violations(file: &File) -> Vec<String> {
    if is_test_file(&file.path) || EXEMPT.contains(&file.path.as_str()) {
        return Vec::new();
    }
    before_tests(&file.text)
        .filter(|(_, line)| searches_a_message(code(line)))
        .map(|(number, _)| format!("{}:{number}: branch on a type, not on text", file.path))
        .collect()
}

#[test]
fn no_code_branches_on_message_text() {
    assert_no_problems(files(&[".rs"]).iter().flat_map(violations).collect());
}

#[test]
fn searches_in_messages_are_recognised() {
    assert!(searches_a_message(r#"Overloaded { what, .. } if what.contains("(limits.")"#));
    assert!(searches_a_message(r#"if status.message() == "not found" {"#));
    assert!(!searches_a_message(r#"if reason == "NOT_LEADER" {"#));
}
