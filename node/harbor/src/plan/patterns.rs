//! Translates Harbor's patterns, which are those of the Go library doublestar 1.

use std::collections::BTreeSet;

use roadstead_proto::selector::check_pattern;
use roadstead_proto::{RepositoryGlob, Tag};

use crate::limits::{ALTERNATIVE_BYTES_MAX, ALTERNATIVES_MAX, PATTERN_BYTES_MAX};
use crate::settings::Selector;

/// What a selector of a rule matches. Repository patterns are relative to the project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Selection {
    /// Exactly what these patterns match, which is nothing if there are none.
    Only(Vec<String>),
    Except(Vec<String>),
    /// The selector cannot be expressed.
    Unknown,
}

impl Selection {
    pub(super) fn of_tags(selectors: &[Selector]) -> Self {
        Self::of(selectors, ["matches", "excludes"], tags)
    }

    pub(super) fn of_repositories(selectors: &[Selector]) -> Self {
        Self::of(selectors, ["repoMatches", "repoExcludes"], repositories)
    }

    fn of(
        selectors: &[Selector],
        [only, except]: [&str; 2],
        translate: fn(&str) -> Option<Vec<String>>,
    ) -> Self {
        let [selector] = selectors else {
            return Self::Unknown;
        };
        match translate(&selector.pattern).filter(|_| selector.kind == "doublestar") {
            Some(patterns) if selector.decoration == only => Self::Only(patterns),
            Some(patterns) if selector.decoration == except => Self::Except(patterns),
            _ => Self::Unknown,
        }
    }
}

/// Puts repository patterns below a project.
pub(super) fn within(project: &str, patterns: &[String]) -> Vec<String> {
    patterns
        .iter()
        .map(|it| format!("{project}/{it}"))
        .collect()
}

/// Returns patterns that match exactly the same tags, or `None` if there are none.
pub(super) fn tags(pattern: &str) -> Option<Vec<String>> {
    let Some(patterns) = expand(pattern) else {
        let is_plain = pattern.len() <= ALTERNATIVE_BYTES_MAX && !pattern.contains('/');
        let expression = format!("/^{}$/", expression(is_plain.then_some(pattern)?)?);
        return check_pattern(&expression).is_ok().then(|| vec![expression]);
    };
    let patterns = patterns
        .into_iter()
        .map(|it| single_stars(it.trim_start_matches("**/")));
    // A pattern that is no tag matches none in Harbor either.
    let is_tag = |it: &String| it.replace(['*', '?'], "a").parse::<Tag>().is_ok();
    Some(Vec::from_iter(BTreeSet::from_iter(patterns.filter(is_tag))))
}

/// Translates a tag pattern that globs cannot express to the body of a regular expression.
fn expression(pattern: &str) -> Option<String> {
    let literal = |character: char| regex::escape(&character.to_string());
    let (mut body, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        body += &match character {
            '*' => ".*".to_owned(),
            '?' => ".".to_owned(),
            '\\' => literal(characters.next()?),
            '[' => {
                let (_, tail) = class(rest.strip_prefix('^').unwrap_or(rest))?;
                characters = tail.chars();
                format!("[{}", &rest[..rest.len() - tail.len()])
            }
            // An escaped comma or brace would end an alternative here, but not in Harbor.
            '{' if rest.contains('\\') => return None,
            '{' => {
                let (options, tail) = alternatives(rest)?;
                characters = tail.chars();
                let options: Option<Vec<_>> = options.iter().map(|it| expression(it)).collect();
                format!("({})", options?.join("|"))
            }
            other => literal(other),
        };
    }
    Some(body)
}

/// Returns patterns that match exactly the same repositories, or `None` if there are none.
pub(super) fn repositories(pattern: &str) -> Option<Vec<String>> {
    // Next to a brace, Harbor reads `**` as `*` in some positions and not in others.
    let is_ambiguous = ["{*", ",*", "*{"].iter().any(|it| pattern.contains(it));
    let mut patterns = BTreeSet::new();
    for alternative in expand(pattern)? {
        if is_ambiguous && alternative.split('/').any(|it| it == "**") {
            return None;
        }
        let component = |it: &str| {
            if it == "**" {
                it.to_owned()
            } else {
                single_stars(it)
            }
        };
        let text = Vec::from_iter(alternative.split('/').map(component)).join("/");
        // A pattern that is no name matches none in Harbor either.
        if text.parse::<RepositoryGlob>().is_ok() {
            patterns.insert(text);
        }
    }
    Some(Vec::from_iter(patterns))
}

fn single_stars(text: &str) -> String {
    let mut characters = Vec::from_iter(text.chars());
    characters.dedup_by(|one, other| (*one, *other) == ('*', '*'));
    String::from_iter(characters)
}

/// Replaces each `{a,b}` and `[0-9]` with its alternatives.
fn expand(pattern: &str) -> Option<Vec<String>> {
    if pattern.len() > PATTERN_BYTES_MAX || pattern.contains('\\') {
        return None;
    }
    let first = if pattern.is_empty() { "**" } else { pattern };
    let (mut pending, mut done) = (vec![first.to_owned()], Vec::new());
    while let Some(text) = pending.pop() {
        let Some(start) = text.find(['{', '[']) else {
            if text.len() > ALTERNATIVE_BYTES_MAX {
                return None;
            }
            done.push(text);
            continue;
        };
        let (head, group) = text.split_at(start);
        let (options, tail) = match group.strip_prefix('{') {
            Some(rest) => alternatives(rest)?,
            None => class(&group[1..])?,
        };
        pending.extend(options.iter().map(|option| format!("{head}{option}{tail}")));
        if pending.len() + done.len() > ALTERNATIVES_MAX {
            return None;
        }
    }
    Some(done)
}

/// Splits what follows a `{` into the alternatives and the rest.
fn alternatives(text: &str) -> Option<(Vec<String>, &str)> {
    let (mut options, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for (index, character) in text.char_indices() {
        match character {
            ',' | '}' if depth == 0 => {
                options.push(text[start..index].to_owned());
                start = index + 1;
                if character == '}' {
                    return Some((options, &text[start..]));
                }
            }
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Splits what follows a `[` into the characters of the class and the rest.
fn class(text: &str) -> Option<(Vec<String>, &str)> {
    let (class, tail) = text.split_once(']')?;
    let (mut options, mut rest) = (Vec::new(), class.as_bytes());
    let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"._".contains(&it);
    while !rest.is_empty() {
        let (range, after) = match rest {
            [low, b'-', high, after @ ..] => (*low..=*high, after),
            [one, after @ ..] => (*one..=*one, after),
            [] => break,
        };
        if range.is_empty() || !range.clone().all(is_plain) {
            return None;
        }
        options.extend(range.map(|it| char::from(it).to_string()));
        rest = after;
    }
    (!options.is_empty()).then_some((options, tail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_patterns_are_exact_or_refused() {
        for (pattern, expected) in [
            ("", Some("*")),
            ("**", Some("*")),
            ("v**", Some("v*")),
            ("{v*,release-?}", Some("release-? v*")),
            ("{a,b{1,2}}-x", Some("a-x b1-x b2-x")),
            ("v[1-3].*", Some("v1.* v2.* v3.*")),
            ("*-rc", Some("*-rc")),
            ("{a, b}", Some("a")),
            ("a,b", Some("")),
            ("[^v]*", Some("/^[^v].*$/")),
            ("{v,r[^a-c]}.?", Some(r"/^(v|r[^a-c])\..$/")),
            ("[!v]*", None),
            ("[^v]/*", None),
            ("{a,b", None),
            ("a\\.*", Some(r"/^a\..*$/")),
            ("[0-9][0-9][0-9]", Some("/^[0-9][0-9][0-9]$/")),
        ] {
            assert_eq!(
                tags(pattern).map(|it| it.join(" ")).as_deref(),
                expected,
                "{pattern}"
            );
        }
    }

    #[test]
    fn repository_patterns_are_exact_or_refused() {
        for (pattern, expected) in [
            ("**", Some("**")),
            ("*", Some("*")),
            ("app**", Some("app*")),
            ("{web,sdk/**}", Some("sdk/** web")),
            ("{*-dev,*-test}", Some("*-dev *-test")),
            ("Web", Some("")),
            ("{**,web}", None),
        ] {
            let patterns = repositories(pattern).map(|it| it.join(" "));
            assert_eq!(patterns.as_deref(), expected, "{pattern}");
        }
    }
}
