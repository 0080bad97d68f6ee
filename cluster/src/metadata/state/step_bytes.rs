//! Limits the rows of a step, and ends it early if its manifests are large.
//!
//! Deleting or restoring a manifest copies its body, and removing its last tag rewrites its
//! annotations. A limit on rows alone would let one step read and write hundreds of megabytes.

use roadstead_proto::rpc::metadata::Removal;
use roadstead_proto::rpc::state::Manifest;

use crate::metadata::level;
use crate::metadata::limits::{
    FULL_STEP_ITEMS, MANIFEST_BYTES_PER_STEP, MANIFEST_PAGE_GROWTH, SHORT_STEP_DIVISOR,
};
use crate::metadata::state::keys::Prefix;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};

/// Returns the limit of the current step at the cluster's level.
pub(in crate::metadata) fn step_limit<V: View + ?Sized>(
    transaction: &Transaction<'_, V>,
    limit: usize,
) -> Result<usize, Fault> {
    let is_short = read::feature_level(transaction)? >= level::SHORT_STEPS;
    let divisor = if is_short { SHORT_STEP_DIVISOR } else { 1 };
    chosen_part(transaction, limit / divisor)
}

/// Returns the part of a full step's limit that the proposer chose.
pub(in crate::metadata) fn chosen_part<V: View + ?Sized>(
    transaction: &Transaction<'_, V>,
    limit: usize,
) -> Result<usize, Fault> {
    let items = transaction.step_items as usize;
    let is_chosen = (1..FULL_STEP_ITEMS).contains(&items)
        && read::feature_level(transaction)? >= level::CHOSEN_STEPS;
    Ok(if is_chosen {
        (limit * items).div_ceil(FULL_STEP_ITEMS)
    } else {
        limit
    })
}

/// The bytes of manifests that a step may still change. Its last image may exceed them.
#[derive(Debug)]
pub(in crate::metadata) struct StepBytes(pub(in crate::metadata) u64);

impl Default for StepBytes {
    fn default() -> Self {
        Self(MANIFEST_BYTES_PER_STEP)
    }
}

impl StepBytes {
    /// Returns the limit of a step that `apply` ends, which all members must agree on.
    pub(in crate::metadata) fn at_level<V: View + ?Sized>(view: &V) -> Result<Self, Fault> {
        Ok(if read::feature_level(view)? >= level::STEP_BYTES {
            Self::default()
        } else {
            Self(u64::MAX)
        })
    }

    /// Returns whether the step must end.
    pub(in crate::metadata) fn is_spent(&self) -> bool {
        self.0 == 0
    }

    pub(in crate::metadata) fn spend(&mut self, size: u64) {
        self.0 = self.0.saturating_sub(size);
    }

    /// Returns the keys of the manifests that the step may visit, at most `limit`. A row holds its
    /// manifest's annotations, so the pages start small.
    pub(in crate::metadata) fn take_manifests<V: View + ?Sized>(
        &mut self,
        view: &V,
        prefix: &Prefix<Manifest>,
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, Fault> {
        let (mut taken, mut page) = (Vec::<Vec<u8>>::new(), 1);
        loop {
            page = (page * MANIFEST_PAGE_GROWTH).min(limit - taken.len());
            let next = taken.last().map(|key| keys::after(key));
            let rows = view.rows(prefix, next.as_deref().unwrap_or(from), page)?;
            let is_last = rows.len() < page;
            for (key, row) in rows {
                taken.push(key);
                self.spend(row.size);
                if self.is_spent() {
                    return Ok(taken);
                }
            }
            if is_last || taken.len() == limit {
                return Ok(taken);
            }
        }
    }

    /// Counts a manifest, if the repository has it.
    pub(in crate::metadata) fn spend_on<V: View + ?Sized>(
        &mut self,
        view: &V,
        repository: &str,
        digest: &str,
    ) -> Result<(), Fault> {
        let row = view.row(&keys::manifest(repository, digest))?;
        self.spend(row.map_or(0, |row| row.size));
        Ok(())
    }
}

/// Takes about `limit` removals for one step of retention. The removals of one tag are never split.
pub fn next_removals<V: View + ?Sized>(
    view: &V,
    repository: &str,
    tags: &mut impl Iterator<Item = Vec<Removal>>,
    limit: usize,
) -> Result<Vec<Removal>, Fault> {
    let (mut step, mut bytes) = (Vec::new(), StepBytes::default());
    while step.len() < limit
        && !bytes.is_spent()
        && let Some(removals) = tags.next()
    {
        for removal in &removals {
            bytes.spend_on(view, repository, &removal.digest)?;
        }
        step.extend(removals);
    }
    Ok(step)
}
