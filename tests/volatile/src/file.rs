//! The content of a file in two versions: visible to processes, and durable across a power failure.
//!
//! Names are tracked by directories. A file with durable content is still lost if none of its names
//! is durable.

use crate::rng::Rng;

/// The unit of kernel writeback, in bytes.
const PAGE: usize = 4 << 10;

/// The visible and durable content of a file.
#[derive(Debug, Default)]
pub(crate) struct File {
    visible: Vec<u8>,
    durable: Vec<u8>,
    // The half-open range in which the two versions may differ. It may extend beyond the end of
    // either.
    changed: Option<(usize, usize)>,
}

impl File {
    pub(crate) fn len(&self) -> usize {
        self.visible.len()
    }

    pub(crate) fn read(&self, offset: usize, length: usize) -> &[u8] {
        let end = offset.saturating_add(length).min(self.visible.len());
        self.visible.get(offset..end).unwrap_or_default()
    }

    /// Writes at `offset`. A gap between the previous end and `offset` reads as zeros.
    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        let former = self.visible.len();
        if former < end {
            self.visible.resize(end, 0);
        }
        self.visible[offset..end].copy_from_slice(bytes);
        self.change(offset.min(former), end);
    }

    /// Truncates the file, or extends it with zeros.
    pub(crate) fn truncate(&mut self, length: usize) {
        let former = self.visible.len();
        self.visible.resize(length, 0);
        self.change(length.min(former), length.max(former));
    }

    fn change(&mut self, from: usize, to: usize) {
        let (first, last) = self.changed.unwrap_or((from, to));
        self.changed = Some((first.min(from), last.max(to)));
    }

    /// Implements fsync: makes the visible content durable.
    pub(crate) fn sync(&mut self) {
        let Some((from, to)) = self.changed.take() else {
            return;
        };
        let length = self.visible.len();
        self.durable.resize(length, 0);
        let (from, to) = (from.min(length), to.min(length));
        self.durable[from..to].copy_from_slice(&self.visible[from..to]);
    }

    /// Simulates a power failure that loses all unsynced changes.
    pub(crate) fn lose_everything(&mut self) {
        let Some((from, to)) = self.changed.take() else {
            return;
        };
        let length = self.durable.len();
        self.visible.resize(length, 0);
        let (from, to) = (from.min(length), to.min(length));
        self.visible[from..to].copy_from_slice(&self.durable[from..to]);
    }

    /// Simulates a power failure after partial writeback. It keeps all changes, none, a prefix of
    /// the appended data, or the appended data with a hole. Holes occur because pages are written
    /// back out of order, and a file's length may reach the disk before all of its pages.
    pub(crate) fn lose_some(&mut self, rng: &mut Rng) {
        let Some((from, _)) = self.changed else {
            return;
        };
        let is_appended = from >= self.durable.len() && self.visible.len() > self.durable.len();
        match rng.below(4) {
            0 => self.lose_everything(),
            1 if is_appended => {
                let appended = self.visible.len() - self.durable.len();
                let kept = self.durable.len() + rng.below(appended + 1);
                self.visible.truncate(kept);
                self.changed = Some((from, kept));
                self.sync();
            }
            2 if is_appended => {
                let (synced, length) = (self.durable.len(), self.visible.len());
                let pages = synced / PAGE..length.div_ceil(PAGE);
                let first = pages.start + rng.below(pages.len());
                let last = first + rng.below(pages.end - first);
                let hole = (first * PAGE).max(synced)..((last + 1) * PAGE).min(length);
                self.visible[hole].fill(0);
                self.sync();
            }
            _ => self.sync(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_loss(change: impl FnOnce(&mut File)) -> Vec<u8> {
        let mut file = File::default();
        file.write(0, b"durable");
        file.sync();
        change(&mut file);
        file.lose_everything();
        assert_eq!(file.visible, file.durable, "both are the same after a loss");
        file.visible
    }

    #[test]
    fn unsynced_changes_are_lost() {
        assert_eq!(after_loss(|file| file.write(7, b" not")), b"durable");
        assert_eq!(after_loss(|file| file.write(0, b"NOT")), b"durable");
        assert_eq!(after_loss(|file| file.truncate(3)), b"durable");
        assert_eq!(after_loss(|file| file.truncate(30)), b"durable");
        let shorter_and_longer = |file: &mut File| {
            file.truncate(2);
            file.write(4, b"x");
        };
        assert_eq!(after_loss(shorter_and_longer), b"durable");
    }

    #[test]
    fn synced_changes_survive() {
        let synced = |change: fn(&mut File)| {
            after_loss(|file| {
                change(file);
                file.sync();
                file.write(1, b"lost");
            })
        };
        assert_eq!(synced(|file| file.write(7, b" too")), b"durable too");
        assert_eq!(synced(|file| file.truncate(3)), b"dur");
        let shorter_and_longer = |file: &mut File| {
            file.truncate(2);
            file.write(4, b"x");
        };
        assert_eq!(synced(shorter_and_longer), b"du\0\0x");
    }

    #[test]
    fn prefix_of_appended_data_may_survive() {
        let mut kept = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let mut file = File::default();
            file.write(0, b"durable");
            file.sync();
            file.write(7, b" and more");
            file.lose_some(&mut Rng::new(seed));
            assert_eq!(file.visible, file.durable);
            if file.visible.contains(&0) {
                // The next test covers holes.
                continue;
            }
            assert!(b"durable and more".starts_with(&file.visible));
            kept.insert(file.len());
        }
        assert_eq!(kept.first(), Some(&7));
        assert_eq!(kept.last(), Some(&16));
        assert!(kept.len() > 5, "{kept:?}");
    }

    #[test]
    fn appended_data_may_have_page_aligned_holes() {
        let synced = PAGE + 100;
        let mut holes = std::collections::BTreeSet::new();
        for seed in 0..400 {
            let mut file = File::default();
            file.write(0, &vec![1; synced]);
            file.sync();
            file.write(synced, &vec![2; 3 * PAGE]);
            file.lose_some(&mut Rng::new(seed));
            assert!(file.read(0, synced).iter().all(|byte| *byte == 1));
            assert_eq!(file.visible, file.durable);
            let lost = |at: &usize| file.visible[*at] == 0;
            let (first, last) = ((0..file.len()).find(lost), (0..file.len()).rfind(lost));
            if let (Some(first), Some(last)) = (first, last) {
                assert!(file.visible[first..=last].iter().all(|byte| *byte == 0));
                holes.insert((first, last + 1));
            }
        }
        let end = synced + 3 * PAGE;
        assert!(holes.contains(&(synced, 2 * PAGE)), "{holes:?}");
        assert!(holes.contains(&(synced, end)), "{holes:?}");
        assert!(holes.contains(&(3 * PAGE, 4 * PAGE)), "{holes:?}");
    }

    #[test]
    fn reads_stop_at_the_end_of_the_file() {
        let mut file = File::default();
        file.write(2, b"ab");
        assert_eq!(file.read(0, 100), b"\0\0ab");
        assert_eq!(file.read(3, 1), b"b");
        assert_eq!(file.read(4, 1), b"");
        assert_eq!(file.read(9, usize::MAX), b"");
    }
}
