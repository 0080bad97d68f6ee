//! Checks the trash, for the invariant checker.

use std::collections::BTreeSet;

use super::{at_ms, expired_before_ms, rows};
use crate::metadata::state::keys as live;
use crate::metadata::state::keys::trash as keys;
use crate::metadata::state::view::ViewExt;
use crate::metadata::{Fault, View};

/// Checks that the indexes match the queue exactly, that nothing is both present and in the trash,
/// and that the trash has what a restore needs.
pub(in crate::metadata) fn check<V: View + ?Sized>(
    view: &V,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let mut expected = BTreeSet::new();
    let mut expect = |key: &[u8]| expected.insert(key.to_vec());
    let before_ms = expired_before_ms(view)?;
    let dropped = view.row(&keys::expiry())?.unwrap_or_default().from;
    for (key, entry) in view.rows(&keys::entries(), &[], usize::MAX)? {
        let (repository, tag, digest) = (&entry.repository, &entry.tag, &entry.digest);
        let removed_ms = at_ms(entry.record.as_ref());
        let mut violate =
            |what: &str| violations.push(format!("trash of {repository}: {tag}@{digest} {what}"));
        if key.as_slice() <= &*dropped {
            violate("would never expire");
        }
        let manifest = view.row(&keys::manifest(repository, digest))?;
        let is_present = view.has(&live::manifest(repository, digest))?;
        if digest.is_empty() {
            expect(keys::deletion(repository, removed_ms).bytes());
        } else if !tag.is_empty() {
            expect(keys::tag(repository, tag, digest).bytes());
            expect(keys::holder(repository, digest, tag).bytes());
            if view
                .row(&live::tag(repository, tag))?
                .is_some_and(|row| row.digest == *digest)
            {
                violate("is also present");
            }
            if removed_ms >= before_ms && !is_present && manifest.is_none() {
                violate("has lost its manifest");
            }
        } else {
            let row = manifest.unwrap_or_default();
            if is_present || row.record != entry.record {
                violate("is also present, or has another record");
            }
            expect(keys::manifest(repository, digest).bytes());
            expect(keys::body(repository, digest).bytes());
            if !rows::subject(&row).is_empty() {
                expect(keys::referrer(repository, rows::subject(&row), digest).bytes());
            }
            for child in rows::children(&row) {
                expect(keys::holder(repository, child, digest).bytes());
            }
            for blob in rows::blobs(&row) {
                expect(keys::pin(blob, repository, digest).bytes());
                if !view.has(&live::blob(blob))? {
                    violate("has lost a blob");
                }
            }
        }
    }
    let mut found = BTreeSet::from_iter(view.keys(&keys::all_rows(), &[], usize::MAX)?);
    found.remove(keys::expiry().bytes());
    if found != expected {
        violations.push("the rows of the trash do not match its queue".to_owned());
    }
    Ok(())
}
