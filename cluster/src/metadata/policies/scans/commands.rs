//! The commands that request, lease, renew and finish scans.

use roadstead_proto::rpc::metadata::finish_scan::Verdict;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{FinishScan, Response};
use roadstead_proto::rpc::scans::{
    Database, Job, Lease, LeaseScan, Leased, Priority, Queue, RenewScan, RequestScans, Scan,
    Summary,
};

use super::queue::{Change, LEASED, begin_generation, first, lane_of};
use super::{attachments, findings, leased, newest_unix_ms, notice, scan, status, verdicts};
use crate::metadata::limits::{
    SCAN_EXPIRIES_PER_LEASE, SCAN_LOST_LEASES_MAX, SCAN_PLATFORMS_MAX, SCAN_POSTPONED_MAX_MS,
    SCAN_RETRY_MAX_MS, SCAN_RETRY_MIN_MS, SCANNER_SEEN_MS, SCANNERS_MAX,
};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read;
use crate::metadata::state::refusal::{done, refuse, respond};
use crate::metadata::{Fault, Transaction, View, level};

/// What a request for a job would achieve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Offer {
    /// Nothing, so an idle worker need not write to the log.
    Nothing,
    /// Nothing, because another worker has the database that was built at this time.
    Outdated(u64),
    /// It leases a job, or changes the queue in another way.
    Change,
}

/// Predicts the effect of a request at the cluster time `now_ms`.
pub fn offer<V: View + ?Sized>(view: &V, request: &LeaseScan, now_ms: u64) -> Result<Offer, Fault> {
    let queue = status(view)?.unwrap_or_default();
    if let Some(built_unix_ms) = newer_database(&queue, request, now_ms) {
        return Ok(Offer::Outdated(built_unix_ms));
    }
    let is_known = queue.databases.get(&request.scanner).is_some_and(|it| {
        it.built_unix_ms == request.database_unix_ms
            && now_ms.saturating_sub(it.seen_ms) < SCANNER_SEEN_MS / 4
    });
    if !is_known || queue.sweep.is_some() {
        return Ok(Offer::Change);
    }
    for lane in lanes(request, LEASED).chain([LEASED]) {
        if first(view, &queue, lane)?.is_some_and(|(due_ms, ..)| due_ms <= now_ms) {
            return Ok(Offer::Change);
        }
    }
    Ok(Offer::Nothing)
}

/// Returns when the database of a more recent worker was built. Once no worker has it any more, an
/// older one takes over, so that new images are still scanned.
fn newer_database(queue: &Queue, request: &LeaseScan, now_ms: u64) -> Option<u64> {
    let known = queue.databases.get(&request.scanner)?;
    let is_active = now_ms.saturating_sub(known.seen_ms) < SCANNER_SEEN_MS;
    (is_active && known.built_unix_ms > request.database_unix_ms).then_some(known.built_unix_ms)
}

/// Returns the lanes from which a worker takes jobs, in order, for the first `priorities`.
fn lanes(request: &LeaseScan, priorities: usize) -> impl Iterator<Item = usize> {
    let own = verdicts::number(&request.scanner);
    (0..priorities)
        .filter(|priority| request.accepts_retry || *priority != Priority::Retry as usize)
        .flat_map(move |priority| [lane_of(0, priority), lane_of(own, priority)])
}

pub(in crate::metadata) fn lease<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    request: &LeaseScan,
) -> Result<Response, Fault> {
    let mut change = Change::create(transaction, moment)?;
    let (is_shared, queue) = (change.is_shared(), &mut change.queue);
    let (known, built) = (
        queue.databases.get(&request.scanner).copied(),
        request.database_unix_ms,
    );
    if known.is_none() && queue.databases.len() >= SCANNERS_MAX {
        return Ok(refuse(Reason::LimitExceeded));
    }
    if is_shared && verdicts::number(&request.scanner) == 0 {
        return Ok(refuse(Reason::Invalid));
    }
    if newer_database(queue, request, moment.now_ms).is_some() {
        return Ok(respond(Outcome::Leased(Leased::default())));
    }
    if known.is_none_or(|it| it.built_unix_ms != built) {
        begin_generation(queue);
    }
    let newest = known.as_ref().map_or(0, newest_unix_ms);
    let database = Database {
        built_unix_ms: built,
        seen_ms: moment.now_ms,
        seen_unix_ms: moment.unix_ms,
        lost_unix_ms: if is_shared && newest > built {
            newest
        } else {
            0
        },
    };
    queue.databases.insert(request.scanner.clone(), database);
    change.sweep()?;
    change.expire_leases()?;
    // Until the sweep ends, images in use may be missing from the queue.
    let priorities = match change.queue.sweep {
        Some(_) => Priority::Retry as usize,
        None => LEASED,
    };
    let mut lease = None;
    for lane in lanes(request, priorities) {
        if let Some((repository, digest, row)) = change.next_due(lane)? {
            lease = Some(change.grant(repository, digest, row, request)?);
            break;
        }
    }
    change.save();
    Ok(respond(Outcome::Leased(Leased { lease })))
}

pub(in crate::metadata) fn renew<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    renew: &RenewScan,
) -> Result<Response, Fault> {
    let lease = renew.lease.clone().unwrap_or_default();
    let Some(mut row) = leased(transaction, &lease)? else {
        return Ok(refuse(Reason::LeaseEnded));
    };
    let mut change = Change::create(transaction, moment)?;
    let job = row.job.unwrap_or_default();
    row.job = match renew.lease_ms {
        0 => change.job(&row, job.priority(), 0),
        lease_ms => Some(Job {
            due_ms: moment.now_ms.saturating_add(lease_ms),
            ..job
        }),
    };
    if let Some(database) = change.queue.databases.get_mut(&renew.scanner)
        && database.built_unix_ms == job.database_unix_ms
    {
        (database.seen_ms, database.seen_unix_ms) = (moment.now_ms, moment.unix_ms);
    }
    change.write(&lease.repository, &lease.digest, Some(&row))?;
    change.save();
    Ok(done())
}

pub(in crate::metadata) fn finish<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    finish: &FinishScan,
) -> Result<Response, Fault> {
    let lease = finish.lease.clone().unwrap_or_default();
    let Some(mut row) = leased(transaction, &lease)? else {
        return Ok(refuse(Reason::LeaseEnded));
    };
    let (repository, digest) = (lease.repository.as_str(), lease.digest.as_str());
    let summary = match &finish.verdict {
        Some(Verdict::Summary(summary)) => summary,
        Some(Verdict::Error(error)) if !error.is_empty() => {
            let mut change = Change::create(transaction, moment)?;
            change.fail(repository, digest, row, error, finish.is_postponed)?;
            change.save();
            return Ok(done());
        }
        _ => return Ok(refuse(Reason::Invalid)),
    };
    let job = row.job.unwrap_or_default();
    // Only a lease that was granted at `SHARED_LEVEL` names its scanner.
    let scanner = verdicts::job_scanner(&job);
    let former = match scanner {
        Some(scanner) => verdicts::of(&row, scanner),
        None => row.summary.as_ref(),
    };
    let is_same = former.is_some_and(|it| it.fingerprint == summary.fingerprint);
    let is_first = former.is_some_and(|it| it.generation == 0);
    let queue = status(transaction)?.unwrap_or_default();
    let is_older = |it| !verdicts::is_replaceable(&queue, it, job.database_unix_ms);
    if scanner.is_some() && !summary.is_not_image && former.is_some_and(is_older) {
        let mut change = Change::create(transaction, moment)?;
        let row = change.complete(repository, digest, row)?;
        if is_first {
            notice::finished(change.transaction, repository, digest, &row)?;
        }
        change.save();
        return Ok(done());
    }
    let has_inventories = read::feature_level(transaction)? >= level::INVENTORIES;
    let report = former.map(|it| it.report.clone()).unwrap_or_default();
    let (sbom, other_sboms) = sboms(&row, scanner.filter(|_| has_inventories));
    let mut replace = |former: &str, new| {
        let former = (former, &other_sboms[..]);
        attachments::replace(transaction, moment, (repository, digest), former, new)
    };
    let report = match replace(&report, finish.report.as_ref())? {
        Some(stored) => stored,
        None if is_same => report,
        // The former report no longer describes the verdict.
        None => String::new(),
    };
    let verdict = Summary {
        database_unix_ms: job.database_unix_ms,
        scanned_unix_ms: moment.unix_ms,
        generation: job.generation,
        report,
        sbom: replace(&sbom, finish.sbom.as_ref())?.unwrap_or(sbom),
        ..summary.clone()
    };
    // The fingerprint also changes with the scanner's version and its descriptions.
    let has_same_findings =
        is_same || has_inventories && former.is_some_and(|it| findings::are_same(it, summary));
    let has_new_database = former.is_none_or(|it| it.database_unix_ms != job.database_unix_ms);
    let is_news = !has_same_findings
        || is_first
        || !row.error.is_empty() && !row.is_postponed
        || job.priority() == Priority::Requested;
    let mut change = Change::create(transaction, moment)?;
    if change.is_shared() && !verdict.is_not_image {
        if !is_same || has_inventories && has_new_database {
            change.share(repository, digest, &verdict)?;
        }
        verdicts::set(&mut row, verdict);
        verdicts::prune(&change.queue, &mut row);
    } else {
        (row.summary, row.further) = (Some(verdict), Vec::new());
    }
    let row = change.complete(repository, digest, row)?;
    if is_news && !summary.is_not_image {
        notice::finished(change.transaction, repository, digest, &row)?;
    }
    change.save();
    Ok(done())
}

/// Returns the SBOM that a new one replaces, and those of the other scanners. Without `scanner`,
/// the image has one SBOM for all of them.
fn sboms<'a>(row: &'a Scan, scanner: Option<&str>) -> (String, Vec<&'a str>) {
    let all = row.summary.iter().chain(&row.further);
    let is_own = |it: &&Summary| scanner.is_none_or(|name| verdicts::kind(it) == name);
    let (own, others): (Vec<_>, Vec<_>) = all.filter(|it| !it.sbom.is_empty()).partition(is_own);
    let own = own.first().map(|it| it.sbom.clone()).unwrap_or_default();
    (own, others.iter().map(|it| it.sbom.as_str()).collect())
}

pub(in crate::metadata) fn request<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    request: &RequestScans,
) -> Result<Response, Fault> {
    if request.digests.len() > SCAN_PLATFORMS_MAX {
        return Ok(refuse(Reason::Invalid));
    }
    let mut change = Change::create(transaction, moment)?;
    if request.all {
        change.rescan_all();
    }
    if !request.retired_scanner.is_empty() {
        change.queue.databases.remove(&request.retired_scanner);
        begin_generation(&mut change.queue);
    }
    if request.sweeps {
        change.sweep()?;
    }
    let repository = request.repository.as_str();
    for digest in &request.digests {
        let Some(mut row) = change.load(repository, digest)? else {
            continue;
        };
        let is_waiting = row.summary.is_none() && (row.error.is_empty() || row.is_postponed);
        if request.only_waiting && !is_waiting {
            continue;
        }
        if change.is_shared() {
            // This makes every scanner due.
            for verdict in row.summary.iter_mut().chain(&mut row.further) {
                verdict.generation = 0;
            }
        }
        change.enqueue(repository, digest, row, Priority::Requested)?;
    }
    change.save();
    Ok(done())
}

impl<V: View + ?Sized> Change<'_, '_, V> {
    /// Returns the repository, digest and row of a lane's first job, if it is due.
    fn next_due(&mut self, lane: usize) -> Result<Option<(String, String, Scan)>, Fault> {
        let now_ms = self.moment.now_ms;
        let found = first(self.transaction, &self.queue, lane)?;
        let found = found.filter(|(due_ms, ..)| *due_ms <= now_ms);
        if let Some(lane) = self.queue.lanes.get_mut(lane) {
            lane.head_ms = found.as_ref().map_or(now_ms, |(due_ms, ..)| *due_ms);
        }
        let Some((_, repository, digest)) = found else {
            return Ok(None);
        };
        let missing = || Fault::Corrupt(format!("the job for {repository}@{digest} has no row"));
        let row = scan(self.transaction, &repository, &digest)?.ok_or_else(missing)?;
        Ok(Some((repository, digest, row)))
    }

    fn grant(
        &mut self,
        repository: String,
        digest: String,
        mut row: Scan,
        request: &LeaseScan,
    ) -> Result<Lease, Fault> {
        // Wall-clock time keeps the IDs distinct after a restore.
        let id = self.moment.unix_ms.max(self.queue.last_lease + 1);
        self.queue.last_lease = id;
        row.job = Some(Job {
            priority: row.job.unwrap_or_default().priority,
            due_ms: self.moment.now_ms.saturating_add(request.lease_ms),
            lease: id,
            generation: self.queue.generation,
            database_unix_ms: request.database_unix_ms,
            scanner: if self.is_shared() {
                verdicts::number(&request.scanner)
            } else {
                0
            },
        });
        self.write(&repository, &digest, Some(&row))?;
        Ok(Lease {
            repository,
            digest,
            id,
        })
    }

    /// Returns abandoned jobs to the queue. A job fails if it is abandoned repeatedly, because its
    /// image may be what ends the workers.
    fn expire_leases(&mut self) -> Result<(), Fault> {
        for _ in 0..SCAN_EXPIRIES_PER_LEASE {
            let Some((repository, digest, mut row)) = self.next_due(LEASED)? else {
                break;
            };
            if row.failures + 1 >= SCAN_LOST_LEASES_MAX {
                let error = "the scanner stopped responding";
                self.fail(&repository, &digest, row, error, false)?;
            } else {
                row.failures += 1;
                row.job = self.job(&row, row.job.unwrap_or_default().priority(), 0);
                self.write(&repository, &digest, Some(&row))?;
            }
        }
        Ok(())
    }

    /// Ends the lease of a successful scan, and queues the next one if a scanner is due.
    fn complete(&mut self, repository: &str, digest: &str, row: Scan) -> Result<Scan, Fault> {
        let job = row.job.unwrap_or_default();
        let mut next = Scan {
            summary: row.summary,
            further: row.further,
            ..Scan::default()
        };
        let (is_due, priority) = if self.is_shared() {
            // The second scanner continues the work of the first.
            let is_urgent = job.priority() < Priority::Retry;
            let priority = is_urgent.then_some(job.priority());
            (verdicts::due(&self.queue, &next).next().is_some(), priority)
        } else {
            let is_image = verdicts::verdicts(&next).next().is_some();
            (job.generation != self.queue.generation && is_image, None)
        };
        if is_due {
            let routine = self.priority(repository, digest, Priority::Rescan)?;
            next.job = self.job(&next, priority.unwrap_or(routine).min(routine), 0);
        }
        self.write(repository, digest, Some(&next))?;
        Ok(next)
    }

    /// Records a failure, and queues a retry with a delay that doubles each time.
    fn fail(
        &mut self,
        repository: &str,
        digest: &str,
        mut row: Scan,
        error: &str,
        is_postponed: bool,
    ) -> Result<(), Fault> {
        let is_requested = row.job.unwrap_or_default().priority() == Priority::Requested;
        let is_news = row.error.is_empty() || row.is_postponed || is_requested;
        let delay_ms = SCAN_RETRY_MIN_MS.saturating_mul(2_u64.saturating_pow(row.failures));
        let longest_ms = if is_postponed {
            SCAN_POSTPONED_MAX_MS
        } else {
            SCAN_RETRY_MAX_MS
        };
        row.job = self.job(&row, Priority::Retry, delay_ms.min(longest_ms));
        row.failures = row.failures.saturating_add(1);
        error.clone_into(&mut row.error);
        row.is_postponed = is_postponed;
        if is_news && !is_postponed {
            notice::finished(self.transaction, repository, digest, &row)?;
        }
        self.write(repository, digest, Some(&row))
    }
}
