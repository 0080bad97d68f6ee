//! Expands the shortened digests that listings print.

use std::collections::BTreeSet;

use crate::metadata::state::keys;
use crate::metadata::state::keys::Prefix;
use crate::metadata::state::view::{Fault, View, ViewExt};

/// Returns at most `limit` digests of a repository's manifests that begin with `start`.
pub fn in_repository(
    view: &dyn View,
    repository: &str,
    start: &str,
    limit: usize,
) -> Result<Vec<String>, Fault> {
    let found = view.keys(&keys::manifests_beginning(repository, start), &[], limit)?;
    Ok(found.iter().map(|key| keys::last_part(key)).collect())
}

/// Returns the digests of blobs and manifests anywhere that begin with `start`. Stops at the second
/// of each kind.
pub fn anywhere(view: &dyn View, start: &str) -> Result<Vec<String>, Fault> {
    let mut digests = BTreeSet::new();
    for table in [keys::blobs().table(), keys::holders_of_manifest("").table()] {
        let mut from = Vec::new();
        for _ in 0..2 {
            if let Some((key, _)) = view.scan(table, start.as_bytes(), &from, 1)?.pop() {
                let digest = keys::parts(&key).swap_remove(0);
                // This sorts after every key that begins with the digest.
                from = Prefix::<()>::whole(table).at(&format!("{digest}\u{1}"));
                digests.insert(digest);
            }
        }
    }
    Ok(digests.into_iter().collect())
}
