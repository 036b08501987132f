//! Parses the text of a filter. Text that looks like a comparison but is not a valid one is an
//! error: searching for it literally would find nothing, which the user would take for a result.

mod pasted;

use super::json::{DEPTH_MAX, Scalar, Segment};
use super::needle::Needle;
use super::pattern::Pattern;
use super::{Comparison, Filter, FilterError, Operand, Scope, TYPE_HEADER, Term, Test};

const FILTER_BYTES_MAX: usize = 16 << 10;
/// Every node keeps the filters of all queues in its metadata.
const DELIVERY_FILTER_BYTES_MAX: usize = 1 << 10;
const TERMS_MAX: usize = 64;

/// Phones and word processors replace straight quotes with typographic ones.
const DOUBLE_QUOTES: [char; 4] = ['"', '“', '”', '„'];
const SINGLE_QUOTES: [char; 3] = ['\'', '‘', '’'];
const OPERATOR_CHARACTERS: [char; 5] = ['=', '!', '<', '>', '~'];
/// What may be left over around pasted JSON.
const JSON_PUNCTUATION: [char; 3] = [',', '}', ']'];

#[derive(Clone, Copy)]
enum Operator {
    Contains,
    Lacks,
    Compares(Comparison),
}

/// The operators, each before those that are a prefix of it.
const OPERATORS: [(&str, Operator); 9] = [
    ("!~", Operator::Lacks),
    ("~", Operator::Contains),
    ("!=", Operator::Compares(Comparison::NotEqual)),
    ("==", Operator::Compares(Comparison::Equal)),
    ("=", Operator::Compares(Comparison::Equal)),
    ("<=", Operator::Compares(Comparison::LessOrEqual)),
    ("<", Operator::Compares(Comparison::Less)),
    (">=", Operator::Compares(Comparison::GreaterOrEqual)),
    (">", Operator::Compares(Comparison::Greater)),
];

fn fail<T>(why: impl Into<String>) -> Result<T, FilterError> {
    Err(FilterError(why.into()))
}

/// What a filter is used for.
#[derive(Clone, Copy)]
pub(super) enum Dialect {
    Search,
    /// A search of future events, where a mistake would only show as silence.
    Stream,
    /// Only comparisons of the key and of headers.
    Delivery,
}

/// Parses a filter. An error names the first character of the invalid term, counting from 1.
pub(super) fn filter(text: &str, dialect: Dialect) -> Result<Filter, FilterError> {
    let mut term_start = 0;
    match alternatives(text.trim_end(), dialect, &mut term_start) {
        Ok(alternatives) => Ok(Filter { text: text.trim().to_owned(), alternatives }),
        Err(why) => fail(format!("at position {}: {why}", text[..term_start].chars().count() + 1)),
    }
}

/// Parses alternatives, each with at least one term. `term_start` follows the byte offset of the
/// current term.
fn alternatives(
    text: &str,
    dialect: Dialect,
    term_start: &mut usize,
) -> Result<Vec<Vec<Term>>, FilterError> {
    let bytes_max = match dialect {
        Dialect::Search | Dialect::Stream => FILTER_BYTES_MAX,
        Dialect::Delivery => DELIVERY_FILTER_BYTES_MAX,
    };
    if text.len() > bytes_max {
        *term_start = text.floor_char_boundary(bytes_max);
        return fail(format!("a filter may have at most {bytes_max} bytes"));
    }
    let mut parser = Parser { rest: text };
    let (mut alternatives, mut terms) = (Vec::new(), Vec::<Term>::new());
    let mut open_keyword = None;
    while parser.skip_separators() {
        *term_start = text.len() - parser.rest.len();
        let word = parser.peek_word();
        // In lowercase these are ordinary words, except after a comparison.
        let follows_comparison = terms.last().is_some_and(|term| term.scope != Scope::Anywhere);
        let keyword = if follows_comparison { word.to_ascii_uppercase() } else { word.to_owned() };
        match keyword.as_str() {
            "NOT" => {
                return fail(format!("{word} is not supported: use != or !~, or put it in quotes"));
            }
            "AND" | "&&" | "OR" | "||" => {
                parser.advance(word.len());
                if open_keyword.replace(word).is_some() || terms.is_empty() {
                    break;
                }
                if matches!(keyword.as_str(), "OR" | "||") {
                    alternatives.push(std::mem::take(&mut terms));
                }
            }
            _ if alternatives.iter().map(Vec::len).sum::<usize>() + terms.len() == TERMS_MAX => {
                return fail(format!("a filter may have at most {TERMS_MAX} terms"));
            }
            _ => {
                terms.push(match dialect {
                    Dialect::Search => parser.term()?,
                    Dialect::Stream => parser.stream_term(&terms)?,
                    Dialect::Delivery => parser.delivery_term(&terms)?,
                });
                open_keyword = None;
            }
        }
    }
    if let Some(word) = open_keyword {
        return fail(format!(
            "{word} needs a term on each side; to find it as text, put it in quotes"
        ));
    }
    if !terms.is_empty() {
        alternatives.push(terms);
    } else if !text.trim().is_empty() {
        return fail("to find punctuation, put it in quotes");
    }
    Ok(alternatives)
}

/// Parses a list of paths, each with or without the prefix `json`.
pub(super) fn paths(text: &str) -> Result<Vec<Vec<Segment>>, FilterError> {
    if text.len() > FILTER_BYTES_MAX {
        return fail(format!("a list of fields may have at most {FILTER_BYTES_MAX} bytes"));
    }
    let delimiters = ['.', '[', ']', ','];
    let is_separator = |it: char| it.is_whitespace() || it == ',';
    let (mut parser, mut paths) = (Parser { rest: text.trim_matches(is_separator) }, Vec::new());
    while !parser.rest.is_empty() {
        let mut path = Vec::new();
        if !parser.eat_json_prefix() && !parser.rest.starts_with(['.', '[']) {
            path.push(parser.segment(&delimiters)?);
        }
        path.extend(parser.path(&delimiters)?);
        paths.push(path);
        if parser.take_until(|it| !is_separator(it)).is_empty() && !parser.rest.is_empty() {
            let word = parser.peek_word();
            return fail(format!("unexpected {word} after a field; put such a name in quotes"));
        }
    }
    Ok(paths)
}

#[derive(Clone, Copy)]
struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn advance(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn take_until(&mut self, is_end: impl Fn(char) -> bool) -> &'a str {
        self.advance(self.rest.find(is_end).unwrap_or(self.rest.len()))
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn skip_whitespace(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn peek_word(mut self) -> &'a str {
        self.take_until(char::is_whitespace)
    }

    /// Skips to the next term, and returns whether there is one.
    fn skip_separators(&mut self) -> bool {
        let is_separator = |it: char| it.is_whitespace() || JSON_PUNCTUATION.contains(&it);
        self.rest = self.rest.trim_start_matches(is_separator);
        !self.rest.is_empty()
    }

    fn term(&mut self) -> Result<Term, FilterError> {
        if let Some(term) = self.comparison()? {
            return Ok(term);
        }
        let test = match self.pasted_json()? {
            Some((pattern, source)) => Test::Includes { pattern, source: Needle::new(source) },
            None => Test::Contains(Needle::new(&match self.quoted()? {
                Some(phrase) => phrase,
                None => check_plain_word(self.take_until(char::is_whitespace))?.to_owned(),
            })),
        };
        Ok(Term { scope: Scope::Anywhere, test })
    }

    /// Parses a term of [`Dialect::Stream`].
    fn stream_term(&mut self, earlier: &[Term]) -> Result<Term, FilterError> {
        let start = *self;
        let term = self.term()?;
        if term.scope != Scope::Anywhere {
            self.check_can_match(start, &term, earlier)?;
        }
        Ok(term)
    }

    /// Parses a term of [`Dialect::Delivery`].
    fn delivery_term(&mut self, earlier: &[Term]) -> Result<Term, FilterError> {
        let start = *self;
        if self.rest.starts_with('(') {
            return fail("parentheses are not supported: OR separates whole alternatives");
        }
        let term = self.comparison()?;
        let Some(term) = term.filter(|it| matches!(it.scope, Scope::Key | Scope::Header(_))) else {
            return fail(format!(
                "expected a comparison of key, type or header.NAME, such as type=order.placed, but \
                 found {}",
                start.peek_word()
            ));
        };
        self.check_can_match(start, &term, earlier)?;
        Ok(term)
    }

    /// Checks the comparison that was parsed from `start` on. A misunderstood one would lose events
    /// unnoticed, so this rejects the wildcards and lists of other brokers, and a term that
    /// contradicts the `earlier` ones of its alternative.
    fn check_can_match(
        &self,
        start: Self,
        term: &Term,
        earlier: &[Term],
    ) -> Result<(), FilterError> {
        let source = &start.rest[..start.rest.len() - self.rest.len()];
        let is_quoted = source.ends_with(DOUBLE_QUOTES) || source.ends_with(SINGLE_QUOTES);
        // A path has its own wildcards.
        let operand = match term.scope {
            Scope::Key | Scope::Header(_) => source,
            _ => source.find(['=', '~']).map_or("", |at| &source[at..]),
        };
        if looks_like_pattern(operand) && !is_quoted {
            return fail(format!(
                "{source}: wildcards and lists are not supported: use ~ (contains) or OR, or put \
                 the value in quotes"
            ));
        }
        if let Some(value) = required_value(term)
            && earlier
                .iter()
                .filter(|it| it.scope == term.scope)
                .filter_map(required_value)
                .any(|other| other != value)
        {
            return fail(format!(
                "{source}: an event has one key and one type, so put OR between the alternatives"
            ));
        }
        Ok(())
    }

    /// Parses `FIELD OPERATOR OPERAND`, if a field is next.
    fn comparison(&mut self) -> Result<Option<Term>, FilterError> {
        let start = *self;
        let Some(scope) = self.scope()? else { return Ok(None) };
        let field = &start.rest[..start.rest.len() - self.rest.len()];
        self.skip_whitespace();
        let Some((sign, operator)) = OPERATORS.into_iter().find(|(sign, _)| self.eat(sign)) else {
            if matches!(field, "key" | "value" | "type") {
                *self = start;
                return Ok(None);
            }
            return fail(format!(
                "{field} needs an operator (=, !=, <, <=, >, >=, ~ or !~) and a value; to find it \
                 as text, put it in quotes"
            ));
        };
        let is_markup =
            matches!(operator, Operator::Contains | Operator::Lacks) && self.rest.starts_with('<');
        if self.rest.starts_with(OPERATOR_CHARACTERS) && !is_markup {
            let extra = self.take_until(|it| !OPERATOR_CHARACTERS.contains(&it));
            return fail(format!(
                "{sign}{extra} is not an operator: use =, !=, <, <=, >, >=, ~ or !~"
            ));
        }
        self.skip_whitespace();
        // In `key= json.a=1`, the second term is not the operand of the first.
        if self.rest.is_empty() || (self.follows_space(start) && self.starts_comparison()) {
            return fail(format!("{field}{sign} needs a value; for empty text, write \"\""));
        }
        let Operand { text, typed } = self.operand()?;
        let is_ordered = matches!(typed, Pattern::Scalar(Scalar::Number(_) | Scalar::String(_)));
        let test = match operator {
            Operator::Contains if !matches!(typed, Pattern::Scalar(_)) => {
                Test::Includes { pattern: typed, source: Needle::new(&text) }
            }
            Operator::Contains => Test::Contains(Needle::new(&text)),
            Operator::Lacks => Test::Lacks(Needle::new(&text)),
            Operator::Compares(it)
                if is_ordered || matches!(it, Comparison::Equal | Comparison::NotEqual) =>
            {
                Test::Compares(it, Operand { text, typed })
            }
            Operator::Compares(_) => {
                return fail(format!("{sign} compares numbers or strings, and {text} is neither"));
            }
        };
        Ok(Some(Term { scope, test }))
    }

    /// Whether the text consumed since `start` ends with whitespace.
    fn follows_space(self, start: Self) -> bool {
        start.rest[..start.rest.len() - self.rest.len()].ends_with(char::is_whitespace)
    }

    fn starts_comparison(mut self) -> bool {
        matches!(self.scope(), Ok(Some(_))) && self.rest.starts_with(OPERATOR_CHARACTERS)
    }

    fn scope(&mut self) -> Result<Option<Scope>, FilterError> {
        if self.eat("header.") {
            return Ok(Some(Scope::Header(self.name(&[])?)));
        }
        if self.eat("type") {
            return Ok(Some(Scope::Header(TYPE_HEADER.to_owned())));
        }
        if self.eat_json_prefix() {
            return Ok(Some(Scope::Field(self.path(&['.', '[', ']'])?)));
        }
        let scopes = [("key", Scope::Key), ("value", Scope::Value)];
        Ok(scopes.into_iter().find(|(name, _)| self.eat(name)).map(|(_, scope)| scope))
    }

    fn eat_json_prefix(&mut self) -> bool {
        (self.rest.starts_with("json.") || self.rest.starts_with("json[")) && self.eat("json")
    }

    fn segment(&mut self, delimiters: &[char]) -> Result<Segment, FilterError> {
        if self.eat("*") { Ok(Segment::Any) } else { self.name(delimiters).map(Segment::Name) }
    }

    /// Parses segments such as `.items[0]."unit price"`.
    fn path(&mut self, delimiters: &[char]) -> Result<Vec<Segment>, FilterError> {
        let mut path = Vec::new();
        loop {
            let is_bracketed = self.eat("[");
            if !is_bracketed && !self.eat(".") {
                return Ok(path);
            }
            path.push(self.segment(delimiters)?);
            if is_bracketed && !self.eat("]") {
                return fail("a [ in the name of a field is not closed");
            }
            if path.len() > DEPTH_MAX {
                return fail(format!("a field may be at most {DEPTH_MAX} levels deep"));
            }
        }
    }

    /// Parses the name of a header or a member, which ends at an operator or one of `delimiters`.
    fn name(&mut self, delimiters: &[char]) -> Result<String, FilterError> {
        if let Some(name) = self.quoted()? {
            return Ok(name);
        }
        let is_end = |it: char| {
            it.is_whitespace() || OPERATOR_CHARACTERS.contains(&it) || delimiters.contains(&it)
        };
        match self.take_until(is_end) {
            "" => fail("a name is missing: write json.NAME or header.NAME"),
            name => Ok(name.to_owned()),
        }
    }

    fn operand(&mut self) -> Result<Operand, FilterError> {
        if let Some((typed, source)) = self.pasted_json()? {
            return Ok(Operand { text: source.to_owned(), typed });
        }
        let (text, scalar) = match self.quoted()? {
            Some(text) => (text, None),
            None => {
                let word = self.take_until(char::is_whitespace);
                (word.to_owned(), Scalar::parse_unquoted(word))
            }
        };
        let typed = Pattern::Scalar(scalar.unwrap_or_else(|| Scalar::String(text.clone())));
        Ok(Operand { text, typed })
    }

    /// Parses text in quotes, if a quote is next.
    fn quoted(&mut self) -> Result<Option<String>, FilterError> {
        match self.string() {
            Some((_, false)) => fail("a quote is not closed"),
            string => Ok(string.map(|(text, _)| text)),
        }
    }

    /// Parses a string with JSON's escapes, if a quote is next. Also returns whether it is closed.
    fn string(&mut self) -> Option<(String, bool)> {
        let opening = self.rest.chars().next()?;
        let closing: &[char] = match opening {
            '"' => &['"'],
            _ if DOUBLE_QUOTES.contains(&opening) => &DOUBLE_QUOTES,
            _ if SINGLE_QUOTES.contains(&opening) => &SINGLE_QUOTES,
            _ => return None,
        };
        self.advance(opening.len_utf8());
        let mut text = String::new();
        loop {
            text.push_str(self.take_until(|it| it == '\\' || closing.contains(&it)));
            match self.rest.chars().next() {
                None => return Some((text, false)),
                Some('\\') => text.push(self.escape()),
                Some(quote) => {
                    self.advance(quote.len_utf8());
                    return Some((text, true));
                }
            }
        }
    }

    /// Parses an escape sequence. A backslash that starts none stands for itself.
    fn escape(&mut self) -> char {
        // The lengths of `\n`, `\u00e9` and a surrogate pair.
        let decoded = [2, 6, 12].into_iter().find_map(|bytes| {
            let literal = format!("\"{}\"", self.rest.get(..bytes)?);
            Some((bytes, serde_json::from_str::<char>(&literal).ok()?))
        });
        let (bytes, character) = decoded.unwrap_or((1, '\\'));
        self.advance(bytes);
        character
    }
}

/// Whether a term has a wildcard of AMQP, NATS, MQTT or SQL, a regular expression, a list, or the
/// JSON of an SNS filter policy.
fn looks_like_pattern(term: &str) -> bool {
    term.contains(['*', ',', ';', '|', '&', '^'])
        || term.ends_with(['#', '>', '%', '$', ')', ']', '}'])
        || term.split(['.', '/', '=', '~']).any(|segment| matches!(segment.trim(), "#" | "+"))
}

/// Returns the only key or type that a term accepts. Other fields can have several values.
fn required_value(term: &Term) -> Option<&str> {
    match (&term.scope, &term.test) {
        (Scope::Header(name), _) if name != TYPE_HEADER => None,
        (Scope::Key | Scope::Header(_), Test::Compares(Comparison::Equal, operand)) => {
            Some(operand.text.as_str())
        }
        _ => None,
    }
}

/// Rejects a word that was probably meant as a comparison or as JSON.
fn check_plain_word(word: &str) -> Result<&str, FilterError> {
    // An element of a pasted array is followed by a comma.
    let word = word.trim_end_matches(',');
    let as_text = "to find it as text, put it in quotes";
    if word.contains("\":") {
        return fail(format!("the JSON {word} lacks its first quote"));
    }
    if let Some((field @ ("key" | "value"), operand)) = word.split_once(':') {
        return fail(format!("write {field}={operand} instead of {word}; {as_text}"));
    }
    let Some(at) = word.find(OPERATOR_CHARACTERS) else { return Ok(word) };
    let (field, rest) = word.split_at(at);
    let Some((sign, _)) = OPERATORS.into_iter().find(|(sign, _)| rest.starts_with(sign)) else {
        return Ok(word);
    };
    // Markup starts with `<`, and base64 ends with `=`.
    if field.is_empty() && (sign != "<" || rest == sign) {
        return fail(format!("{sign} needs a field before it, such as json.total; {as_text}"));
    }
    let name = field.trim_start_matches(['(', '-', '$', '.']);
    let is_name = name.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && name.chars().all(|it| it.is_alphanumeric() || "_-.[]*".contains(it));
    if !is_name || rest.trim_matches('=').is_empty() {
        return Ok(word);
    }
    if field.starts_with(['(', '-']) {
        return fail(format!("{word}: parentheses and - are not supported; use OR, != or !~"));
    }
    let name = name.trim_prefix("value.");
    fail(format!(
        "{field} is not a field: use key, value, type, header.NAME or json.NAME, as in \
         json.{name}{rest}; {as_text}"
    ))
}
