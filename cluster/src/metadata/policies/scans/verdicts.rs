//! The verdicts in one row: one for each scanner, their union, and which scanner is due.

use std::borrow::Cow;

use roadstead_proto::rpc::scans::{Database, Job, Queue, Scan, Summary};

use super::findings::{self, for_each_finding};

/// The names of the supported scanners. `Job::scanner` counts them from 1.
pub const SCANNERS: [&str; 2] = ["trivy", "grype"];

/// Returns the value of `Job::scanner` for a name, which is 0 for an unknown one.
pub(super) fn number(name: &str) -> u32 {
    let mut numbered = (1..).zip(SCANNERS);
    numbered.find(|it| it.1 == name).map_or(0, |it| it.0)
}

/// Returns the scanner that runs a job, or the only one that may take it.
pub fn job_scanner(job: &Job) -> Option<&'static str> {
    SCANNERS.get(job.scanner.checked_sub(1)? as usize).copied()
}

/// Returns the scanner of a verdict. Below feature level 4, only the report's own text names it.
pub(super) fn kind(verdict: &Summary) -> &str {
    match verdict.kind.as_str() {
        "" if verdict.scanner.starts_with("Grype") => SCANNERS[1],
        "" => SCANNERS[0],
        kind => kind,
    }
}

/// Returns the verdict of each scanner, starting with the latest.
pub fn verdicts(row: &Scan) -> impl Iterator<Item = &Summary> {
    let all = row.summary.iter().chain(&row.further);
    all.filter(|it| !it.is_not_image)
}

pub(super) fn of<'a>(row: &'a Scan, scanner: &str) -> Option<&'a Summary> {
    verdicts(row).find(|it| kind(it) == scanner)
}

/// Returns every finding of any scanner, with the oldest time and database and the latest files.
pub fn union(row: &Scan) -> Option<Cow<'_, Summary>> {
    let mut union = Cow::Borrowed(row.summary.as_ref()?);
    for other in &row.further {
        let union = union.to_mut();
        findings::extend(union, other);
        let mut names = [union.scanner.as_str(), &other.scanner];
        names.sort_unstable();
        union.scanner = names.join(", ");
        union.database_unix_ms = union.database_unix_ms.min(other.database_unix_ms);
        union.scanned_unix_ms = union.scanned_unix_ms.min(other.scanned_unix_ms);
        if union.unsupported_os.is_empty() {
            union.unsupported_os.clone_from(&other.unsupported_os);
        }
        if other.kind.is_empty() {
            union.kind.clear();
        }
        union.grace_until_unix_ms = union.grace_until_unix_ms.max(other.grace_until_unix_ms);
        union.has_sources &= other.has_sources;
        union.lacks_packages |= other.lacks_packages;
        // Scanners name packages differently, so their counts cannot be added.
        let (mut distinct, mut fixable) = ([0; 5], 0);
        for_each_finding(union, |_, severity, is_fixable| {
            distinct[severity as usize] += 1;
            fixable += u32::from(is_fixable);
        });
        union.fixable = union.fixable.max(other.fixable).max(fixable);
        let count = |summary: &Summary, at: usize| summary.counts.get(at).copied().unwrap_or(0);
        let highest = |at: usize| count(union, at).max(count(other, at)).max(distinct[at]);
        union.counts = (0..distinct.len()).map(highest).collect();
    }
    Some(union)
}

/// Returns when the newest database that any worker of a scanner has had was built.
pub fn newest_unix_ms(database: &Database) -> u64 {
    database.built_unix_ms.max(database.lost_unix_ms)
}

/// Returns whether an image has a verdict, but not one of each scanner's newest database.
pub fn is_outdated(queue: &Queue, row: &Scan) -> bool {
    let is_current = |(name, database): (&String, &Database)| {
        of(row, name).is_some_and(|it| it.database_unix_ms == newest_unix_ms(database))
    };
    let is_checked = !queue.databases.is_empty() && queue.databases.iter().all(is_current);
    verdicts(row).next().is_some() && !is_checked
}

/// Returns whether a scan with this database may replace a verdict. One that is newer than every
/// known database dates from before its scanner was retired.
pub(super) fn is_replaceable(queue: &Queue, verdict: &Summary, database_unix_ms: u64) -> bool {
    let newest = queue.databases.get(kind(verdict)).map_or(0, newest_unix_ms);
    verdict.database_unix_ms <= database_unix_ms || verdict.database_unix_ms > newest
}

/// Returns the scanners that must scan the image.
pub(super) fn due<'a>(queue: &'a Queue, row: &'a Scan) -> impl Iterator<Item = &'a str> {
    let is_exempt = row.is_unscannable || row.summary.as_ref().is_some_and(|it| it.is_not_image);
    let is_due = move |(name, database): &(&String, &Database)| {
        let is_stale = |it: &Summary| {
            it.database_unix_ms != database.built_unix_ms
                || it.generation < queue.required_generation.max(1)
        };
        let may_replace = |it| is_replaceable(queue, it, database.built_unix_ms);
        !is_exempt && of(row, name).is_none_or(|it| is_stale(it) && may_replace(it))
    };
    queue.databases.iter().filter(is_due).map(|it| &**it.0)
}

/// Returns `Job::scanner` for a waiting job. It names a scanner only to keep the other from it.
pub(super) fn assignee(queue: &Queue, row: &Scan) -> u32 {
    match Vec::from_iter(due(queue, row))[..] {
        [name] if queue.databases.len() > 1 => number(name),
        _ => 0,
    }
}

/// Replaces the verdict of one scanner.
pub(super) fn set(row: &mut Scan, verdict: Summary) {
    let others = verdicts(row).filter(|it| kind(it) != kind(&verdict));
    row.further = others.cloned().collect();
    row.summary = Some(verdict);
}

/// Drops the verdicts of retired scanners, unless the image would be left without any.
pub(super) fn prune(queue: &Queue, row: &mut Scan) {
    let is_active = |it: &&Summary| queue.databases.contains_key(kind(it));
    let mut active = Vec::from_iter(verdicts(row).filter(is_active).cloned()).into_iter();
    if let Some(latest) = active.next() {
        (row.summary, row.further) = (Some(latest), active.collect());
    }
}
