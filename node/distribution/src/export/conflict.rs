//! Decides whether writing a tag would undo a newer change in the destination.

use roadstead_proto::Digest;
use roadstead_proto::rpc::admin::ExportedTag;

use crate::import::StoredTag;

/// Object stores round modification times to seconds, some up and some down.
const ROUNDING_MS: u64 = 999;

/// Describes the destination's change, if it must be kept.
pub(super) fn find(
    digest: &Digest,
    ours: &ExportedTag,
    theirs: Option<&StoredTag>,
    is_imported_tree: bool,
) -> Option<String> {
    match theirs {
        None => (is_imported_tree && ours.is_imported)
            .then(|| "deleted in the destination after the import".to_owned()),
        Some(theirs) if theirs.digest == *digest || is_older(theirs, ours, is_imported_tree) => {
            None
        }
        Some(theirs) => Some(format!(
            "the destination has a newer value, {}",
            theirs.digest
        )),
    }
}

fn is_older(theirs: &StoredTag, ours: &ExportedTag, is_imported_tree: bool) -> bool {
    if let Some(recorded) = theirs.recorded_unix_ms {
        // An export wrote it, possibly from another cluster or before a restore.
        return ours.pushed_unix_ms == 0 || recorded <= ours.pushed_unix_ms;
    }
    let modified = theirs.modified_unix_ms;
    let rounding = if modified.is_multiple_of(1000) {
        ROUNDING_MS
    } else {
        0
    };
    if theirs.digest.as_str() == ours.imported_digest {
        // The import saw this value. In a copy of the tree, the link's time says nothing more.
        return !is_imported_tree || modified <= ours.updated_unix_ms.saturating_add(rounding);
    }
    let changed = match ours.pushed_unix_ms {
        0 => ours.updated_unix_ms,
        pushed => pushed.min(ours.updated_unix_ms),
    };
    let is_only_changed_there = is_imported_tree && ours.is_imported;
    !is_only_changed_there && modified > 0 && modified.saturating_add(rounding) < changed
}
