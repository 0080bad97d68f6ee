//! Adds up the verdicts of an overview.
//!
//! Builds of one application and copies of one image mostly have the same findings. Each distinct
//! set is therefore decoded once, and counted with the number of its images.

use bytes::Bytes;
use roadstead_cluster::scans::{self, Id};
use roadstead_gate::vulnerabilities::Counts;
use roadstead_proto::rpc::scans::{Severity, Summary};

use super::RepositoryRisk;
use crate::browse::Coverage;
use crate::browse::findings::running::Reported;
use crate::browse::findings::scope::{HashMap, Image};
use crate::browse::limits::FINDING_SETS_MAX;

/// The encoded CVEs and other findings of a verdict.
type FindingSet = (Bytes, Bytes);

#[derive(Default)]
pub(super) struct Tally {
    /// The highest `Severity`, as a number, which compares without a branch.
    pub(super) severity: i32,
    pub(super) images: u32,
    pub(super) in_use: u32,
    pub(super) fixable: u32,
    /// The number of the last running image that `in_use` has counted.
    last_running: usize,
}

/// All platforms and copies of one running image.
#[derive(Default)]
struct RunningImage {
    coverage: Coverage,
    sets: Vec<FindingSet>,
}

#[derive(Default)]
pub(super) struct Totals {
    pub(super) coverage: Coverage,
    pub(super) in_use: Coverage,
    pub(super) cves: HashMap<u64, Tally>,
    pub(super) others: HashMap<String, Tally>,
    pub(super) repositories: HashMap<String, RepositoryRisk>,
    /// Less severe findings are not tallied.
    lowest: Severity,
    /// The sets that are not tallied yet, with their counts and the number of their images.
    sets: HashMap<FindingSet, (Counts, u32)>,
    running: HashMap<Reported, RunningImage>,
}

impl Totals {
    pub(super) fn new(lowest: Severity) -> Self {
        Self {
            lowest,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, image: &Image<'_>) {
        let set = image.verdict.map(|it| (it.cves.clone(), it.others.clone()));
        let risk = entry(&mut self.repositories, image.repository);
        risk.coverage.add(image.coverage());
        if let Some(reported) = &image.running_as {
            risk.images_in_use += 1;
            let running = self.running.entry(Reported::clone(reported)).or_default();
            running.coverage.merge(image.coverage());
            let new = set.clone().filter(|it| !running.sets.contains(it));
            running.sets.extend(new);
        }
        if let (Some(set), Some(verdict)) = (set, image.verdict) {
            let known = self.sets.entry(set);
            let (counts, images) = known.or_insert_with(|| (Counts::of(verdict), 0));
            risk.counts.raise_to(counts);
            *images += 1;
        }
        if self.sets.len() == FINDING_SETS_MAX {
            self.tally_sets();
        }
    }

    pub(super) fn finish(&mut self, not_stored: u64) {
        self.tally_sets();
        for risk in self.repositories.values() {
            self.coverage.add(risk.coverage.clone());
        }
        for (number, running) in (1..).zip(std::mem::take(&mut self.running).into_values()) {
            self.in_use.add(running.coverage);
            for set in running.sets {
                self.tally(set, |tally, _| {
                    tally.in_use += u32::from(tally.last_running != number);
                    tally.last_running = number;
                });
            }
        }
        (self.coverage.not_stored, self.in_use.not_stored) = (not_stored, not_stored);
    }

    fn tally_sets(&mut self) {
        for (set, (_, images)) in std::mem::take(&mut self.sets) {
            self.tally(set, |tally, is_fixable| {
                tally.images += images;
                tally.fixable += images * u32::from(is_fixable);
            });
        }
    }

    /// Visits the tally of each finding, with whether it has a fix.
    fn tally(&mut self, (cves, others): FindingSet, mut visit: impl FnMut(&mut Tally, bool)) {
        let verdict = Summary {
            cves,
            others,
            ..Summary::default()
        };
        scans::for_each_finding(&verdict, |id, severity, is_fixable| {
            let tally = match id {
                _ if severity < self.lowest => return,
                Id::Cve(number) => self.cves.entry(number).or_default(),
                Id::Other(id) => entry(&mut self.others, id),
            };
            tally.severity = tally.severity.max(severity as i32);
            visit(tally, is_fixable);
        });
    }
}

/// Like `HashMap::entry`, but allocates only for a new key.
fn entry<'a, V: Default>(map: &'a mut HashMap<String, V>, key: &str) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert(key.to_owned(), V::default());
    }
    map.get_mut(key).expect("the key was just inserted")
}
