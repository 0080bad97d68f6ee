//! Builds the tree from the YAML text of a file or of one environment variable.

use std::collections::btree_map::Entry;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use serde::Deserialize;
use serde::de::{self, Deserializer, MapAccess, SeqAccess};
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{
    DuplicateKeyPolicy, Error, NonFiniteFloatPolicy, Spanned, UserMessageFormatter,
};

use super::tree::{Map, Node, Origin, Scalar, Value, join};
use super::{Report, text};
use crate::distribution::leniency;
use crate::distribution::leniency::Repeat;
use crate::limits::{
    CONFIG_BYTES_MAX, CONFIG_BYTES_PER_VALUE, CONFIG_DEPTH_MAX, CONFIG_VALUES_MAX,
    STREAM_VALUES_MAX,
};

/// Maps a line number to the location that messages name.
type Locate<'a> = &'a dyn Fn(usize) -> Origin;

/// Reads a file of one document. Like the other functions, returns `None` after reporting why.
pub(crate) fn load(path: &Path, report: &Report) -> Option<Node> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(CONFIG_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| report.error(&Origin::Whole, format!("cannot be read: {error}")))
        .ok()?;
    parse_bytes(&bytes, report)
}

/// Like [`load`], for the contents of a file.
pub(crate) fn parse_bytes(bytes: &[u8], report: &Report) -> Option<Node> {
    let text = decode(bytes, CONFIG_BYTES_MAX, report)?;
    let root = parse(&text, &Origin::Line, report)?;
    // A missing top-level key has no line.
    Some(Node::new(root.value, &Origin::Whole))
}

/// Returns the text of a file, unless it is too large or damaged.
pub(crate) fn decode(bytes: &[u8], bytes_max: u64, report: &Report) -> Option<String> {
    if bytes.len() as u64 > bytes_max {
        report.error(&Origin::Whole, format!("is larger than {bytes_max} bytes"));
        return None;
    }
    let text = text::decode(bytes);
    let damaged = line_with(&text, |it| it == char::REPLACEMENT_CHARACTER);
    if let Some(line) = damaged.filter(|_| str::from_utf8(bytes).is_err()) {
        let message = "contains invalid UTF-8; save the file as UTF-8";
        report.error(&Origin::Line(line), message);
        return None;
    }
    Some(text)
}

/// Parses `text` as one document. Empty text is null.
pub(crate) fn parse(text: &str, origin: Locate<'_>, report: &Report) -> Option<Node> {
    let mut documents = documents(text, CONFIG_VALUES_MAX, origin, report)?;
    if let Some(second) = documents.get(1) {
        report.error(&second.origin, "multiple YAML documents are not supported");
        return None;
    }
    Some(
        documents
            .pop()
            .unwrap_or(Node::new(Value::Null, &origin(1))),
    )
}

/// Parses any number of documents. They may have as many values as `text` has bytes.
pub(crate) fn parse_all(text: &str, origin: Locate<'_>, report: &Report) -> Option<Vec<Node>> {
    let limit = text.len().clamp(CONFIG_VALUES_MAX, STREAM_VALUES_MAX);
    // YAML ends the scope of an anchor with its document, but resources may share one. They can as
    // the items of one list.
    let shares_anchors = text.contains('&')
        && serde_saphyr::from_multiple_with_options::<de::IgnoredAny>(text, options(limit))
            .is_err_and(|it| matches!(it, Error::UnknownAnchor { .. }));
    if !shares_anchors {
        return documents(text, limit, origin, report);
    }
    let list = text
        .lines()
        .fold("-".to_owned(), |list, line| match line.split(' ').next() {
            Some("---") => list + "\n" + &line[2..],
            Some("...") => list + "\n",
            _ => list + "\n " + line,
        });
    let list = documents(&list, limit, &|line| origin(line - 1), report)?;
    Some(list.first()?.items().to_vec())
}

fn documents(text: &str, limit: usize, origin: Locate<'_>, report: &Report) -> Option<Vec<Node>> {
    let text = text::unmarked(text);
    // The parser treats NUL as the end of the input and would drop the rest.
    if let Some(line) = line_with(text, is_unwanted) {
        let message = "contains a control character; expected plain UTF-8 text";
        report.error(&origin(line), message);
        return None;
    }
    note_lookalike_spaces(text, origin, report);
    match serde_saphyr::from_multiple_with_options(text, options(limit)) {
        Ok(documents) => {
            let builder = Builder {
                text,
                origin,
                report,
            };
            let trees = documents.into_iter().map(|it| builder.node(it, ""));
            Some(trees.collect())
        }
        Err(error) => {
            let line = error.location().map_or(1, |it| it.line().max(1));
            let origin = origin(line as usize);
            let message = match error.budget_breach() {
                Some(BudgetBreach::Depth { .. }) => {
                    format!("is nested more than {CONFIG_DEPTH_MAX} levels deep")
                }
                Some(_) => format!("contains more than {limit} values"),
                None if matches!(error, Error::UnknownAnchor { .. }) => {
                    "has an unknown anchor; a value that begins with `*` needs quotes".to_owned()
                }
                None => {
                    let reason = error.render_with_formatter(&UserMessageFormatter);
                    let reason = reason.split(" at line ").next().unwrap_or_default();
                    format!("is not valid YAML: {reason:.300}")
                }
            };
            let hint = match origin {
                // The shell may have stripped quotes that YAML needs.
                Origin::Variable(_) => "; the value is parsed as YAML and may need quotes",
                Origin::Whole | Origin::Line(_) => "",
            };
            report.error(&origin, message + hint);
            None
        }
    }
}

fn options(limit: usize) -> serde_saphyr::Options {
    serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::PassThrough,
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        ignore_binary_tag_for_string: true,
        bom_inside_document_as_content: true,
        skip_null_documents: false,
        with_snippet: false,
        budget: serde_saphyr::budget! {
            max_depth: CONFIG_DEPTH_MAX,
            max_nodes: limit,
            max_events: 4 * limit,
            max_documents: limit,
            max_aliases: limit,
            max_anchors: limit,
            max_merge_keys: limit,
            max_total_scalar_bytes: limit * CONFIG_BYTES_PER_VALUE,
            enforce_alias_anchor_ratio: false,
        },
    }
}

pub(crate) fn is_unwanted(character: char) -> bool {
    character.is_ascii_control() && !"\t\n\r".contains(character)
}

fn line_with(text: &str, is_found: impl Fn(char) -> bool) -> Option<usize> {
    Some(1 + text.lines().position(|line| line.contains(&is_found))?)
}

/// Records hints for characters that look like spaces but are not YAML white space, which are
/// common in text pasted from a web page. They are valid inside strings, so they are reported only
/// if loading fails.
fn note_lookalike_spaces(text: &str, origin: Locate<'_>, report: &Report) {
    for (line, number) in text.lines().zip(1..) {
        let unquoted = line
            .chars()
            .take_while(|it| !matches!(it, '#' | '"' | '\''));
        let found = unquoted.zip(1_usize..).find_map(|(character, column)| {
            let name = match character {
                '\u{a0}' | '\u{202f}' => "no-break space",
                '\u{200b}' => "zero-width space",
                _ if character.is_whitespace() && !character.is_ascii() => "Unicode space",
                _ => return None,
            };
            let code = u32::from(character);
            Some(format!(
                "{name} (U+{code:04X}) in column {column}; replace it with a plain space"
            ))
        });
        if let Some(message) = found {
            report.hint(&origin(number), message);
        }
    }
}

/// A value as the parser reports it, with aliases and merge keys resolved.
enum Parsed {
    /// Null, a boolean or a number, whose spelling is in the text.
    Typed,
    String(String),
    List(Vec<Spanned<Parsed>>),
    Map(Vec<(Spanned<Parsed>, Spanned<Parsed>)>),
}

struct Visitor;

macro_rules! typed {
    ($($method:ident($($value:ty)?))*) => {
        $(fn $method<E>(self $(, _: $value)?) -> Result<Parsed, E> {
            Ok(Parsed::Typed)
        })*
    };
}

impl<'de> de::Visitor<'de> for Visitor {
    type Value = Parsed;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    typed! {
        visit_unit() visit_bool(bool) visit_f64(f64)
        visit_i64(i64) visit_u64(u64) visit_i128(i128) visit_u128(u128)
    }

    fn visit_str<E>(self, text: &str) -> Result<Parsed, E> {
        Ok(Parsed::String(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Parsed, A::Error> {
        let items = std::iter::from_fn(|| list.next_element().transpose());
        items.collect::<Result<_, _>>().map(Parsed::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Parsed, A::Error> {
        let entries = std::iter::from_fn(|| map.next_entry().transpose());
        entries.collect::<Result<_, _>>().map(Parsed::Map)
    }
}

impl<'de> Deserialize<'de> for Parsed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Visitor)
    }
}

struct Builder<'a> {
    text: &'a str,
    origin: Locate<'a>,
    report: &'a Report,
}

impl Builder<'_> {
    fn node(&self, parsed: Spanned<Parsed>, path: &str) -> Node {
        let value = match parsed.value {
            Parsed::Typed => {
                let span = parsed.defined.span();
                let [start, length] = [span.byte_offset(), span.byte_len()];
                let rest = self.text.get(start.unwrap_or_default() as usize..);
                let written = rest.and_then(|it| it.get(..length.unwrap_or_default() as usize));
                // A tag such as `!!int` gives a type to a quoted scalar.
                let written = written.unwrap_or_default().trim_matches(['"', '\'']);
                Scalar::plain(written).map_or(Value::Null, Value::Scalar)
            }
            Parsed::String(text) => Value::Scalar(Scalar::string(&text)),
            Parsed::List(items) => {
                Value::List(items.into_iter().map(|it| self.node(it, path)).collect())
            }
            Parsed::Map(entries) => {
                let mut map = Map::new();
                for (key, value) in entries {
                    self.insert(&mut map, self.node(key, path), value, path);
                }
                Value::Map(map)
            }
        };
        let origin = (self.origin)(parsed.defined.line() as usize);
        Node { value, origin }
    }

    fn insert(&self, map: &mut Map, key: Node, value: Spanned<Parsed>, section: &str) {
        let Some(name) = key.text().or(key.is_null().then_some("")) else {
            return self
                .report
                .error(&key.origin, "has a list or a map as a key");
        };
        let path = join(section, name);
        let node = Node::new(self.node(value, &path).value, &key.origin);
        let first = match map.entry(name.to_owned()) {
            Entry::Occupied(first) => first.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(node);
                return;
            }
        };
        let message = match first.origin {
            Origin::Line(line) => format!("duplicate key {name}, first on line {line}"),
            Origin::Whole | Origin::Variable(_) => format!("duplicate key {name}"),
        };
        let outcome = match (leniency::repeat(&path, first, &node), first.map_mut()) {
            (Some(Repeat::Merge), Some(first)) => {
                first.extend(node.map().cloned().unwrap_or_default());
                "both sections apply"
            }
            (Some(_), _) => {
                *first = node;
                "the last value applies"
            }
            (None, _) => return self.report.error(&key.origin, message),
        };
        let message = format!("{message}; {outcome}, as in Distribution");
        self.report.warn(&key.origin, message);
    }
}
