//! Reports problems at the key that has them.

use std::fmt;

use super::Report;
use super::tree::{Node, Origin, join};

/// A key of a document, which need not be written in it.
#[derive(Clone, Debug)]
pub(crate) struct Place<'a> {
    pub(crate) node: Option<&'a Node>,
    /// The location of the key, or else of the nearest section that is written.
    pub(crate) origin: &'a Origin,
    pub(crate) path: String,
    pub(crate) report: &'a Report,
}

impl<'a> Place<'a> {
    pub(crate) fn root(node: &'a Node, report: &'a Report) -> Self {
        Self {
            node: Some(node),
            origin: &node.origin,
            path: String::new(),
            report,
        }
    }

    fn below(&self, node: Option<&'a Node>, step: &str) -> Self {
        Self {
            node,
            origin: node.map_or(self.origin, |node| &node.origin),
            path: join(&self.path, step),
            report: self.report,
        }
    }

    pub(crate) fn child(&self, name: &str) -> Self {
        self.below(self.node.and_then(|it| it.map()?.get(name)), name)
    }

    pub(crate) fn item(&self, index: usize) -> Self {
        let item = self.node.and_then(|it| it.items().get(index));
        self.below(item, &format!("[{index}]"))
    }

    /// Follows a path such as `rules[0].users`. An empty one leads to this place.
    pub(crate) fn at(&self, path: &str) -> Self {
        let steps = path.split(['.', '[']).filter(|step| !step.is_empty());
        steps.fold(self.clone(), |place, step| {
            match step.strip_suffix(']').and_then(|index| index.parse().ok()) {
                Some(index) => place.item(index),
                None => place.child(step),
            }
        })
    }

    /// Returns the places of the items of the list at `path`.
    pub(crate) fn items(&self, path: &str) -> impl Iterator<Item = Self> + use<'a> {
        let list = self.at(path);
        (0..list.node.map_or(0, |it| it.items().len())).map(move |index| list.item(index))
    }

    /// Returns the names and places of the keys of this map.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&'a String, Self)> {
        let entries = self.node.into_iter().flat_map(Node::entries);
        entries.map(|(name, node)| (name, self.below(Some(node), name)))
    }

    /// Returns whether a key is written, even without a value.
    pub(crate) fn is_written(&self, path: &str) -> bool {
        self.at(path).node.is_some()
    }

    /// Returns whether a key has a value.
    pub(crate) fn has(&self, path: &str) -> bool {
        self.at(path).node.is_some_and(|node| !node.is_null())
    }

    /// Reports an error that begins with the name of a key. It quotes the value only if the problem
    /// begins with `expected`, so other problems are safe for secrets.
    pub(crate) fn refuse(&self, path: &str, problem: impl AsRef<str>) {
        let (place, problem) = (self.at(path), problem.as_ref());
        match place.node.filter(|_| problem.starts_with("expected ")) {
            Some(node) => place.error(format!("{place} is {}; {problem}", node.describe())),
            None => place.error(format!("{place} {problem}")),
        }
    }

    /// Returns a value, or else reports the problem of its key.
    pub(crate) fn check<T>(&self, path: &str, result: Result<T, String>) -> Option<T> {
        result.map_err(|problem| self.refuse(path, problem)).ok()
    }

    /// Returns a value, or else reports its problem at the line of the key, after `subject`.
    pub(crate) fn verify<T>(&self, subject: &str, result: Result<T, Problem>) -> Option<T> {
        let report = |Problem { path, reason }| {
            let place = self.at(&path);
            let path = place.path.clone();
            place.error(subject.to_owned() + &String::from(Problem { path, reason }));
        };
        result.map_err(report).ok()
    }

    /// Returns the value of a key that other keys make necessary, or else reports it as missing.
    pub(crate) fn require<T>(&self, path: &str, value: Option<T>) -> Option<T> {
        self.check(path, value.ok_or_else(|| "is missing".to_owned()))
    }

    /// Reports a warning that begins with the name of a key.
    pub(crate) fn note(&self, path: &str, problem: impl AsRef<str>) {
        let place = self.at(path);
        place.warn(format!("{place} {}", problem.as_ref()));
    }

    pub(crate) fn error(&self, message: impl Into<String>) {
        self.report.error(self.origin, message);
    }

    pub(crate) fn warn(&self, message: impl Into<String>) {
        self.report.warn(self.origin, message);
    }
}

impl fmt::Display for Place<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.path.as_str() {
            "" => "the document",
            path => path,
        })
    }
}

/// A problem of a value that may not come from a file, with the path that its key would have in one.
#[derive(Debug, PartialEq, Eq)]
pub struct Problem {
    pub(crate) path: String,
    pub(crate) reason: String,
}

impl Problem {
    /// Attributes a failed check to a key.
    pub(crate) fn at<T>(key: &str, checked: Result<T, impl Into<Self>>) -> Result<T, Self> {
        checked.map_err(|problem| {
            let Self { path, reason } = problem.into();
            let path = join(key, &path);
            Self { path, reason }
        })
    }

    /// Fails unless a condition on a key holds.
    pub(crate) fn unless(holds: bool, key: &str, reason: impl Into<String>) -> Result<(), Self> {
        Self::at(key, holds.then_some(()).ok_or_else(|| reason.into()))
    }

    /// Checks each item of the list at a key.
    pub(crate) fn each<'a, I, T, E: Into<Self>>(
        key: &str,
        items: &'a [I],
        mut check: impl FnMut(&'a I) -> Result<T, E>,
    ) -> Result<Vec<T>, Self> {
        let check = |(index, item)| Self::at(&format!("{key}[{index}]"), check(item));
        items.iter().enumerate().map(check).collect()
    }
}

impl From<String> for Problem {
    fn from(reason: String) -> Self {
        let path = String::new();
        Self { path, reason }
    }
}

impl From<&str> for Problem {
    fn from(reason: &str) -> Self {
        reason.to_owned().into()
    }
}

impl From<Problem> for String {
    fn from(Problem { path, reason }: Problem) -> Self {
        match path.as_str() {
            "" => reason,
            _ => format!("{path}: {reason}"),
        }
    }
}
