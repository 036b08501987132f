//! Parses the syntax of a Kafka client's properties file, and of its `sasl.jaas.config`.
//!
//! Any part of such a file may be a secret, so errors never quote it.

use std::collections::BTreeMap;
use std::str::Chars;

use highwater_wire::typed;

#[derive(Clone)]
pub(super) struct Property {
    pub(super) name: String,
    /// Trimmed, as Kafka's clients do.
    pub(super) value: String,
    /// The line in which it starts.
    pub(super) line: usize,
}

impl Property {
    /// Completes an error whose predicate is `why`.
    pub(super) fn error(&self, why: impl std::fmt::Display) -> String {
        format!("line {}: {} {why}", self.line, self.shown_name().unwrap_or("a property"))
    }

    /// Returns the name, unless it may be the rest of a secret whose line was broken.
    pub(super) fn shown_name(&self) -> Option<&str> {
        let is_legal = |c: char| c.is_ascii_lowercase() || c == '.' || c == '_';
        let is_usual = self.name.contains('.') && self.name.chars().all(is_legal);
        ((is_usual && self.name.len() <= 80) || self.name == "acks").then_some(&self.name)
    }
}

/// Decodes a file like any other, or else as Latin-1, which is the encoding that Java expects.
pub(in crate::config) fn decode(content: &[u8]) -> Result<String, String> {
    let is_latin_1 = !content.contains(&0) && !content.starts_with(b"\xef\xbb\xbf");
    typed::text(content).or_else(|why| match is_latin_1 {
        true => Ok(content.iter().copied().map(char::from).collect()),
        false => Err(why),
    })
}

/// Parses the format of `java.util.Properties`, in which the last value of a name applies.
///
/// librdkafka's tools know neither escapes nor continuation lines, so a backslash is literal in a
/// file that has their `sasl.password`.
pub(super) fn parse(text: &str) -> Result<BTreeMap<String, Property>, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let has = |name: &str| text.lines().any(|line| line.trim_start().starts_with(name));
    let has_escapes = has("sasl.jaas.config") || !has("sasl.password");
    let is_continued = |line: &str| {
        has_escapes && !(line.len() - line.trim_end_matches('\\').len()).is_multiple_of(2)
    };
    let mut properties = BTreeMap::new();
    let mut lines = text.lines().map(str::trim).zip(1..);
    while let Some((mut part, line)) = lines.next() {
        if part.is_empty() || part.starts_with(['#', '!']) {
            continue;
        }
        let mut joined = String::new();
        while is_continued(part) {
            joined.push_str(&part[..part.len() - 1]);
            part = lines.next().map_or("", |(next, _)| next);
        }
        joined.push_str(part);
        let name_end = joined.find(|c: char| c == '=' || c == ':' || c.is_whitespace());
        let (name, rest) = joined.split_at(name_end.unwrap_or(joined.len()));
        let value = rest.trim_start().strip_prefix(['=', ':']).unwrap_or(rest);
        let value = if has_escapes { unescape(value) } else { Some(value.to_owned()) };
        let value = value.ok_or_else(|| {
            format!("line {line}: invalid \\u escape: write a literal backslash as \\\\")
        })?;
        let property = Property { name: name.to_owned(), value: value.trim().to_owned(), line };
        properties.insert(name.to_owned(), property);
    }
    // Quotes may be part of a password, but not of these. Their file quotes as a shell does.
    let is_quoted = ["bootstrap.servers", "security.protocol", "sasl.username"]
        .iter()
        .filter_map(|name| properties.get(*name))
        .any(|property| property.value.starts_with(['"', '\'']));
    if is_quoted {
        for property in properties.values_mut() {
            let unquoted = typed::value(&property.value).to_owned();
            property.value = unquoted;
        }
    }
    Ok(properties)
}

fn unescape(text: &str) -> Option<String> {
    // `\uXXXX` is a UTF-16 code unit, and may be half of a character.
    let mut units = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c == '\\' && chars.as_str().starts_with('u') {
            let (digits, rest) = chars.as_str()[1..].split_at_checked(4)?;
            units.push(u16::from_str_radix(digits, 16).ok()?);
            chars = rest.chars();
        } else {
            let c = if c == '\\' { escaped(&mut chars)? } else { c };
            units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
        }
    }
    String::from_utf16(&units).ok()
}

/// Reads the character after a backslash.
fn escaped(chars: &mut Chars<'_>) -> Option<char> {
    chars.next().map(|c| match c {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'f' => '\x0c',
        c => c,
    })
}

/// A JAAS entry: `CLASS FLAG NAME=VALUE ...;`.
pub(super) struct Login {
    /// The name of the class, without its package.
    pub(super) module: String,
    pub(super) options: BTreeMap<String, String>,
}

impl Login {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (class, rest) = token(skip_blanks(text))?;
        let (flag, mut rest) = token(rest)?;
        let flags = ["required", "requisite", "sufficient", "optional"];
        flags.iter().find(|known| known.eq_ignore_ascii_case(&flag))?;
        let mut options = BTreeMap::new();
        while !skip_blanks(rest.trim_prefix(';')).is_empty() {
            let (name, after_name) = token(rest)?;
            let (value, after_value) = token(after_name.strip_prefix('=')?.trim_start())?;
            options.insert(name, value);
            rest = after_value;
        }
        Some(Self { module: class.rsplit('.').next()?.to_owned(), options })
    }
}

/// Skips spaces and comments.
fn skip_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let comment = match text.split_at_checked(2) {
            Some(("//", rest)) => Some(rest.split_once('\n').unwrap_or_default()),
            Some(("/*", rest)) => rest.split_once("*/"),
            _ => None,
        };
        let Some((_, rest)) = comment else { return text };
        text = rest;
    }
}

/// Reads the character after a backslash in a quoted string, as `java.io.StreamTokenizer` does.
fn jaas_escaped(chars: &mut Chars<'_>) -> Option<char> {
    let text = chars.as_str();
    let digits_max = if text.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
    let digits = text.bytes().take(digits_max).take_while(|it| (b'0'..=b'7').contains(it)).count();
    if digits > 0 {
        *chars = text[digits..].chars();
        return u8::from_str_radix(&text[..digits], 8).ok().map(char::from);
    }
    escaped(chars).map(|c| match c {
        'a' => '\x07',
        'b' => '\x08',
        'v' => '\x0b',
        c => c,
    })
}

/// Splits off a word or a quoted string, and the spaces and comments after it.
fn token(text: &str) -> Option<(String, &str)> {
    let mut chars = text.chars();
    let quote = chars.next()?;
    if !matches!(quote, '"' | '\'') {
        let end = text.find(|c: char| c == '=' || c == ';' || c.is_whitespace());
        let (word, rest) = text.split_at(end.unwrap_or(text.len()));
        // A typographic quote would silently become part of a password.
        let is_word = !word.is_empty() && !word.starts_with(['“', '”', '‘', '’', '„']);
        return is_word.then(|| (word.to_owned(), skip_blanks(rest)));
    }
    let mut content = String::new();
    loop {
        match chars.next()? {
            c if c == quote => return Some((content, skip_blanks(chars.as_str()))),
            '\\' => content.push(jaas_escaped(&mut chars)?),
            c => content.push(c),
        }
    }
}
