//! Tag patterns that are regular expressions, written as `/^...$/`.

use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use lru::LruCache;
use regex::bytes::{Regex, RegexBuilder};

use super::{Parts, Version};
use crate::limits::{EXPRESSION_BYTES_MAX, EXPRESSION_PROGRAM_BYTES_MAX, EXPRESSIONS_CACHED};

const VERSION: &str = "version";
const GROUP: &str = "group";

/// Each push is matched against stored text, and compiling costs a hundred times as much as matching.
static COMPILED: LazyLock<Mutex<LruCache<String, Arc<Regex>>>> =
    LazyLock::new(|| Mutex::new(LruCache::new(EXPRESSIONS_CACHED)));

fn compile(pattern: &str, size_limit: usize) -> Result<Regex, regex::Error> {
    // The group anchors every alternative of `^a|b$` at both ends.
    RegexBuilder::new(&format!("^(?:{})$", pattern.trim_matches('/')))
        .unicode(false)
        .size_limit(size_limit)
        .build()
}

/// Returns `None` only for a pattern that [`check`] refuses.
fn compiled(pattern: &str) -> Option<Arc<Regex>> {
    let cache = || COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(regex) = cache().get(pattern) {
        return Some(Arc::clone(regex));
    }
    // Another version of the library may need more space for an expression that was accepted.
    let regex = Arc::new(compile(pattern, EXPRESSION_PROGRAM_BYTES_MAX * 256).ok()?);
    cache().put(pattern.to_owned(), Arc::clone(&regex));
    Some(regex)
}

pub(super) fn matches(pattern: &str, tag: &str) -> bool {
    compiled(pattern).is_some_and(|regex| regex.is_match(tag.as_bytes()))
}

pub(super) fn parts<'t>(pattern: &str, tag: &'t str) -> Option<Parts<'t>> {
    let captures = compiled(pattern)?.captures(tag.as_bytes())?;
    let capture = |name| tag.get(captures.name(name)?.range());
    Some(Parts {
        version: Version::parse(capture(VERSION).unwrap_or(tag)),
        group: capture(GROUP),
    })
}

pub(super) fn has_group(pattern: &str) -> bool {
    compiled(pattern).is_some_and(|regex| regex.capture_names().any(|it| it == Some(GROUP)))
}

/// Returns the offset and the description of the first mistake.
pub(super) fn check(pattern: &str) -> Result<(), (usize, String)> {
    let refuse = |offset, reason: &str| Err((offset, reason.to_owned()));
    if let Some(offset) = pattern.find(|it: char| !it.is_ascii_graphic()) {
        return refuse(offset, "a tag has only ASCII characters, and no spaces");
    } else if pattern.len() > EXPRESSION_BYTES_MAX {
        let reason = format!("the expression is longer than {EXPRESSION_BYTES_MAX} characters");
        return refuse(EXPRESSION_BYTES_MAX, &reason);
    } else if !pattern.starts_with("/^") {
        return refuse(1, "an expression must start with `/^`");
    } else if !pattern.ends_with("$/") || pattern.ends_with("\\$/") {
        return refuse(pattern.len() - 1, "an expression must end with `$/`");
    }
    let mut parser = regex_syntax::ParserBuilder::new();
    let mut parser = parser.unicode(false).utf8(false).build();
    match parser.parse(pattern.trim_matches('/')) {
        Err(regex_syntax::Error::Parse(error)) => {
            return refuse(error.span().start.offset + 1, &error.kind().to_string());
        }
        Err(regex_syntax::Error::Translate(error)) => {
            return refuse(error.span().start.offset + 1, &error.kind().to_string());
        }
        _ => {}
    }
    let Ok(regex) = compile(pattern, EXPRESSION_PROGRAM_BYTES_MAX) else {
        return refuse(
            0,
            "the expression is too complex; use `+` for a long repetition",
        );
    };
    let mut names = regex.capture_names().flatten();
    match names.find(|name| ![VERSION, GROUP].contains(name)) {
        Some(name) => {
            let offset = pattern.find(&format!("<{name}>")).map_or(0, |it| it + 1);
            refuse(offset, "a capture can be named only `version` or `group`")
        }
        None => Ok(()),
    }
}
