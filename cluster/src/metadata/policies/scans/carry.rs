//! Carries newer verdicts from a later state into one that is being restored.
//!
//! The restored state lacks the reports of these verdicts, so their images are queued again.

use roadstead_proto::rpc::scans::{Database, Priority, Queue, Scan, Summary};
use roadstead_proto::rpc::state::Manifest;

use super::queue::{Change, begin_generation};
use super::{scan, status, union, verdicts};
use crate::metadata::limits::{ROWS_PER_SCAN, SCAN_DONORS_MAX, SCAN_KEPT_MAX, SCANNERS_MAX};
use crate::metadata::state::keys::{Prefix, Table, scans as keys};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys as all, read};
use crate::metadata::{Fault, Transaction, View, level};

/// Returns the number of images, including deleted ones, whose verdicts it has replaced.
pub(in crate::metadata) fn newer_verdicts<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    view: &dyn View,
    fork_unix_ms: Option<u64>,
) -> Result<u64, Fault> {
    let Some(queue) = status(view)? else {
        return Ok(0);
    };
    let later = Later {
        view,
        queue,
        fork_unix_ms,
        keeps_grace: read::feature_level(transaction)? >= level::END_OF_LIFE_GRACE,
    };
    let mut change = Change::create(transaction, moment)?;
    let manifests = Prefix::<Manifest>::whole(Table::Manifests);
    let (mut images, mut from) = (change.carry_kept(&later)?, Vec::new());
    loop {
        let page = change.transaction.keys(&manifests, &from, ROWS_PER_SCAN)?;
        let Some(last) = page.last() else {
            break;
        };
        from = all::after(last);
        for [repository, digest] in page.iter().filter_map(|key| all::split(key)) {
            images += u64::from(change.carry_image(&later, repository, digest)?);
        }
    }
    if images > 0 {
        change.save();
    }
    Ok(images)
}

struct Later<'a> {
    view: &'a dyn View,
    queue: Queue,
    /// When an earlier restore separated it from the restored state.
    fork_unix_ms: Option<u64>,
    /// Whether the restored state can store a verdict's grace period.
    keeps_grace: bool,
}

impl Later<'_> {
    /// Returns the verdicts on a digest in any repository, or from before its deletion.
    fn verdicts_on(&self, digest: &str) -> Result<Vec<Summary>, Fault> {
        let kept = self.view.row(&keys::kept(digest))?;
        let mut known = kept.unwrap_or_default().verdicts;
        let holders = all::holders_of_manifest(digest);
        for holder in self.view.keys(&holders, &[], SCAN_DONORS_MAX)? {
            let row = scan(self.view, &all::last_part(&holder), digest)?.unwrap_or_default();
            known.extend(verdicts::verdicts(&row).cloned());
        }
        Ok(known)
    }

    /// Returns the newest verdict of each scanner, if it is newer than the row's and differs.
    fn news(&self, row: &Scan, mut known: Vec<Summary>) -> Vec<Summary> {
        let age = |it: &Summary| (it.database_unix_ms, it.scanned_unix_ms);
        known.sort_by_key(age);
        let mut newest = Scan::default();
        for verdict in known {
            verdicts::set(&mut newest, verdict);
        }
        let is_news = |it: &&Summary| match verdicts::of(row, verdicts::kind(it)) {
            Some(own) => {
                age(it) > age(own)
                    && (it.fingerprint, &it.cves, &it.others)
                        != (own.fingerprint, &own.cves, &own.others)
            }
            // If it precedes the fork, the restored state has dropped it since.
            None => self.fork_unix_ms.is_none_or(|at| it.scanned_unix_ms > at),
        };
        Vec::from_iter(verdicts::verdicts(&newest).filter(is_news).cloned())
    }
}

impl<V: View + ?Sized> Change<'_, '_, V> {
    fn carry_image(
        &mut self,
        later: &Later<'_>,
        repository: &str,
        digest: &str,
    ) -> Result<bool, Fault> {
        let current = scan(later.view, repository, digest)?.unwrap_or_default();
        let mut known = Vec::from_iter(verdicts::verdicts(&current).cloned());
        let is_copy = known.is_empty();
        if is_copy {
            // The image may have been deleted because of its findings.
            known = later.verdicts_on(digest)?;
        }
        let stored = scan(self.transaction, repository, digest)?.unwrap_or_default();
        let news = later.news(&stored, known);
        if news.is_empty() {
            return Ok(false);
        }
        let row = self.load(repository, digest)?;
        let Some(mut row) = row.filter(|it| !it.is_unscannable) else {
            return Ok(false);
        };
        for mut verdict in news {
            if is_copy {
                // A copy names no time of the repository in which the scan ran.
                verdict.scanned_unix_ms = self.moment.unix_ms;
            }
            let owner = match self.has_inventories() {
                true => verdicts::of(&row, verdicts::kind(&verdict)),
                false => row.summary.as_ref(),
            };
            verdict.sbom = owner.map(|it| it.sbom.clone()).unwrap_or_default();
            self.adopt(later, &mut row, verdict);
        }
        if self.is_shared() {
            verdicts::prune(&self.queue, &mut row);
        } else {
            // This level stores one verdict, without details.
            row.summary = union(&row).map(|it| Summary {
                kind: String::new(),
                aliases: Default::default(),
                packages: Default::default(),
                unsupported_os: String::new(),
                ..it.into_owned()
            });
            row.further.clear();
        }
        let priority = self.priority(repository, digest, Priority::Rescan)?;
        self.enqueue(repository, digest, row, priority)?;
        Ok(true)
    }

    /// Updates the verdicts that an image gets when it returns from the trash.
    fn carry_kept(&mut self, later: &Later<'_>) -> Result<u64, Fault> {
        let total = self.transaction.row(&keys::kept_total())?;
        let mut images = 0;
        for slot in 0..total.unwrap_or_default().value.min(SCAN_KEPT_MAX) {
            let entry = self.transaction.row(&keys::kept_slot(slot))?;
            let digest = entry.unwrap_or_default().digest;
            let Some(mut kept) = self.transaction.row(&keys::kept(&digest))? else {
                continue;
            };
            let mut row = Scan {
                further: kept.verdicts,
                ..Scan::default()
            };
            let news = later.news(&row, later.verdicts_on(&digest)?);
            if news.is_empty() {
                continue;
            }
            for verdict in news {
                self.adopt(later, &mut row, verdict);
            }
            kept.verdicts = verdicts::verdicts(&row).cloned().collect();
            self.transaction.put(&keys::kept(&digest), &kept);
            images += 1;
        }
        Ok(images)
    }

    /// Puts a verdict into a row, and records its scanner and database in the queue. Otherwise it
    /// would be dropped as that of a retired scanner, or replaced by a scan with an older database.
    fn adopt(&mut self, later: &Later<'_>, row: &mut Scan, mut verdict: Summary) {
        let (scanner, built_unix_ms) = (verdicts::kind(&verdict), verdict.database_unix_ms);
        if self.is_shared()
            && let Some(current) = later.queue.databases.get(scanner)
        {
            let own = self.queue.databases.get(scanner).copied();
            let is_needed = match own {
                Some(own) => built_unix_ms > verdicts::newest_unix_ms(&own),
                None => self.queue.databases.len() < SCANNERS_MAX,
            };
            if is_needed {
                // The workers outlive the restore, so the later state knows their database. Its
                // cluster time means nothing here.
                let mut database = Database {
                    seen_ms: 0,
                    ..*current
                };
                if built_unix_ms > verdicts::newest_unix_ms(&database) {
                    database.lost_unix_ms = built_unix_ms;
                }
                self.queue.databases.insert(scanner.to_owned(), database);
                begin_generation(&mut self.queue);
            }
        }
        if !self.has_inventories() {
            (verdict.has_sources, verdict.lacks_packages) = (false, false);
        }
        if !later.keeps_grace {
            verdict.grace_until_unix_ms = 0;
        }
        (verdict.generation, verdict.report) = (0, String::new());
        verdicts::set(row, verdict);
    }
}
