//! Decides from when the end of life of an operating system counts against an image.

use roadstead_cluster::scans::{self, END_OF_LIFE, Query};
use roadstead_proto::rpc::scans::{Priority, Scan};

use super::limits::END_OF_LIFE_GRACE_DAYS;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Returns from when an end of life counts for the scan that has leased `row`, in Unix milliseconds.
/// A rescan never extends a grace period.
pub(crate) fn end_of_life_start(row: &Scan, now_unix_ms: u64) -> u64 {
    let query = Query::new(END_OF_LIFE);
    if let Some(known) = scans::verdicts(row).find(|it| query.find(it).is_some()) {
        return known.grace_until_unix_ms;
    }
    let job = row.job.unwrap_or_default();
    // The second scanner of a new image continues its first scan.
    let is_new = matches!(job.priority(), Priority::New | Priority::Requested);
    let has_passed = scans::verdicts(row)
        .any(|it| !is_new || it.kind.is_empty() || Some(&*it.kind) == scans::job_scanner(&job));
    if !has_passed {
        return 0;
    }
    // All images of one day share an end, and so a condition.
    (now_unix_ms.div_ceil(DAY_MS) + END_OF_LIFE_GRACE_DAYS) * DAY_MS
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::scans::{Job, Severity, Summary};

    use super::*;

    #[test]
    fn only_an_image_that_passed_before_gets_a_grace_period_and_only_once() {
        let clean = |kind: &str| Summary {
            kind: kind.to_owned(),
            ..Summary::default()
        };
        let finding = scans::Finding {
            id: END_OF_LIFE.to_owned(),
            severity: Severity::Critical,
            is_fixable: true,
        };
        let expired = Summary {
            grace_until_unix_ms: 7,
            ..scans::encode([&finding]).unwrap()
        };
        let grace = 31 * DAY_MS;
        for (summary, priority, expected) in [
            (None, Priority::Rescan, 0),
            (Some(clean("grype")), Priority::New, 0),
            (Some(clean("grype")), Priority::Rescan, grace),
            (Some(clean("trivy")), Priority::Requested, grace),
            (Some(expired), Priority::Rescan, 7),
        ] {
            let job = Some(Job {
                priority: priority.into(),
                scanner: 1,
                ..Job::default()
            });
            let row = Scan {
                summary,
                job,
                ..Scan::default()
            };
            assert_eq!(end_of_life_start(&row, 1), expected, "{row:?}");
        }
    }
}
