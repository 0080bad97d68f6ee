//! What a plan leaves out or changes, and what the operator has to do about it.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Value, json};

use crate::api::printable;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Something fails until the operator acts.
    Action,
    /// The name is in use here.
    Conflict,
    /// There is no equivalent.
    LeftOut,
    /// The translation is inexact.
    Difference,
}

impl Topic {
    pub const ALL: [Self; 4] = [
        Self::Action,
        Self::Conflict,
        Self::LeftOut,
        Self::Difference,
    ];

    pub fn heading(self) -> &'static str {
        match self {
            Self::Action => "To do before the switch",
            Self::Conflict => "Left out, because the name is in use here",
            Self::LeftOut => "Left out, because there is no equivalent",
            Self::Difference => "Different from Harbor",
        }
    }

    fn key(self) -> &'static str {
        match self {
            Self::Action => "action",
            Self::Conflict => "conflict",
            Self::LeftOut => "left_out",
            Self::Difference => "difference",
        }
    }
}

/// Each piece of advice, with the subjects that it applies to.
#[derive(Debug, Default)]
pub struct Report(BTreeMap<(Topic, &'static str), Vec<String>>);

impl Report {
    /// `subject` may contain Harbor's text.
    pub fn add(&mut self, topic: Topic, advice: &'static str, subject: impl AsRef<str>) {
        let (subjects, subject) = (
            self.0.entry((topic, advice)).or_default(),
            printable(subject.as_ref()),
        );
        if subjects.last() != Some(&subject) {
            subjects.push(subject);
        }
    }

    pub fn count(&self, topic: Topic) -> usize {
        let notes = self.0.iter().filter(|((other, _), _)| *other == topic);
        notes.map(|(_, subjects)| subjects.len()).sum()
    }

    pub fn to_json(&self) -> Value {
        let notes = self.0.iter().map(|((topic, advice), subjects)| {
            json!({ "topic": topic.key(), "advice": advice, "subjects": subjects })
        });
        notes.collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut current = None;
        for ((topic, advice), subjects) in &self.0 {
            if current.replace(*topic) != Some(*topic) {
                let heading = topic.heading();
                writeln!(formatter, "\n{heading}\n{}", "=".repeat(heading.len()))?;
            }
            writeln!(formatter, "\n{advice}")?;
            for subject in subjects {
                writeln!(formatter, "  - {subject}")?;
            }
        }
        Ok(())
    }
}
