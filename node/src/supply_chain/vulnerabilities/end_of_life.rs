//! Decides from when the end of life of an operating system counts against an image.

use roadstead_cluster::scans::{self, END_OF_LIFE, Query};
use roadstead_proto::rpc::scans::{Priority, Scan};

use super::limits::END_OF_LIFE_GRACE_DAYS;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// What a verdict records if its scanner reports an end of life.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum EndOfLife {
    /// No finding, because the feature level cannot store the grace period that the image needs.
    #[default]
    Deferred,
    /// The finding counts from this time in Unix milliseconds.
    CountsFrom(u64),
}

impl EndOfLife {
    /// Decides for the scan that has leased `row`. A rescan never extends a grace period.
    pub(crate) fn of(row: &Scan, can_store_grace: bool, now_unix_ms: u64) -> Self {
        let query = Query::new(END_OF_LIFE);
        if let Some(known) = scans::verdicts(row).find(|it| query.find(it).is_some()) {
            return Self::CountsFrom(known.grace_until_unix_ms);
        }
        let job = row.job.unwrap_or_default();
        // The second scanner of a new image continues its first scan.
        let is_new = matches!(job.priority(), Priority::New | Priority::Requested);
        let has_passed = scans::verdicts(row)
            .any(|it| !is_new || it.kind.is_empty() || Some(&*it.kind) == scans::job_scanner(&job));
        match (has_passed, can_store_grace) {
            (false, _) => Self::CountsFrom(0),
            (true, false) => Self::Deferred,
            // All images of one day share an end, and so a condition.
            (true, true) => {
                Self::CountsFrom((now_unix_ms.div_ceil(DAY_MS) + END_OF_LIFE_GRACE_DAYS) * DAY_MS)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::scans::{Job, Severity, Summary};

    use super::EndOfLife::{CountsFrom, Deferred};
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
        let grace = [Deferred, CountsFrom(31 * DAY_MS)];
        for (summary, priority, expected) in [
            (None, Priority::Rescan, [CountsFrom(0); 2]),
            (Some(clean("grype")), Priority::New, [CountsFrom(0); 2]),
            (Some(clean("grype")), Priority::Rescan, grace),
            (Some(clean("trivy")), Priority::Requested, grace),
            (Some(expired), Priority::Rescan, [CountsFrom(7); 2]),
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
            let decided = [false, true].map(|can_store| EndOfLife::of(&row, can_store, 1));
            assert_eq!(decided, expected, "{row:?}");
        }
    }
}
