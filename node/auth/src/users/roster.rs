//! Remembers the entries that have left this node's htpasswd file, so that a name's next owner does not
//! revive the personal tokens of the former one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::{milliseconds, replace_file, unix_ms};
use serde::{Deserialize, Serialize};

use super::Users;
use crate::limits::ABSENCE_MAX;

/// Holds the [`Entries`] as JSON, in the data directory.
const FILE: &str = "htpasswd-users.json";

#[derive(Default, Serialize, Deserialize)]
struct Entries {
    /// The version of each user's entry.
    present: BTreeMap<String, String>,
    absent: BTreeMap<String, Absence>,
}

#[derive(Serialize, Deserialize)]
struct Absence {
    version: String,
    since_unix_ms: u64,
}

/// How an absence has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The same entry is back.
    Returned,
    /// The user has left, and the tokens from before this time are void.
    Left(u64),
}

impl Entries {
    fn observe(&mut self, present: BTreeMap<String, String>, now: u64) {
        for (name, version) in std::mem::replace(&mut self.present, present) {
            if !self.present.contains_key(&name) {
                self.absent.entry(name).or_insert(Absence {
                    version,
                    since_unix_ms: now,
                });
            }
        }
    }

    /// `current` is the version of the password that the name has now.
    fn outcome(&self, name: &str, current: Option<&str>, now: u64) -> Option<Outcome> {
        let absence = self.absent.get(name)?;
        let is_recent = now.saturating_sub(absence.since_unix_ms) < milliseconds(ABSENCE_MAX);
        match current {
            Some(version) if version == absence.version => Some(Outcome::Returned),
            None if is_recent => None,
            _ => Some(Outcome::Left(absence.since_unix_ms)),
        }
    }
}

pub(crate) struct Roster {
    path: PathBuf,
    entries: Mutex<Entries>,
    /// Whether no earlier start has left a record.
    pub(crate) is_new: bool,
    /// Whether the node has no data directory, so that no start leaves one.
    pub(crate) is_temporary: bool,
}

impl Roster {
    pub(crate) fn open(datadir: &Path, is_temporary: bool) -> Result<Self, String> {
        let path = datadir.join(FILE);
        let stored = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.and_then(|it| Ok(serde_json::from_slice(&it)?)),
        };
        let stored: Option<Entries> = stored.map_err(|error| {
            format!(
                "cannot read {}: {error}; if it is damaged, delete it",
                path.display()
            )
        })?;
        Ok(Self {
            path,
            is_new: stored.is_none(),
            is_temporary,
            entries: Mutex::new(stored.unwrap_or_default()),
        })
    }

    /// Takes note of the current file.
    pub(crate) fn observe(&self, users: &Users) {
        let present = users.file.as_ref().map(|it| it.versions());
        lock(&self.entries).observe(present.unwrap_or_default(), unix_ms());
    }

    pub(crate) fn outcome(&self, users: &Users, name: &str) -> Option<Outcome> {
        let entries = lock(&self.entries);
        entries.absent.get(name)?;
        entries.outcome(name, users.version(name).as_deref(), unix_ms())
    }

    /// Returns the absences that have ended.
    pub(crate) fn outcomes(&self, users: &Users) -> Vec<(String, Outcome)> {
        let names = Vec::from_iter(lock(&self.entries).absent.keys().cloned());
        let ended = |name: String| self.outcome(users, &name).map(|it| (name, it));
        names.into_iter().filter_map(ended).collect()
    }

    pub(crate) fn forget(&self, name: &str) {
        lock(&self.entries).absent.remove(name);
    }

    pub(crate) async fn save(&self) -> Result<(), RegistryError> {
        let (path, text) = (self.path.clone(), serde_json::to_vec(&*lock(&self.entries)));
        let saved = spawn_blocking(move || replace_file(&path, &text?)).await;
        saved
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| {
                RegistryError::Internal(
                    format!("cannot write {}: {error}", self.path.display()).into(),
                )
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_entry_ends_an_absence_without_a_loss() {
        let (week, left) = (milliseconds(ABSENCE_MAX), Some(Outcome::Left(1)));
        // Each character is one version of the file, and `-` one that lacks the user.
        for (history, now, expected) in [
            ("ab", 2, None),
            ("a-", week, None),
            ("a-", week + 1, left),
            ("a-a", week + 1, Some(Outcome::Returned)),
            ("a-b", 2, left),
            ("a--b", 3, left),
            ("a-b-b", 4, left),
            ("ab-b", 3, Some(Outcome::Returned)),
            ("-a", 2, None),
        ] {
            let (mut entries, mut current) = (Entries::default(), None);
            for (version, time) in history.chars().zip(0..) {
                current = (version != '-').then(|| version.to_string());
                let present = current.clone().map(|it| ("alice".to_owned(), it));
                entries.observe(present.into_iter().collect(), time);
            }
            let outcome = entries.outcome("alice", current.as_deref(), now);
            assert_eq!(outcome, expected, "{history}");
        }
    }
}
