//! Whether the scanners have yet to install a database, so that no verdict is current.

use roadstead_base::conditions::catalog::SCANNER_BROKEN;
use roadstead_cluster::conditions::Board;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::scans::State;
use roadstead_cluster::{milliseconds, read, scans, unix_ms};
use roadstead_proto::rpc::peer::Condition;
use roadstead_proto::rpc::scans::Database;
use roadstead_proto::rpc::state;
use roadstead_proto::{RepositoryName, Tag};

use super::health::is_active;
use super::limits::UPDATE_SILENCE_MAX;

/// Begins the key of the condition for a failing update.
pub(super) const FAILURE_PREFIX: &str = "updates of the database";

#[derive(Debug, Clone, Default)]
pub struct Updates {
    pub(crate) board: Board,
    /// `scanning.databases`
    pub(crate) mirrors: Vec<(RepositoryName, Tag)>,
}

impl Updates {
    /// Returns a text that changes with each mirrored database, and with each request to scan all
    /// images. A worker that sees it change checks for a database before its next job.
    pub(crate) fn revision(&self, view: &dyn View) -> Result<String, Fault> {
        let generation = scans::status(view)?.unwrap_or_default().required_generation;
        let mut parts = Vec::from_iter(self.tags(view)?.into_iter().map(|tag| tag.digest));
        parts.extend((generation > 0).then(|| generation.to_string()));
        Ok(parts.join("-"))
    }

    /// Returns the scanners that have requested no job since a mirrored database was pushed.
    pub(super) fn lagging_scanners(&self, view: &dyn View) -> Result<Vec<String>, Fault> {
        let tags = self.tags(view)?;
        let pushed_at_ms = tags.iter().filter_map(|tag| tag.pushed_at_ms).max();
        let mut databases = scans::status(view)?.unwrap_or_default().databases;
        databases.retain(|_, database| Some(database.seen_ms) < pushed_at_ms);
        Ok(databases.into_keys().collect())
    }

    /// Returns whether a database is waiting for a scanner, or a scanner cannot bring a newer one.
    pub fn are_pending(&self, view: &dyn View) -> Result<bool, Fault> {
        if self.are_failing() || !self.lagging_scanners(view)?.is_empty() {
            return Ok(true);
        }
        let databases = scans::status(view)?.unwrap_or_default().databases;
        let facts = self.board.facts();
        let conditions = Vec::from_iter(facts.raised.values().flatten().chain(&facts.current));
        Ok(databases
            .iter()
            .any(|(scanner, database)| is_stalled(scanner, database, &conditions, unix_ms())))
    }

    /// Returns whether a manifest awaits its first scan, or one with a newer database.
    pub(crate) fn is_scan_due(
        &self,
        view: &dyn View,
        repository: &str,
        digest: &str,
    ) -> Result<bool, Fault> {
        let row = scans::scan(view, repository, digest)?.unwrap_or_default();
        match scans::state(view, repository, digest)? {
            State::Waiting => return Ok(true),
            State::Scanned(_) if row.error.is_empty() || row.is_postponed => {}
            _ => return Ok(false),
        }
        let lagging = self.lagging_scanners(view)?;
        let mut databases = scans::status(view)?.unwrap_or_default().databases;
        // Nobody should wait for a second scanner that has no worker.
        if databases.values().any(is_active) {
            databases.retain(|_, database| is_active(database));
        }
        Ok(databases.iter().any(|(scanner, database)| {
            let is_current = scans::verdicts(&row)
                .filter(|verdict| verdict.kind.is_empty() || verdict.kind == *scanner)
                .any(|verdict| verdict.database_unix_ms >= database.built_unix_ms);
            !is_current || lagging.contains(scanner)
        }))
    }

    /// Returns the tags of a repository from which the workers install a database.
    pub fn mirrored_tags(&self, repository: &RepositoryName) -> Vec<&str> {
        let mirrors = self.mirrors.iter().filter(|(name, _)| name == repository);
        mirrors.map(|(_, tag)| tag.as_str()).collect()
    }

    fn are_failing(&self) -> bool {
        let facts = self.board.facts();
        let mut conditions = facts.raised.values().flatten().chain(&facts.current);
        conditions.any(|condition| condition.key.starts_with(FAILURE_PREFIX))
    }

    fn tags(&self, view: &dyn View) -> Result<Vec<state::Tag>, Fault> {
        let mut tags = Vec::new();
        for (name, tag) in &self.mirrors {
            tags.extend(read::tag(view, name.as_str(), tag.as_str())?);
        }
        Ok(tags)
    }
}

/// Returns whether a scanner has had no working worker since one paused, or for longer than a worker
/// waits between its checks for a database.
fn is_stalled(
    scanner: &str,
    database: &Database,
    conditions: &[&Condition],
    now_unix_ms: u64,
) -> bool {
    let is_pause = |it: &&Condition| {
        it.name == SCANNER_BROKEN.name
            && it.key == scanner
            && database.seen_unix_ms <= it.since_unix_ms
    };
    now_unix_ms.saturating_sub(database.seen_unix_ms) > milliseconds(UPDATE_SILENCE_MAX)
        || conditions.iter().any(is_pause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scanner_is_stalled_after_a_pause_or_a_long_silence() {
        let database = Database {
            seen_unix_ms: 100,
            ..Database::default()
        };
        let pause = |key: &str, since_unix_ms| Condition {
            name: SCANNER_BROKEN.name.to_owned(),
            key: key.to_owned(),
            since_unix_ms,
            ..Condition::default()
        };
        let late = 101 + milliseconds(UPDATE_SILENCE_MAX);
        for (condition, now, expected) in [
            (pause("trivy", 150), 200, true),
            (pause("trivy", 50), 200, false),
            (pause("grype", 150), 200, false),
            (Condition::default(), late, true),
        ] {
            assert_eq!(is_stalled("trivy", &database, &[&condition], now), expected);
        }
    }
}
