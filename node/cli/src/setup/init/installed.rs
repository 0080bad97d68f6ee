//! Tells a person's edit that no host has yet from a file that is only out of date.

use std::collections::BTreeMap;
use std::path::Path;

use super::certificates::{OF_NODE, OF_PROXY};
use super::derive::is_generated;
use super::files::{Files, INSTALLED, checksum, file_name, is_shared};
use super::plan::{difference, node_of};

/// Returns whether people may edit this file, and the hosts get it unchanged.
fn is_source(path: &str) -> bool {
    let name = file_name(path);
    OF_NODE.contains(&name) || name == OF_PROXY || is_shared(path)
}

/// Returns the file from which a host's file is copied.
fn source(path: &str) -> String {
    match file_name(path) {
        name if node_of(path).is_some() && !is_generated(name) => format!("shared/{name}"),
        _ => path.to_owned(),
    }
}

/// Returns the checksums of the sources without their pending edits. The last entry counts.
fn unedited(current: &Files) -> BTreeMap<String, String> {
    let mut known = BTreeMap::new();
    if let Some(record) = current.get(INSTALLED) {
        let text = String::from_utf8_lossy(record);
        let entries = text.split_whitespace().filter_map(|it| it.split_once('='));
        known.extend(entries.map(|(path, sum)| (source(path), sum.to_owned())));
    } else {
        let copies = current.iter().filter(|it| !it.0.starts_with("shared/"));
        known.extend(copies.map(|(path, contents)| (source(path), checksum(contents))));
    }
    known.retain(|path, _| is_source(path));
    known
}

/// Returns the record, if it changes when `init` itself supplies these files.
pub(super) fn record(current: &Files, supplied: &[&Files]) -> Files {
    let mut known = unedited(current);
    // This edit may be installed by hand, so that a return to the old contents is an edit too.
    for (path, sum) in &mut known {
        if current.get(path).is_some_and(|now| checksum(now) != *sum) {
            "edited".clone_into(sum);
        }
    }
    let supplied = supplied.iter().flat_map(|files| files.iter());
    let sources = supplied.filter(|(path, _)| is_source(path));
    known.extend(sources.map(|(path, contents)| (path.to_owned(), checksum(contents))));
    let text = String::from_iter(
        known
            .iter()
            .flat_map(|(path, sum)| [path.as_str(), "=", sum.as_str(), "\n"]),
    );
    let mut files = Files::default();
    if current.get(INSTALLED) != Some(text.as_bytes()) {
        files.add(INSTALLED, text);
    }
    files
}

/// Refuses to replace a pending edit with a file that is `taken` from the `hosts` in `root`.
pub(super) fn check(
    current: &Files,
    taken: &Files,
    (root, hosts): (&Path, &Files),
) -> Result<(), String> {
    let known = unedited(current);
    let command = |(path, theirs): (&str, &[u8])| {
        let ours = current.get(path);
        let is_edited = is_source(path) && ours.map(checksum).as_ref() != known.get(path);
        let is_dropped = ours.is_none_or(|ours| difference(path, ours, theirs).is_some());
        let (copy, _) = hosts.iter().find(|(_, contents)| *contents == theirs)?;
        (is_edited && is_dropped).then(|| format!("cp -b {} {path}", root.join(copy).display()))
    };
    let commands = Vec::from_iter(taken.iter().filter_map(command));
    if commands.is_empty() {
        return Ok(());
    }
    Err(format!(
        "nothing was adopted, because that would undo an edit that was never installed. In the \
         setup directory, set the edit aside with:\n  {}\nThen adopt again, and repeat the edit.",
        commands.join("\n  ")
    ))
}
