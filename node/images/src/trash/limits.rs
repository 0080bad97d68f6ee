//! Limits of listings, restores and purges.

/// Problems that a restore describes. It counts the others.
pub(super) const PROBLEMS_MAX: usize = 100;

/// Passes of a purge. Each destroys one more level of nested indexes.
pub(super) const PURGE_PASSES_MAX: usize = 16;

/// Purged manifests and blobs whose other copies are searched for.
pub(super) const DIGESTS_TRACED_MAX: usize = 20_000;

/// Repositories that are read for each of them, and that the report names in total.
pub(super) const SURVIVORS_MAX: usize = 20;

/// Entries that a listing examines on each side of its page, to count the items there.
pub(super) const ENTRIES_COUNTED_MAX: usize = 1_000;

/// Removals of others that a team's listing passes over, before it reads the team's entries instead.
pub(super) const PASSES_MAX: usize = 1_000;

/// Entries that it reads in that way. With more, it searches the queue to its end.
pub(super) const ENTRIES_READ_MAX: usize = 50_000;

/// Restored manifests that are checked against the pull gate.
pub(super) const JUDGED_MAX: usize = 1_000;
