//! Quotes names for display and for commands that a user pastes into a shell.
//!
//! Clients choose these names, so they may contain shell syntax and terminal escape sequences.

use std::borrow::Cow;
use std::fmt::Write;

/// Quotes `text` as one shell word. Unprintable characters become escapes within `$'...'`
/// (POSIX.1-2024).
pub fn quote(text: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-:/@=,+".contains(c);
    // Z shell expands a leading `=`.
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.into();
    }
    if text.chars().all(is_printable) {
        return format!("'{}'", text.replace('\'', r"'\''")).into();
    }
    let mut quoted = "$'".to_owned();
    for c in text.chars() {
        if is_printable(c) && !r"\'!".contains(c) {
            quoted.push(c);
            continue;
        }
        for byte in c.encode_utf8(&mut [0; 4]).bytes() {
            // Writing to a string cannot fail.
            let _ = write!(quoted, "\\{byte:03o}");
        }
    }
    (quoted + "'").into()
}

/// Returns a command line whose first argument is `name`. `rest` is empty or starts with a space, and
/// holds the other arguments before any options. A name that looks like an option follows `--`.
#[doc(hidden)]
pub fn command(command: &str, name: &str, rest: &str) -> String {
    let quoted = quote(name);
    if !name.starts_with('-') {
        return format!("{command} {quoted}{rest}");
    }
    let (arguments, options) = rest.split_at(rest.find(" -").unwrap_or(rest.len()));
    format!("{command}{options} -- {quoted}{arguments}")
}

/// Returns a command line without options. Its `arguments` follow `--` if one looks like an option.
#[doc(hidden)]
pub fn with_arguments(command: &str, arguments: &[&str]) -> String {
    let separator = if arguments.iter().any(|it| it.starts_with('-')) { " --" } else { "" };
    let quoted = Vec::from_iter(arguments.iter().map(|it| quote(it)));
    format!("{command}{separator} {}", quoted.join(" "))
}

/// Returns an option with its value, which follows `=` if it looks like an option itself.
#[doc(hidden)]
pub fn option(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{separator}{}", quote(value))
}

/// Returns `text` unchanged if it is printable, and quoted otherwise.
pub fn printable(text: &str) -> Cow<'_, str> {
    if text.chars().all(is_printable) { text.into() } else { quote(text) }
}

/// Whether a terminal shows `c` literally. `escape_debug` leaves printable Unicode characters
/// unchanged, except quotes and backslashes.
fn is_printable(c: char) -> bool {
    c == ' ' || c.is_ascii_graphic() || c.escape_debug().len() == 1
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn name_that_looks_like_an_option_follows_the_options() {
        assert_eq!(command("trim", "a b", " -p 1"), "trim 'a b' -p 1");
        assert_eq!(command("trim", "-a", " -p 1"), "trim -p 1 -- -a");
        assert_eq!(command("register", "-a", " FILE --type x"), "register --type x -- -a FILE");
        assert_eq!(command("delete", "--all", ""), "delete -- --all");
        assert_eq!(with_arguments("may", &["ada", "a b"]), "may ada 'a b'");
        assert_eq!(with_arguments("may", &["ada", "-a"]), "may -- ada -a");
        assert_eq!([option("--to", "-1"), option("--to", "a b")], ["--to=-1", "--to 'a b'"]);
    }

    #[test]
    fn quoted_arguments_round_trip_through_a_shell() {
        let texts =
            ["", "a.b", "*", "it's", "$(id) `id` \\ \"", "a\nb'\\7\n", "\u{1b}[2J!", "é\u{202e}1"];
        for text in texts {
            let quoted = quote(text);
            assert!(quoted.chars().all(is_printable), "{quoted:?}");
            let script = format!("printf %s {quoted}");
            let output = Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), text, "{script}");
        }
    }
}
