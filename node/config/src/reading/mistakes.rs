//! Warns of values that are valid, but probably not what their author meant.
//!
//! The rules follow the declared keys, so they cover every kind of file and each new key. A warning
//! never quotes a value that could be a secret.

use roadstead_proto::selector::is_expression;

use super::Report;
use super::schema::{Key, Shape};
use super::tree::{Node, Origin, Value, join, last_key};

/// Keys whose text is only read by people.
const PROSE: [&str; 2] = ["description", "reason"];

/// Keys that select everything if their list is empty, except in the sections [`EXCEPTIONS`].
const FILTERS: [&str; 3] = ["repositories", "sources", "tags"];
const EXCEPTIONS: [&str; 3] = ["exclude", "ignore", "keep"];

/// Keys that take patterns with wildcards.
const GLOBS: [&str; 6] = [
    "except",
    "exclude",
    "localrepositories",
    "repositories",
    "repository",
    "tags",
];

/// The only such key that takes regular expressions.
const EXPRESSIONS: &str = "gc.untagged.repositories";

/// The ends of the paths that say how long something is kept.
const AGES: [&str; 7] = [
    ".pulledwithin",
    ".pushedwithin",
    ".retention",
    ".trash",
    ".ttl",
    ".untagged",
    ".untagged.age",
];

/// The quotes that word processors and chat programs substitute for straight ones.
const QUOTES: [char; 8] = [
    '\u{2018}', '\u{2019}', '\u{201a}', '\u{201c}', '\u{201d}', '\u{201e}', '\u{ab}', '\u{bb}',
];

/// Adds the warnings for a document, unless it has errors.
pub(crate) fn warn(document: &Node, keys: &Key, report: &Report) {
    if !report.has_problems() {
        value(document, keys, "", report);
    }
}

fn section(map: &Node, keys: &Key, path: &str, report: &Report) {
    for (name, key) in keys.read_keys() {
        let Some(node) = map.get(name).filter(|_| !PROSE.contains(&name.as_str())) else {
            continue;
        };
        let below = join(path, name);
        // Some sections explain an empty value themselves.
        if let Some(mistake) = emptiness(path, name, key, node)
            && !report.has_warned(&node.origin, &below)
            && !report.has_warned(&node.origin, &format!("{path} has no {name}"))
        {
            report.warn(&node.origin, format!("{below} {mistake}"));
        }
        value(node, key, &below, report);
    }
}

fn value(node: &Node, key: &Key, path: &str, report: &Report) {
    match (&node.value, &key.shape) {
        (Value::Scalar(scalar), _) => {
            let text = &scalar.text;
            let mistake = spelling(text)
                .or_else(|| expression(path, text))
                .or_else(|| minutes(path, text));
            if let Some(mistake) = mistake {
                report.warn(&node.origin, format!("{path} {mistake}"));
            }
        }
        (Value::List(items), Shape::List(item)) => {
            for (index, node) in items.iter().enumerate() {
                match item.shape {
                    Shape::Section(_) => value(node, item, &format!("{path}[{index}]"), report),
                    _ => value(node, item, path, report),
                }
            }
        }
        (Value::Map(map), Shape::Names(item)) => {
            for (name, node) in map {
                if let Some(mistake) = spelling(name) {
                    report.warn(&node.origin, format!("a name in {path} {mistake}"));
                }
                value(node, item, &join(path, name), report);
            }
        }
        (Value::Map(_), Shape::Section(_)) => section(node, key, path, report),
        _ => {}
    }
}

/// Recognizes a key without a value, and a filter that filters nothing.
fn emptiness(section: &str, name: &str, key: &Key, node: &Node) -> Option<String> {
    let is_filter = FILTERS.contains(&name) && !EXCEPTIONS.contains(&last_key(section));
    let effect: &str = match (&node.value, &key.shape) {
        // An empty variable unsets a key on purpose.
        (Value::Null, _) if matches!(node.origin, Origin::Variable(_)) => return None,
        (Value::Null, Shape::Any) => return None,
        // A storage driver is chosen by its name alone, and a file may list its unused sections.
        (Value::Null, Shape::Section(_)) if matches!(section, "" | "storage" | "storage.next") => {
            // In a replication rule, a lost indent turns the exclusions into the selection.
            EXCEPTIONS.contains(&name).then_some("it is ignored")?
        }
        (Value::Null, _) if is_filter => "it selects everything",
        (Value::List(items), _) if is_filter && items.is_empty() => "it selects everything",
        (Value::Null, _) if key.describe_default().is_empty() => "it is ignored",
        (Value::Null, _) => {
            let default = key.fixed_default().unwrap_or(key.describe_default());
            &format!("it has its default, {default}")
        }
        _ => return None,
    };
    Some(format!(
        "has no value, so {effect}; set one or remove the key"
    ))
}

/// Recognizes what a template or an editor has left in a text.
fn spelling(text: &str) -> Option<String> {
    let is_invisible = |c: char| !c.is_ascii() && (c.is_whitespace() || c == '\u{200b}');
    let mistake = if has_variable(text) {
        "looks like a variable, but is used as written; write the value itself"
    } else if text.starts_with(QUOTES) || text.ends_with(QUOTES) {
        "has curly quotes, which become part of the value; use straight quotes"
    } else if text.starts_with(is_invisible) || text.ends_with(is_invisible) {
        "begins or ends with an invisible character, which becomes part of the value; remove it"
    } else {
        return None;
    };
    Some(mistake.to_owned())
}

/// Recognizes `${NAME}`, `$(NAME)` and `{{ name }}` anywhere, and `$NAME` or `%NAME%` alone.
fn has_variable(text: &str) -> bool {
    let is_name = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_uppercase())
            && (name.chars()).all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
    };
    let encloses = |(open, close): (&str, &str)| {
        let rest = text.split_once(open);
        rest.is_some_and(|(_, rest)| rest.contains(close))
    };
    let between_percents = text.strip_prefix('%').and_then(|it| it.strip_suffix('%'));
    let brackets = [("${", "}"), ("$(", ")"), ("{{", "}}")];
    brackets.into_iter().any(encloses)
        || text.strip_prefix('$').is_some_and(is_name)
        || between_percents.is_some_and(is_name)
}

/// Recognizes a pattern in which `.*` stands for any text. A dot is expected in a version, and the
/// author of a pattern with a plain `*` knows the wildcards.
fn expression(path: &str, pattern: &str) -> Option<String> {
    if !GLOBS.contains(&last_key(path)) || path == EXPRESSIONS || is_expression(pattern) {
        return None;
    }
    let (before, _) = pattern.split_once(".*")?;
    // In a repository's name, `*` stops at a slash.
    let is_repository = !matches!(last_key(path), "tags" | "except");
    let glob = match pattern.strip_suffix(".*").filter(|_| is_repository) {
        Some(start) if start.is_empty() || start.ends_with('/') => format!("`{start}**`"),
        Some(start) if start.ends_with(['-', '_']) => format!("`{start}*/**` or `{start}*`"),
        Some(start) => format!("`{start}/**` for the repositories below it"),
        None => format!("`{}`", pattern.replace(".*", "*")),
    };
    let has_wildcard = pattern.replace(".*", "").contains(['*', '?']);
    let is_number = |part: &str| part.ends_with(|c: char| c.is_ascii_digit());
    let is_version = before.split('.').any(is_number);
    let follows_separator = before.ends_with(['-', '_']);
    (follows_separator || !has_wildcard && !is_version).then(|| {
        let literal = pattern.replace(".*", ".?*");
        format!(
            "has `{pattern}`, which looks like a regular expression, but matches only names with \
             the dot; write {glob}, or `{literal}` if you mean the dot"
        )
    })
}

/// Recognizes an age whose unit could be meant as months.
fn minutes(path: &str, text: &str) -> Option<String> {
    let count: u32 = text.strip_suffix('m')?.parse().ok()?;
    (count > 0 && AGES.iter().any(|end| format!(".{path}").ends_with(end))).then(|| {
        let days = u64::from(count) * 30;
        format!(
            "is {text}, which means minutes; write {days}d for months, or {count}m0s if you mean \
             minutes"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_patterns_that_misuse_a_dot_look_like_expressions() {
        for pattern in [
            "stable.*",
            "v.*",
            "release-.*",
            "v1-.*",
            "team/app.*",
            "a.*b.*",
        ] {
            assert!(expression("keep.tags", pattern).is_some(), "{pattern}");
            assert!(expression(EXPRESSIONS, pattern).is_none(), "{pattern}");
            assert!(expression("password", pattern).is_none(), "{pattern}");
        }
        let globs = "v1.* 1.2.* v*.* *.*.* v?.* *-rc.* 1.0.0-beta.* sha256-*.sig docker.io/** \
                     docker.*/** nightly.?* stable* /^v-.*$/";
        for pattern in globs.split(' ') {
            assert_eq!(expression("tags", pattern), None, "{pattern}");
        }
    }

    #[test]
    fn the_advice_for_repositories_crosses_slashes() {
        for (pattern, advice) in [
            ("prod.*", "write `prod/**`"),
            ("prod/.*", "write `prod/**`"),
            ("team-.*", "write `team-*/**`"),
        ] {
            let warning = expression("rule.repositories", pattern).unwrap();
            assert!(warning.contains(advice), "{warning}");
        }
    }

    #[test]
    fn variables_and_quotes_are_told_from_ordinary_text() {
        for text in [
            "${NAME}",
            "Bearer ${token:-none}",
            "$(NAME)",
            "$DB_PASSWORD",
            "%NAME%",
            "{{ .Values.password }}",
            "\u{201c}alice",
            "\u{2018}alice\u{2019}",
            "alice\u{a0}",
        ] {
            assert!(spelling(text).is_some(), "{text}");
        }
        for text in [
            "robot$shop+ci",
            "$2y$04$abc",
            "$ecret",
            "100%",
            "(uid={user})",
            "o\u{2019}brien",
            "{\"a\": {\"b\": 1}}",
        ] {
            assert_eq!(spelling(text), None, "{text}");
        }
    }

    #[test]
    fn only_ages_in_whole_minutes_could_be_months() {
        for (path, text, is_mistake) in [
            ("retention[0].keep.pushedwithin", "6m", true),
            ("gc.untagged.age", "3m", true),
            ("ttl", "1m", true),
            ("audit.retention", "6m0s", false),
            ("audit.retention", "1h30m", false),
            ("gc.trash", "0m", false),
            ("tagttl", "5m", false),
            ("access.tokenlifetime", "5m", false),
        ] {
            assert_eq!(minutes(path, text).is_some(), is_mistake, "{path}: {text}");
        }
    }
}
