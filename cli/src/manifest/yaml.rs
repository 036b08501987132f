//! Loads YAML documents as trees that know their lines, with aliases and `<<` merges resolved.

use std::collections::BTreeMap;
use std::fmt;

use highwater_client::typed::excerpt;
use serde::{Serialize, Serializer};
use serde_json::Value;
use serde_saphyr::granit_parser::{self, ErrorKind, Event, Parser, ScalarStyle, ScanError, Tag};

/// The maximum nesting depth of lists and maps. A manifest needs five levels.
const DEPTH_MAX: usize = 64;
/// The maximum number of keys and values, with aliases expanded.
const VALUES_MAX: usize = 1_000_000;
/// The maximum total size of strings, with aliases expanded.
const TEXT_BYTES_MAX: usize = 32 << 20;
const MERGE_KEY: &str = "<<";

#[derive(Clone, Debug)]
pub(super) struct Node {
    /// Where the node starts, from 1. For an alias, where its anchor's value starts.
    pub(super) line: usize,
    pub(super) kind: Kind,
}

#[derive(Clone, Debug)]
pub(super) enum Kind {
    /// `value` is what YAML makes of `text`: the number 1.1 for `1.10`.
    Scalar {
        value: Value,
        text: String,
        /// Whether it is `<<` without quotes.
        is_merge_key: bool,
    },
    List(Vec<Node>),
    /// In a loaded document, the keys are distinct scalars.
    Map(Vec<(Node, Node)>),
}

impl Node {
    /// Returns a scalar as it was written, without quotes, or nothing for a collection.
    pub(super) fn text(&self) -> &str {
        if let Kind::Scalar { text, .. } = &self.kind { text } else { "" }
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self.kind, Kind::Scalar { value: Value::Null, .. })
    }

    pub(super) fn items(&self) -> &[Self] {
        if let Kind::List(items) = &self.kind { items } else { &[] }
    }

    pub(super) fn entries(&self) -> &[(Self, Self)] {
        if let Kind::Map(entries) = &self.kind { entries } else { &[] }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        self.entries().iter().find(|(key, _)| key.text() == name).map(|(_, value)| value)
    }
}

/// Keeps the order of a map's keys.
impl Serialize for Node {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.kind {
            Kind::Scalar { value, .. } => value.serialize(serializer),
            Kind::List(items) => serializer.collect_seq(items),
            Kind::Map(entries) => {
                serializer.collect_map(entries.iter().map(|(key, it)| (key.text(), it)))
            }
        }
    }
}

/// An error in a document, displayed as `line 3: topics.orders.partitions: MESSAGE`.
#[derive(Debug)]
pub(super) struct Mistake {
    line: usize,
    path: String,
    message: String,
}

impl Mistake {
    pub(super) fn new(line: usize, message: impl Into<String>) -> Self {
        Self { line, path: String::new(), message: message.into() }
    }

    pub(super) fn under_key(mut self, key: &str) -> Self {
        self.path.insert_str(0, &format!(".{}", excerpt(key)));
        self
    }

    pub(super) fn under_item(mut self, index: usize) -> Self {
        self.path.insert_str(0, &format!("[{index}]"));
        self
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, path, message } = self;
        match path.strip_prefix('.') {
            Some(path) => write!(formatter, "line {line}: {path}: {message}"),
            None => write!(formatter, "line {line}: {message}"),
        }
    }
}

/// Returns the documents of a file, except the empty ones.
pub(super) fn load(text: &str) -> Result<Vec<Node>, Mistake> {
    let options = granit_parser::options! { block_scalar_eof_without_line_feed: true };
    let mut loader = Loader::default();
    for event in Parser::new_from_str_with_options(text, options) {
        let (event, span) = event.map_err(|error| loader.locate(explain(text, &error)))?;
        loader.add(event, span.start.line()).map_err(|it| loader.locate(it))?;
    }
    loader.roots.retain(|root| !root.is_null());
    loader.roots.iter_mut().try_for_each(merge)?;
    Ok(loader.roots)
}

/// Builds the documents from the parser's events.
#[derive(Default)]
struct Loader {
    roots: Vec<Node>,
    /// The collections that have begun, outermost first.
    open: Vec<Collection>,
    anchors: BTreeMap<usize, Node>,
    values: usize,
    text_bytes: usize,
}

struct Collection {
    line: usize,
    anchor_id: usize,
    is_map: bool,
    /// In a map, keys and values alternate.
    nodes: Vec<Node>,
}

impl Loader {
    fn add(&mut self, event: Event<'_>, line: usize) -> Result<(), Mistake> {
        if let Some(tag) = event.tag().filter(|tag| tag.is_custom()) {
            let tag = excerpt(&tag.original());
            let why = format!("the tag {tag} is not supported; quote a value that starts with '!'");
            return Err(Mistake::new(line, why));
        }
        let (node, anchor_id) = match event {
            Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                self.charge(line, self.open.len(), 0)?;
                let is_map = matches!(event, Event::MappingStart { .. });
                self.open.push(Collection { line, anchor_id, is_map, nodes: Vec::new() });
                return Ok(());
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let ended = self.open.pop().expect("the parser ends only what it has begun");
                let mut nodes = ended.nodes.into_iter();
                let kind = match ended.is_map {
                    true => {
                        Kind::Map(std::iter::from_fn(|| nodes.next().zip(nodes.next())).collect())
                    }
                    false => Kind::List(nodes.collect()),
                };
                (Node { line: ended.line, kind }, ended.anchor_id)
            }
            Event::Scalar { value: text, style, anchor_id, tag, .. } => {
                self.charge(line, self.open.len(), text.len())?;
                let value = resolve(&text, style, tag.as_deref());
                let is_merge_key = text == MERGE_KEY && matches!(style, ScalarStyle::Plain { .. });
                (
                    Node {
                        line,
                        kind: Kind::Scalar { value, text: text.into_owned(), is_merge_key },
                    },
                    anchor_id,
                )
            }
            Event::Alias { anchor_id, .. } => {
                // An anchor is missing only inside its own value, which has no end when it is expanded.
                let node = self.anchors.get(&anchor_id).ok_or_else(|| too_deep(line))?.clone();
                self.charge_copy(&node, line, self.open.len())?;
                (node, 0)
            }
            _ => return Ok(()),
        };
        if anchor_id != 0 {
            self.charge_copy(&node, line, self.open.len())?;
            self.anchors.insert(anchor_id, node.clone());
        }
        self.open.last_mut().map_or(&mut self.roots, |parent| &mut parent.nodes).push(node);
        Ok(())
    }

    fn charge_copy(&mut self, node: &Node, line: usize, depth: usize) -> Result<(), Mistake> {
        self.charge(line, depth, node.text().len())?;
        let entries = node.entries().iter().flat_map(|(key, value)| [key, value]);
        entries.chain(node.items()).try_for_each(|it| self.charge_copy(it, line, depth + 1))
    }

    /// Counts one value against the limits.
    fn charge(&mut self, line: usize, depth: usize, text_bytes: usize) -> Result<(), Mistake> {
        self.values += 1;
        self.text_bytes += text_bytes;
        let limit = if depth > DEPTH_MAX {
            return Err(too_deep(line));
        } else if self.values > VALUES_MAX {
            format!("{VALUES_MAX} values")
        } else if self.text_bytes > TEXT_BYTES_MAX {
            format!("{} MiB of text", TEXT_BYTES_MAX >> 20)
        } else {
            return Ok(());
        };
        Err(Mistake::new(
            line,
            format!("exceeds the size limit of {limit}, counting aliases as expanded"),
        ))
    }

    /// Adds the keys whose values are being read.
    fn locate(&self, mistake: Mistake) -> Mistake {
        let maps = self.open.iter().rev().filter(|it| it.is_map && it.nodes.len() % 2 == 1);
        maps.filter_map(|it| it.nodes.last()).fold(mistake, |it, key| it.under_key(key.text()))
    }
}

fn too_deep(line: usize) -> Mistake {
    Mistake::new(line, format!("exceeds the nesting depth limit of {DEPTH_MAX} levels"))
}

/// Returns the value of a scalar, which the parser leaves to the application.
fn resolve(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Value {
    let is_string = tag.map_or(!matches!(style, ScalarStyle::Plain { .. }), |it| {
        it.is_yaml_core_schema_tag("str")
    });
    match text {
        _ if is_string => text.into(),
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ => text.parse().map_or_else(|_| text.into(), Value::Number),
    }
}

fn explain(text: &str, error: &ScanError) -> Mistake {
    let line = error.marker().line();
    let advice = match error.kind() {
        ErrorKind::RecursionLimitExceeded => return too_deep(line),
        ErrorKind::UnknownAnchor => {
            "an alias ('*name') needs an earlier anchor ('&name') in its own document"
        }
        ErrorKind::MissingAnchorOrAliasName => "quote a value that starts with '*' or '&'",
        ErrorKind::FlowMappingValueAdjacentCollection => "write a space after the colon",
        ErrorKind::MappingValueNotAllowed => {
            "check the indentation, and quote a value that contains ': '"
        }
        ErrorKind::TabNotAllowed
        | ErrorKind::TabInBlockIndentation
        | ErrorKind::TabInIndentation => "indent with spaces, not tabs",
        ErrorKind::UnexpectedCharacter { .. } => "remove this character, or quote its value",
        _ => "check the indentation, brackets and quotes",
    };
    // These make a line part of a string, so the error appears in a later one.
    let cause = text.lines().zip(1..=line).find_map(|(content, number)| {
        if content.contains(":\u{a0}") || content.starts_with('\u{a0}') {
            Some(format!("replace the no-break space in line {number} with a space"))
        } else {
            content
                .starts_with("//")
                .then(|| format!("start the comment in line {number} with '#'"))
        }
    });
    let (advice, column) = (cause.as_deref().unwrap_or(advice), error.marker().col() + 1);
    Mistake::new(line, format!("invalid YAML: {advice} ({}, in column {column})", error.info()))
}

/// Checks the keys of every map, and replaces `<<` as <https://yaml.org/type/merge.html> defines:
/// a map's own keys come first, and then those of the merged maps, in their order.
fn merge(node: &mut Node) -> Result<(), Mistake> {
    let entries = match &mut node.kind {
        Kind::Scalar { .. } => return Ok(()),
        Kind::List(items) => {
            let mut items = items.iter_mut().enumerate();
            return items.try_for_each(|(at, item)| merge(item).map_err(|it| it.under_item(at)));
        }
        Kind::Map(entries) => entries,
    };
    let mut lines = BTreeMap::new();
    for (key, value) in entries.iter_mut() {
        let Kind::Scalar { text, .. } = &key.kind else {
            let message = "a key must be text; quote a value that starts with '{' or '['";
            return Err(Mistake::new(key.line, message));
        };
        if let Some(first) = lines.insert(text.clone(), key.line) {
            let remedy = if text == MERGE_KEY { "; write '<<: [*a, *b]'" } else { "" };
            let message =
                format!("duplicate key '{}', also in line {first}{remedy}", excerpt(text));
            return Err(Mistake::new(key.line, message));
        }
        merge(value).map_err(|mistake| mistake.under_key(text))?;
    }
    let is_merge =
        |(key, _): &(Node, Node)| matches!(key.kind, Kind::Scalar { is_merge_key: true, .. });
    let Some(at) = entries.iter().position(is_merge) else {
        return Ok(());
    };
    let (merge_key, sources) = match entries.remove(at) {
        (key, Node { kind: Kind::List(sources), .. }) => (key, sources),
        (key, source) => (key, vec![source]),
    };
    for source in sources {
        let Kind::Map(merged) = source.kind else {
            let message = "'<<' needs a map or a list of maps, as in '<<: *defaults'";
            return Err(Mistake::new(merge_key.line, message));
        };
        for (key, value) in merged {
            if lines.insert(key.text().to_owned(), key.line).is_none() {
                entries.push((key, value));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_keys_override_merged_ones_and_earlier_maps_override_later_ones() {
        let text = "a: &a {x: 1, y: 1.10}\nb: &b {<<: *a, y: 2, z: 2}\nc: {<<: [*a, *b], x: 3}";
        let roots = load(text).unwrap();
        let entries = roots[0].get("c").unwrap().entries().iter();
        let found: Vec<_> = entries.map(|(key, it)| (key.text(), it.text(), it.line)).collect();
        assert_eq!(found, [("x", "3", 3), ("y", "1.10", 1), ("z", "2", 2)]);
    }

    #[test]
    fn quoted_merge_key_is_a_name() {
        let exported = crate::yaml::to_string(&serde_json::json!({"<<": {"x": 1}})).unwrap();
        assert!(load(&exported).unwrap()[0].get("<<").is_some(), "{exported}");
    }

    #[test]
    fn lines_count_from_the_start_of_the_file() {
        for newline in ["\n", "\r\n", "\r"] {
            let text = "---\na: äöü\n---\n# empty\n---\n'b': 1\n...\n---\n".replace('\n', newline);
            let lines: Vec<usize> = load(&text).unwrap().iter().map(|root| root.line).collect();
            assert_eq!(lines, [2, 6]);
        }
    }

    #[test]
    fn redefined_anchor_never_gets_the_value_of_another() {
        for text in [
            "a: &x 1\nb: &x 2\nd: *x",
            "a: &x 1\nb: &x 2\nc: &y 3\nd: *x",
            "a: &x 1\n---\nb: &x 2\nc: &y 3\nd: *x",
            "# a: &x 1\nb: &x 2\nc: &y 3\nd: *x",
            "b: &x 2\na: 'a &x'\nc: &y 3\nd: *x",
        ] {
            assert_eq!(load(text).unwrap().pop().unwrap().get("d").unwrap().text(), "2", "{text}");
        }
    }

    fn check(text: &str) -> Result<(), String> {
        load(text).map(drop).map_err(|mistake| mistake.to_string())
    }

    #[test]
    fn flow_nesting_is_rejected_however_it_is_disguised() {
        for level in [
            "[",
            "{a: ",
            "[\n",
            "[']', ",
            "[\"\\\"]\", ",
            "[ # ]\n",
            "[it's, ",
            "[a: ']', ",
            "[&a ']', ",
            "[!!str ']', ",
            "[a #]\n, ",
            "['a''] ', ",
            "[a#b, ",
        ] {
            for head in ["topics: ", "a: it's\nb: ", "a: |\n  \"[\nb: "] {
                let error = check(&(head.to_owned() + &level.repeat(1_000)));
                assert!(error.unwrap_err().contains("nesting depth limit"), "{head}{level}");
            }
        }
    }

    #[test]
    fn block_nesting_is_rejected() {
        let indented: String = (0..100).map(|depth| " ".repeat(depth) + "a:\n").collect();
        for text in ["- ".repeat(100_000), "? ".repeat(100_000), indented, "&a [*a]".to_owned()] {
            let error = check(&text).unwrap_err();
            assert!(error.contains("nesting depth limit"), "{error}");
        }
    }

    #[test]
    fn alias_expansion_is_bounded() {
        let wide = format!("a: &a [{}]\nb: [{}]", "x,".repeat(2_000), "*a,".repeat(2_000));
        assert!(check(&wide).unwrap_err().contains("limit of 1000000 values"));
        let long = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a,".repeat(2_000));
        assert!(check(&long).unwrap_err().contains("limit of 32 MiB"));
        let mut laughs = "a0: &a0 [x]\n".to_owned();
        for level in 1..30 {
            laughs += &format!("a{level}: &a{level} [{}]\n", format!("*a{},", level - 1).repeat(9));
        }
        assert!(check(&laughs).unwrap_err().contains("limit"));
    }

    #[test]
    fn long_ordinary_documents_pass() {
        let entry = |n| {
            format!(
                "# [{n}] isn't used, see {{docs}}\nk{n}: {{may: ['a b', \"c [d]\"], to: *base}} # ok\n"
            )
        };
        let entries: String = (0..2_000).map(entry).collect();
        assert_eq!(check(&format!("base: &base {{a: !!str 1}}\n{entries}")), Ok(()));
        assert_eq!(check(""), Ok(()));
    }
}
