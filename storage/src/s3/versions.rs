//! Learns from ordinary responses that a bucket keeps versions. Requesting that setting would need
//! another permission.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// Which kinds of responses have had a version ID.
#[derive(Debug, Default)]
pub(super) struct Versions {
    in_reads: AtomicBool,
    in_writes: AtomicBool,
    trusts_writes: AtomicBool,
}

fn note(seen: &AtomicBool, version: Option<&str>) {
    if !matches!(version, None | Some("" | "null")) {
        seen.store(true, Relaxed);
    }
}

impl Versions {
    pub(super) fn note_read(&self, version: Option<&str>) {
        note(&self.in_reads, version);
    }

    pub(super) fn note_write(&self, version: Option<&str>) {
        note(&self.in_writes, version);
    }

    /// Notes the read of the first object that was written. Garage keeps no versions, but returns an
    /// ID for every write, so writes count only if this one had none.
    pub(super) fn note_probe(&self, version: Option<&str>) {
        self.note_read(version);
        self.trusts_writes
            .store(!self.in_writes.load(Relaxed), Relaxed);
    }

    pub(super) fn are_kept(&self) -> bool {
        self.in_reads.load(Relaxed)
            || self.trusts_writes.load(Relaxed) && self.in_writes.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_counts_unless_only_writes_ever_have_one() {
        for (written, read, written_later, are_kept) in [
            (None, None, None, false),
            (None, Some("null"), Some("null"), false),
            (Some("1"), None, Some("2"), false),
            (Some("1"), Some("1"), None, true),
            (None, None, Some("2"), true),
        ] {
            let versions = Versions::default();
            versions.note_write(written);
            versions.note_probe(read);
            versions.note_write(written_later);
            assert_eq!(versions.are_kept(), are_kept, "{versions:?}");
        }
    }
}
