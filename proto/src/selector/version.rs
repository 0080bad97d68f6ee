//! The versions of tags, and ranges of them in the syntax of Helm and Flux.
//!
//! `semver` compares. Its parser reads Cargo's syntax, which lacks `||` and spaces, takes `1.2` for
//! `^1.2`, and refuses the leading zero of `2025.04`, so this module splits a range itself.

use semver::{Comparator, Op, Prerelease};

use super::SyntaxError;
use crate::limits::RANGE_BYTES_MAX;

/// One to three numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version {
    /// The major, minor and patch number. One that is not written is 0.
    pub numbers: [u64; 3],
    /// How many of them are written.
    pub length: usize,
}

impl Version {
    /// Reads an optional `v` and up to three numbers. A pre-release or another suffix is no version.
    pub fn parse(text: &str) -> Option<Self> {
        let (mut numbers, mut length) = ([0; 3], 0);
        for digits in text.strip_prefix('v').unwrap_or(text).split('.') {
            if !digits.bytes().all(|it| it.is_ascii_digit()) {
                return None;
            }
            *numbers.get_mut(length)? = digits.parse().ok()?;
            length += 1;
        }
        Some(Self { numbers, length })
    }

    pub(super) fn is_in(self, range: &str) -> bool {
        let [major, minor, patch] = self.numbers;
        let version = semver::Version::new(major, minor, patch);
        let holds = |it: &Condition| it.comparator.matches(&version) != it.is_negated;
        let alternatives = parse(range).unwrap_or_default();
        alternatives.iter().any(|all| all.iter().all(holds))
    }
}

struct Condition {
    comparator: Comparator,
    is_negated: bool,
}

/// An operator precedes those that begin it.
const OPERATORS: [(&str, Op); 9] = [
    (">=", Op::GreaterEq),
    ("<=", Op::LessEq),
    ("!=", Op::Exact),
    ("~>", Op::Tilde),
    (">", Op::Greater),
    ("<", Op::Less),
    ("=", Op::Exact),
    ("~", Op::Tilde),
    ("^", Op::Caret),
];

const WILDCARDS: [&str; 3] = ["x", "X", "*"];

/// The text from a mistake on, and its description.
type Mistake<'a> = (&'a str, &'static str);

/// Reads the version at the start of `text`. Returns its comparator and the rest.
fn bound(op: Op, text: &str) -> Result<(Comparator, &str), Mistake<'_>> {
    let (word, rest) = text.split_at(text.find([' ', ',', '|']).unwrap_or(text.len()));
    let mut numbers = word;
    while let Some((head, last)) = numbers.rsplit_once('.')
        && WILDCARDS.contains(&last)
    {
        numbers = head;
    }
    let is_any = WILDCARDS.contains(&numbers) && op == Op::Exact;
    let (op, numbers) = if is_any {
        (Op::GreaterEq, "0")
    } else {
        (op, numbers)
    };
    let reason = match word.contains('-') {
        true => "a version has no pre-release; write a span with spaces, as in `1.2 - 1.4`",
        false => "expected a version, such as `1.20` or `1.20.x`",
    };
    let Version { numbers, length } = Version::parse(numbers).ok_or((text, reason))?;
    let comparator = Comparator {
        op,
        major: numbers[0],
        minor: (length > 1).then_some(numbers[1]),
        patch: (length > 2).then_some(numbers[2]),
        pre: Prerelease::EMPTY,
    };
    Ok((comparator, rest.trim_start_matches(' ')))
}

/// Returns alternatives, each of which has conditions that must all hold.
fn parse(range: &str) -> Result<Vec<Vec<Condition>>, Mistake<'_>> {
    let (mut alternatives, mut all) = (Vec::new(), Vec::new());
    let mut rest = range;
    loop {
        rest = rest.trim_start_matches(' ');
        let operator = OPERATORS.into_iter().find(|it| rest.starts_with(it.0));
        let (sign, op) = operator.unwrap_or(("", Op::Exact));
        let mut comparator;
        (comparator, rest) = bound(op, rest[sign.len()..].trim_start_matches(' '))?;
        let is_negated = sign == "!=";
        if let Some(end) = rest.strip_prefix("- ").filter(|_| sign.is_empty()) {
            comparator.op = Op::GreaterEq;
            all.push(Condition {
                comparator,
                is_negated,
            });
            (comparator, rest) = bound(Op::LessEq, end.trim_start_matches(' '))?;
        }
        all.push(Condition {
            comparator,
            is_negated,
        });
        if rest.is_empty() {
            alternatives.push(all);
            return Ok(alternatives);
        } else if let Some(next) = rest.strip_prefix("||") {
            alternatives.push(std::mem::take(&mut all));
            rest = next;
        } else {
            rest = rest.strip_prefix(',').unwrap_or(rest);
        }
    }
}

/// Checks a range of versions, such as `>=1.20 <2`.
///
/// # Errors
/// The first mistake, with its position.
pub fn check_range(range: &str) -> Result<(), SyntaxError> {
    let (offset, reason) = match parse(range) {
        Err((rest, reason)) => (range.len() - rest.len(), reason.to_owned()),
        Ok(_) if range.len() > RANGE_BYTES_MAX => (
            RANGE_BYTES_MAX,
            format!("the range is longer than {RANGE_BYTES_MAX} characters"),
        ),
        Ok(_) => return Ok(()),
    };
    Err(SyntaxError {
        kind: "version range",
        text: range.to_owned(),
        offset,
        reason,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_is_reported_with_its_position() {
        for (range, position, reason) in [
            ("", 1, "expected a version"),
            (">=1.20 <two", 9, "expected a version"),
            (">=1.20 and <2", 8, "expected a version"),
            ("1 | 2", 3, "expected a version"),
            ("1 ||", 5, "expected a version"),
            ("≥1", 1, "expected a version"),
            ("1.x.3", 1, "expected a version"),
            ("1.2.3.4", 1, "expected a version"),
            (">=1.2.0-0", 3, "pre-release"),
            ("1.2-1.4", 1, "`1.2 - 1.4`"),
            (&"1 ".repeat(200), 257, "longer than"),
        ] {
            let error = check_range(range).unwrap_err().to_string();
            let place = format!("at character {position}: ");
            assert!(error.contains(&place) && error.contains(reason), "{error}");
        }
    }
}
