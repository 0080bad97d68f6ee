//! Gives the verdicts on a digest to each repository that contains it, or receives it later.
//!
//! Each row has its own copy, so that the gate reads one row and a search one range. A copy names
//! no file and no time of the repository in which the scan ran. A repository gets a job of its own
//! when it needs a new report, and that job can use the [`inventory`] of any other.

use prost::Message;
use roadstead_proto::rpc::scans::{KeptSlot, KeptVerdicts, Priority, Scan, Summary};
use roadstead_proto::rpc::state::Counter;

use super::queue::Change;
use super::{findings, scan, status, verdicts};
use crate::metadata::limits::{
    SCAN_COPIES_BYTES_MAX, SCAN_COPIES_MAX, SCAN_DONORS_MAX, SCAN_KEPT_MAX,
};
use crate::metadata::state::keys::scans as keys;
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys as all, read};
use crate::metadata::{Fault, View};

/// Returns at most `limit` of the other repositories that contain a manifest.
fn holders<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
    limit: usize,
) -> Result<Vec<String>, Fault> {
    let keys = view.keys(&all::holders_of_manifest(digest), &[], limit + 1)?;
    let names = keys.iter().map(|key| all::last_part(key));
    Ok(names.filter(|it| it != repository).take(limit).collect())
}

/// Returns the repository and digest of the SBOM from which a scanner may rescan an image. Only a
/// verdict names one, so a pusher cannot choose it.
pub fn inventory<V: View + ?Sized>(
    view: &V,
    repository: &str,
    digest: &str,
    scanner: &str,
) -> Result<Option<(String, String)>, Fault> {
    let required = status(view)?.unwrap_or_default().required_generation.max(1);
    let mut candidates = vec![repository.to_owned()];
    candidates.extend(holders(view, repository, digest, SCAN_DONORS_MAX)?);
    let mut found = Vec::new();
    for holder in candidates {
        let row = scan(view, &holder, digest)?.unwrap_or_default();
        let verdict = verdicts::of(&row, scanner).filter(|it| it.generation >= required);
        if let Some(verdict) = verdict
            && let Some(sbom) = read::manifest(view, &holder, &verdict.sbom)?
        {
            found.push((sbom.pushed_at_unix_ms, holder, verdict.sbom.clone()));
        }
    }
    // After an upgrade of the scanner, only the newest one is of use.
    let newest = found.into_iter().max();
    Ok(newest.map(|(_, holder, sbom)| (holder, sbom)))
}

impl<V: View + ?Sized> Change<'_, '_, V> {
    fn holders(&self, repository: &str, digest: &str, limit: usize) -> Result<Vec<String>, Fault> {
        holders(self.transaction, repository, digest, limit)
    }

    fn copy(&self, verdict: &Summary) -> Summary {
        Summary {
            scanned_unix_ms: self.moment.unix_ms,
            generation: 0,
            report: String::new(),
            sbom: String::new(),
            ..verdict.clone()
        }
    }

    /// Returns a row with the newest known verdicts on a digest that is new to a repository.
    pub(super) fn inherit(&mut self, repository: &str, digest: &str) -> Result<Scan, Fault> {
        let mut known = Vec::new();
        if let Some(kept) = self.transaction.row(&keys::kept(digest))? {
            self.transaction.delete(&keys::kept(digest));
            known = kept.verdicts;
        }
        for holder in self.holders(repository, digest, SCAN_DONORS_MAX)? {
            let row = scan(self.transaction, &holder, digest)?.unwrap_or_default();
            known.extend(verdicts::verdicts(&row).cloned());
        }
        known.sort_by_key(|it| (it.database_unix_ms, it.scanned_unix_ms));
        let mut row = Scan::default();
        for verdict in &known {
            verdicts::set(&mut row, self.copy(verdict));
        }
        verdicts::prune(&self.queue, &mut row);
        Ok(row)
    }

    /// Gives a new verdict to the other repositories of its digest.
    pub(super) fn share(
        &mut self,
        repository: &str,
        digest: &str,
        verdict: &Summary,
    ) -> Result<(), Fault> {
        let limit = SCAN_COPIES_MAX.min(SCAN_COPIES_BYTES_MAX / verdict.encoded_len().max(1));
        for holder in self.holders(repository, digest, limit)? {
            let Some(mut row) = scan(self.transaction, &holder, digest)? else {
                continue;
            };
            let former = verdicts::of(&row, verdicts::kind(verdict));
            if self.has_inventories() && former.is_some_and(|it| findings::are_same(it, verdict)) {
                self.confirm(&holder, digest, row, verdict)?;
                continue;
            }
            let is_news = former.is_none_or(|it| {
                it.fingerprint != verdict.fingerprint
                    && verdicts::is_replaceable(&self.queue, it, verdict.database_unix_ms)
            });
            if is_news && !row.is_unscannable {
                let copy = Summary {
                    sbom: former.map(|it| it.sbom.clone()).unwrap_or_default(),
                    ..self.copy(verdict)
                };
                verdicts::set(&mut row, copy);
                verdicts::prune(&self.queue, &mut row);
                let priority = self.priority(&holder, digest, Priority::Rescan)?;
                self.enqueue(&holder, digest, row, priority)?;
            }
        }
        Ok(())
    }

    /// Spares a repository the rescan that would only repeat its stored report.
    fn confirm(
        &mut self,
        repository: &str,
        digest: &str,
        mut row: Scan,
        verdict: &Summary,
    ) -> Result<(), Fault> {
        let is_confirmed = |it: &&Summary| {
            it.fingerprint == verdict.fingerprint
                && it.database_unix_ms < verdict.database_unix_ms
                && it.generation >= self.queue.required_generation.max(1)
                && !it.report.is_empty()
        };
        let is_idle = row.error.is_empty() && row.job.is_none_or(|job| job.lease == 0);
        let former = verdicts::of(&row, verdicts::kind(verdict));
        let Some(former) = former.filter(is_confirmed).filter(|_| is_idle) else {
            return Ok(());
        };
        let confirmed = Summary {
            database_unix_ms: verdict.database_unix_ms,
            scanned_unix_ms: self.moment.unix_ms,
            ..former.clone()
        };
        verdicts::set(&mut row, confirmed);
        if verdicts::due(&self.queue, &row).next().is_some() {
            let priority = self.priority(repository, digest, Priority::Rescan)?;
            return self.enqueue(repository, digest, row, priority);
        }
        (row.job, row.failures) = (None, 0);
        self.write(repository, digest, Some(&row))
    }

    /// Keeps the verdicts of a row that is being removed, unless another repository has them.
    pub(super) fn keep(&mut self, repository: &str, digest: &str, row: &Scan) -> Result<(), Fault> {
        let verdicts = Vec::from_iter(verdicts::verdicts(row).cloned());
        if verdicts.is_empty() {
            return Ok(());
        }
        for holder in self.holders(repository, digest, 1)? {
            let other = scan(self.transaction, &holder, digest)?.unwrap_or_default();
            if verdicts::verdicts(&other).count() >= verdicts.len() {
                return Ok(());
            }
        }
        let transaction = &mut *self.transaction;
        let total = transaction.row(&keys::kept_total())?.unwrap_or_default();
        let slot = total.value % SCAN_KEPT_MAX;
        if let Some(oldest) = transaction.row(&keys::kept_slot(slot))? {
            // The digest may have returned, and left again with a later slot.
            let key = keys::kept(&oldest.digest);
            if transaction.row(&key)?.is_some_and(|it| it.slot == slot) {
                transaction.delete(&key);
            }
        }
        transaction.put(&keys::kept(digest), &KeptVerdicts { verdicts, slot });
        let (digest, value) = (digest.to_owned(), total.value + 1);
        transaction.put(&keys::kept_slot(slot), &KeptSlot { digest });
        transaction.put(&keys::kept_total(), &Counter { value });
        Ok(())
    }
}
