//! Words a row of the audit log, for the CLI and the web UI.

use std::collections::HashSet;

use roadstead_base::format::count;
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::events::AuditEntry;

use super::arguments::Arguments;
use super::phrases::{Part, is_carrier, past, phrase, resource_change, words};
use super::{Row, access, is_scanner};

/// Images that a sentence names.
const NAMES_MAX: usize = 10;

/// Bytes of notes that fit next to their sentence.
const SHORT_NOTES_BYTES_MAX: usize = 200;

/// The changes of content. The first that an action contains says what it did.
const CONTENT: [&str; 7] = [
    "repository.delete",
    "manifest.push",
    "manifest.delete",
    "tag.delete",
    "blob.delete",
    "blob.mount",
    "blob.push",
];

/// What happened, in words.
#[derive(Debug)]
pub struct Sentence {
    /// The name by which a search finds the action.
    pub action: String,
    /// Who did what.
    pub text: String,
    /// The remaining facts.
    pub notes: Vec<String>,
}

impl Sentence {
    pub fn of(row: &Row) -> Self {
        let call = row.first(Part::Call);
        let (change, content) = (row.first(Part::Change), row.first(Part::Content));
        if call.is_some_and(access::is_record) {
            let mut sentence = Self::of_entry(&row.newest);
            sentence.notes.extend(access::describe(row.entries().rev()));
            return sentence;
        }
        let mut sentence = match (call, change, content) {
            (Some(call), ..) if !is_carrier(call) => Self::of_entry(call),
            (_, _, Some(_)) => Self::of_content(row),
            (_, Some(change), None) => Self::of_change(row, change),
            (_, None, None) => return Self::of_entry(&row.newest),
        };
        // The other entry keeps its facts, such as the options of a call.
        let other = match call {
            Some(call) if !is_carrier(call) => change,
            carrier => carrier,
        };
        let notes = other.map(|entry| Self::of_entry(entry).notes);
        let is_repeated = |note: &String| {
            let keys = ["documents: ", "target: "];
            keys.iter().any(|key| note.starts_with(key))
        };
        let notes = notes.into_iter().flatten();
        (sentence.notes).extend(notes.filter(|note| !is_repeated(note)));
        sentence
    }

    /// Words one entry by itself.
    pub fn of_entry(entry: &AuditEntry) -> Self {
        let mut arguments = match resource_change(&entry.action, &entry.detail) {
            Some(_) => Arguments::of_resource(&entry.detail),
            None => Arguments::parse(&entry.detail),
        };
        arguments.take("settings");
        arguments.take("part");
        let is_dry_run = arguments.take("dry_run").is_some_and(|it| it == "true");
        let filled = fill(&phrase_of(entry, &entry.action), |key| match key {
            "kind" => arguments.take(key).map(|kind| words(&kind)),
            "image" => arguments.take(key).or_else(|| Some(name(entry))),
            "repository" => arguments
                .take(key)
                .or_else(|| Some(entry.repository.clone())),
            _ => arguments.take(key),
        });
        let predicate = match (entry.error.as_str(), is_dry_run) {
            ("", false) => past(&filled),
            ("", true) => format!("made a dry run to {}", filled.replace("ask to ", "")),
            (error, _) => format!("tried to {filled}, but failed: {}", words(error)),
        };
        let mut notes = arguments.notes();
        notes.retain(|note| *note != format!("user: {}", entry.user));
        if is_dry_run && !entry.error.is_empty() {
            notes.push("dry run".to_owned());
        }
        notes.extend(digests(entry));
        Self {
            action: entry.action.clone(),
            text: format!("{} {predicate}", actor(entry)),
            notes,
        }
    }

    /// Words a change, with the counts of each of its steps.
    fn of_change(row: &Row, change: &AuditEntry) -> Self {
        let steps = row.entries().filter(|it| Part::of(it) == Part::Change);
        Self {
            notes: steps.flat_map(|step| Self::of_entry(step).notes).collect(),
            ..Self::of_entry(change)
        }
    }

    fn of_content(row: &Row) -> Self {
        let having = |action: &str| {
            let entries = row.entries().rev();
            Vec::from_iter(entries.filter(|entry| entry.action == action))
        };
        let mut groups = CONTENT.into_iter().map(having);
        let main = groups.find(|it| !it.is_empty()).unwrap_or_default();
        let lead = main.first().copied().unwrap_or(&row.newest);
        let action = match lead.cause.as_str() {
            "" => &lead.action,
            _ => &lead.cause,
        };
        // A tag names an image better than a digest does, unless it is that of a signature.
        let is_named = |it: &&AuditEntry| !it.tag.is_empty() && cosign_subject(&it.tag).is_none();
        let tagged = Vec::from_iter(row.entries().rev().filter(is_named));
        let named = if tagged.is_empty() { &main } else { &tagged };
        let filled = fill(&phrase_of(lead, action), |key| match key {
            "repository" => Some(lead.repository.clone()),
            _ => Some(list(named)),
        });
        let mut notes = Vec::new();
        let mut mounts = having("blob.mount").into_iter();
        if let Some(mount) = mounts.find(|mount| !mount.detail.is_empty()) {
            notes.extend(Arguments::parse(&mount.detail).notes());
        }
        if lead.action == "repository.delete" {
            notes.push(count(tagged.len() as u64, "tag"));
        } else if let [only] = named[..] {
            notes.extend(digests(only));
        }
        let manifests = row
            .entries()
            .filter(|it| it.action.starts_with("manifest."));
        let manifests: HashSet<_> = manifests.map(|entry| &entry.digest).collect();
        if manifests.len() > 1 {
            notes.push(count(manifests.len() as u64, "manifest"));
        }
        Self {
            action: action.clone(),
            text: format!("{} {}", actor(lead), past(&filled)),
            notes,
        }
    }

    /// Returns whether the notes fit next to the sentence.
    pub fn is_short(&self) -> bool {
        self.notes.iter().map(String::len).sum::<usize>() <= SHORT_NOTES_BYTES_MAX
    }
}

/// A node of a later release can record an action that has no phrase here.
fn phrase_of(entry: &AuditEntry, action: &str) -> String {
    let unknown = || format!("call \"{}\"", words(action.trim_start_matches("admin.")));
    phrase(action, &entry.detail).unwrap_or_else(unknown)
}

/// Replaces the placeholders. A call that failed early has no arguments.
fn fill(phrase: &str, mut value: impl FnMut(&str) -> Option<String>) -> String {
    let words = phrase.split(' ').map(|word| {
        let key = word.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
        let value = key.map_or_else(|| Some(word.to_owned()), &mut value);
        let value = value.filter(|text| !text.is_empty());
        value.unwrap_or_else(|| "(unknown)".to_owned())
    });
    Vec::from_iter(words).join(" ")
}

fn actor(entry: &AuditEntry) -> String {
    match entry.credential.strip_prefix("rule:") {
        _ if !entry.user.is_empty() => entry.user.clone(),
        _ if is_scanner(&entry.action, &entry.credential) => "The scanner".to_owned(),
        Some(rule) => format!("The replication rule {rule}"),
        None if entry.address.is_empty() => "The registry".to_owned(),
        None => "Someone".to_owned(),
    }
}

fn name(entry: &AuditEntry) -> String {
    match (entry.tag.as_str(), entry.digest.as_str()) {
        ("", "") => entry.repository.clone(),
        ("", digest) => format!("{}@{digest:.19}", entry.repository),
        (tag, _) => format!("{}:{tag}", entry.repository),
    }
}

fn list(entries: &[&AuditEntry]) -> String {
    let names = entries.iter().take(NAMES_MAX).map(|entry| name(entry));
    let names = Vec::from_iter(names).join(", ");
    match entries.len().saturating_sub(NAMES_MAX) {
        0 => names,
        others => format!("{names} and {others} more"),
    }
}

/// Says what a tag points to, and pointed to before.
fn digests(entry: &AuditEntry) -> Vec<String> {
    let (digest, previous) = (&entry.digest, &entry.previous_digest);
    let mut notes = Vec::new();
    if !entry.tag.is_empty() && !digest.is_empty() {
        notes.push(format!("{digest:.19}"));
    }
    if !previous.is_empty() && previous != digest {
        notes.push(format!("was {previous:.19}"));
    }
    notes
}
