//! Keeps the rows of scans, the lanes of the queue and their counters consistent.

use roadstead_proto::rpc::metadata::PutManifest;
use roadstead_proto::rpc::scans::{Job, Lane, Priority, Queue, Scan};
use roadstead_proto::rpc::state::{Counter, Manifest, Presence};

use super::scannable::{Class, classify_at, classify_stored_at};
use super::{SCANNERS, State, revision, scan, status, verdicts, workloads};
use crate::metadata::limits::{ROWS_PER_SCAN, SCAN_SWEEP_BYTES};
use crate::metadata::state::keys::{Prefix, Table, scans as keys};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::step_bytes::{StepBytes, step_limit};
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys as all, read};
use crate::metadata::{Fault, Transaction, View, level};

/// The lane of leased jobs, which follows those of the priorities.
pub(super) const LEASED: usize = Priority::Rescan as usize + 1;

/// The number of lanes from [`level::SHARED_SCANS`].
const LANES: usize = LEASED + 1 + SCANNERS.len() * LEASED;

pub(super) fn lane(job: &Job) -> usize {
    match job.lease {
        0 => lane_of(job.scanner, job.priority() as usize),
        _ => LEASED,
    }
}

/// Returns the lane of the waiting jobs of a priority that are for one scanner, or for any if 0.
pub(super) fn lane_of(scanner: u32, priority: usize) -> usize {
    match scanner as usize {
        0 => priority,
        scanner => scanner * LEASED + 1 + priority,
    }
}

/// Returns the number of jobs that wait, including the retries of failed scans.
pub fn waiting(queue: &Queue) -> u64 {
    queue.lanes.iter().map(|lane| lane.jobs).sum::<u64>() - running(queue)
}

/// Returns the number of leased jobs.
pub fn running(queue: &Queue) -> u64 {
    queue.lanes.get(LEASED).map_or(0, |lane| lane.jobs)
}

/// Returns an empty queue whose first sweep is due.
pub(super) fn new() -> Queue {
    let mut queue = Queue {
        lanes: vec![Lane::default(); LEASED + 1],
        ..Queue::default()
    };
    begin_generation(&mut queue);
    queue
}

/// Starts a sweep, which queues the images whose verdicts are outdated.
pub(super) fn begin_generation(queue: &mut Queue) {
    queue.generation += 1;
    queue.sweep = Some(Default::default());
}

/// Returns the due time, repository and digest of a lane's first job.
pub(super) fn first<V: View + ?Sized>(
    view: &V,
    queue: &Queue,
    lane: usize,
) -> Result<Option<(u64, String, String)>, Fault> {
    let Some(state) = queue.lanes.get(lane).filter(|it| it.jobs > 0) else {
        return Ok(None);
    };
    let found = view.keys(&keys::jobs(lane), &keys::jobs_since(lane, state.head_ms), 1)?;
    let parts = found.first().and_then(|key| keys::job_parts(key));
    let missing = || Fault::Corrupt(format!("lane {lane} of the scan queue miscounts its jobs"));
    let (due_ms, repository, digest) = parts.ok_or_else(missing)?;
    Ok(Some((due_ms, repository.to_owned(), digest.to_owned())))
}

/// Adds a row to the counters, or subtracts it.
pub(super) fn count(queue: &mut Queue, row: &Scan, change: i64) {
    let add = |counter: &mut u64| *counter = counter.saturating_add_signed(change);
    if row.summary.as_ref().is_some_and(|it| !it.is_not_image) {
        add(&mut queue.scanned);
    }
    if !row.error.is_empty() && !row.is_unscannable {
        add(&mut queue.failed);
    }
    if let Some(lane) = row.job.and_then(|job| queue.lanes.get_mut(lane(&job))) {
        add(&mut lane.jobs);
    }
}

/// A change of the queue. [`Self::save`] completes it.
pub(super) struct Change<'a, 'b, V: View + ?Sized> {
    pub(super) transaction: &'a mut Transaction<'b, V>,
    pub(super) moment: Moment,
    pub(super) queue: Queue,
    level: u64,
}

impl<'a, 'b, V: View + ?Sized> Change<'a, 'b, V> {
    fn new(
        transaction: &'a mut Transaction<'b, V>,
        moment: Moment,
        mut queue: Queue,
    ) -> Result<Self, Fault> {
        let level = read::feature_level(transaction)?;
        if level >= level::SHARED_SCANS {
            queue.lanes.resize(LANES, Lane::default());
        }
        Ok(Self {
            transaction,
            moment,
            queue,
            level,
        })
    }

    /// Returns `None` if scanning has never begun.
    pub(super) fn open(
        transaction: &'a mut Transaction<'b, V>,
        moment: Moment,
    ) -> Result<Option<Self>, Fault> {
        let queue = status(transaction)?;
        queue
            .map(|it| Self::new(transaction, moment, it))
            .transpose()
    }

    /// Creates the queue if it does not exist.
    pub(super) fn create(
        transaction: &'a mut Transaction<'b, V>,
        moment: Moment,
    ) -> Result<Self, Fault> {
        let queue = status(transaction)?.unwrap_or_else(new);
        Self::new(transaction, moment, queue)
    }

    /// Returns whether the cluster has reached [`level::SHARED_SCANS`].
    pub(super) fn is_shared(&self) -> bool {
        self.level >= level::SHARED_SCANS
    }

    /// Returns whether the cluster has reached [`level::INVENTORIES`].
    pub(super) fn has_inventories(&self) -> bool {
        self.level >= level::INVENTORIES
    }

    /// Makes every image due, whatever the database of its verdict.
    pub(super) fn rescan_all(&mut self) {
        begin_generation(&mut self.queue);
        if self.is_shared() {
            self.queue.required_generation = self.queue.generation;
        }
    }

    pub(super) fn save(self) {
        self.transaction.put(&keys::queue(), &self.queue);
    }

    /// Replaces or removes the row of a manifest, with its entry in the queue.
    pub(super) fn write(
        &mut self,
        repository: &str,
        digest: &str,
        row: Option<&Scan>,
    ) -> Result<(), Fault> {
        let key = keys::scan(repository, digest);
        let entry = |job: Job| keys::job(lane(&job), job.due_ms, repository, digest);
        let former = self.transaction.row(&key)?;
        if former.as_ref() == row {
            return Ok(());
        }
        let state = |row: Option<&Scan>| row.cloned().map_or(State::Waiting, State::from);
        if state(former.as_ref()) != state(row) {
            let value = revision(self.transaction)? + 1;
            self.transaction.put(&keys::revision(), &Counter { value });
        }
        if let Some(former) = former {
            count(&mut self.queue, &former, -1);
            self.transaction.delete(&key);
            if let Some(job) = former.job {
                self.transaction.delete(&entry(job));
            }
        }
        if let Some(row) = row {
            count(&mut self.queue, row, 1);
            self.transaction.put(&key, row);
            if let Some(job) = row.job {
                self.transaction.put(&entry(job), &Presence {});
            }
        }
        Ok(())
    }

    /// Returns a job for a row that is due after a delay.
    pub(super) fn job(&self, row: &Scan, priority: Priority, delay_ms: u64) -> Option<Job> {
        Some(Job {
            priority: priority.into(),
            due_ms: self.moment.now_ms.saturating_add(delay_ms),
            scanner: self.assignee(row),
            ..Job::default()
        })
    }

    fn assignee(&self, row: &Scan) -> u32 {
        if self.is_shared() {
            verdicts::assignee(&self.queue, row)
        } else {
            0
        }
    }

    /// Returns the row of a manifest, which is new if it has none yet, or `None` if it needs none.
    pub(super) fn load(&mut self, repository: &str, digest: &str) -> Result<Option<Scan>, Fault> {
        let row = scan(self.transaction, repository, digest)?;
        if row
            .as_ref()
            .is_some_and(|it| it.summary.is_some() || !self.is_shared())
        {
            return Ok(row);
        }
        let class = classify_stored_at(self.level, self.transaction, repository, digest)?;
        match (class, row) {
            (Class::Unscannable(_), _) | (_, None) => self.first_row(class, repository, digest),
            (_, row) => Ok(row),
        }
    }

    fn first_row(
        &mut self,
        class: Class,
        repository: &str,
        digest: &str,
    ) -> Result<Option<Scan>, Fault> {
        Ok(match class {
            Class::Inert => None,
            Class::Unscannable(reason) => Some(Scan {
                error: reason.to_owned(),
                is_unscannable: true,
                ..Scan::default()
            }),
            _ if self.is_shared() => Some(self.inherit(repository, digest)?),
            _ => Some(Scan::default()),
        })
    }

    /// Returns `otherwise`, unless the image is in use.
    pub(super) fn priority(
        &self,
        repository: &str,
        digest: &str,
        otherwise: Priority,
    ) -> Result<Priority, Fault> {
        let is_in_use = !workloads(self.transaction, repository, digest)?.is_empty();
        Ok(if is_in_use {
            Priority::InUse
        } else {
            otherwise
        })
    }

    /// Makes a row's job due now, with at least this priority. A job that already is keeps its
    /// position, and a running one keeps its lease.
    pub(super) fn enqueue(
        &mut self,
        repository: &str,
        digest: &str,
        mut row: Scan,
        priority: Priority,
    ) -> Result<(), Fault> {
        let assignee = self.assignee(&row);
        row.job = match row.job {
            _ if row.is_unscannable => None,
            Some(mut job) if job.lease != 0 => {
                job.set_priority(priority.min(job.priority()));
                Some(job)
            }
            // A job that has waited for a silent scanner does not pass its priority on to another.
            Some(job) if job.scanner != assignee && job.scanner != 0 => self.job(&row, priority, 0),
            Some(job) if job.priority() <= priority && job.due_ms <= self.moment.now_ms => {
                if job.scanner == assignee {
                    Some(job)
                } else {
                    self.job(&row, job.priority(), 0)
                }
            }
            Some(job) => self.job(&row, priority.min(job.priority()), 0),
            None => self.job(&row, priority, 0),
        };
        self.write(repository, digest, Some(&row))
    }

    /// Queues a bounded number of the images that have no verdict of this generation.
    pub(super) fn sweep(&mut self) -> Result<(), Fault> {
        let Some(from) = self.queue.sweep.take() else {
            return Ok(());
        };
        let manifests = Prefix::<Manifest>::whole(Table::Manifests);
        let limit = step_limit(self.transaction, ROWS_PER_SCAN)?;
        let mut bytes = StepBytes(SCAN_SWEEP_BYTES);
        let page = bytes.take_manifests(self.transaction, &manifests, &from, limit)?;
        for [repository, digest] in page.iter().filter_map(|key| all::split(key)) {
            self.refresh(repository, digest)?;
        }
        if page.len() == limit || bytes.is_spent() {
            self.queue.sweep = page.last().map(|key| all::after(key).into());
        }
        Ok(())
    }

    fn refresh(&mut self, repository: &str, digest: &str) -> Result<(), Fault> {
        let Some(mut row) = self.load(repository, digest)? else {
            return Ok(());
        };
        let is_current = match &row.summary {
            None => false,
            Some(summary) if !self.is_shared() => {
                summary.is_not_image || summary.generation == self.queue.generation
            }
            Some(_) => {
                verdicts::prune(&self.queue, &mut row);
                verdicts::due(&self.queue, &row).next().is_none()
            }
        };
        if !is_current {
            let priority = self.priority(repository, digest, Priority::Rescan)?;
            return self.enqueue(repository, digest, row, priority);
        }
        if row.job.is_some_and(|it| it.lease == 0 && it.scanner != 0) {
            // The job was for a scanner that has been retired.
            row = Scan {
                summary: row.summary,
                further: row.further,
                ..Scan::default()
            };
        }
        self.write(repository, digest, Some(&row))
    }
}

/// Has every image scanned again, because its verdict lacks what the new feature level records.
pub(in crate::metadata) fn raised<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
) -> Result<(), Fault> {
    if let Some(mut change) = Change::open(transaction, moment)? {
        change.rescan_all();
        change.save();
    }
    Ok(())
}

/// Queues a manifest that is new to its repository.
pub(in crate::metadata) fn stored<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    put: &PutManifest,
) -> Result<(), Fault> {
    let Some(mut change) = Change::open(transaction, moment)? else {
        return Ok(());
    };
    let class = classify_at(change.level, &put.media_type, &put.body);
    if let Some(row) = change.first_row(class, &put.repository, &put.digest)? {
        let priority = change.priority(&put.repository, &put.digest, Priority::New)?;
        change.enqueue(&put.repository, &put.digest, row, priority)?;
        change.save();
    }
    Ok(())
}

/// Drops the row and the job of a manifest that is being removed.
pub(in crate::metadata) fn removed<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    if let Some(row) = scan(transaction, repository, digest)?
        && let Some(mut change) = Change::open(transaction, moment)?
    {
        if change.is_shared() {
            change.keep(repository, digest, &row)?;
        }
        change.write(repository, digest, None)?;
        change.save();
    }
    Ok(())
}
