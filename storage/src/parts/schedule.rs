//! Part sizes. Early parts are small to save memory, and later parts are large so that the largest
//! object stays within the store's limit on the number of parts.

use crate::limits::{PART_BYTES_MAX, PART_BYTES_MIN, PART_GROWTH_NUMBERS};

/// Returns the minimum size of part `number`, however scarce memory is. It rises so that 100 GiB
/// always fit into 10,000 parts.
pub(super) fn smallest_part_bytes(number: u32) -> u64 {
    if number <= 2_000 {
        PART_BYTES_MIN
    } else {
        16 << 20
    }
}

/// Returns the preferred size of part `number`, counting from 1. `first` is the size of the first
/// part, and `max_bytes` is the largest size that the memory budget allows.
pub(super) fn part_bytes(number: u32, first: u64, max_bytes: u64) -> u64 {
    let doublings = (number.saturating_sub(1)) / PART_GROWTH_NUMBERS;
    let grown = first.saturating_mul(1_u64.checked_shl(doublings).unwrap_or(u64::MAX));
    // Never go below the configured size, even if `max_bytes` is smaller.
    grown
        .min(PART_BYTES_MAX.max(first))
        .min(max_bytes.max(first))
}

/// Splits `size` bytes into ranges of at most `max_bytes` bytes for copying. The ranges are nearly
/// equal, so that the last one does not fall below the minimum part size.
pub(super) fn copies(size: u64, max_bytes: u64) -> impl Iterator<Item = std::ops::Range<u64>> {
    let count = size.div_ceil(max_bytes).max(1);
    let each = size.div_ceil(count);
    (0..count)
        .map(move |index| index * each..((index + 1) * each).min(size))
        .filter(|range| !range.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{OBJECT_BYTES_MAX, PART_NUMBER_MAX};

    fn capacity(first: u64, max_bytes: u64) -> u64 {
        (1..=PART_NUMBER_MAX)
            .map(|number| part_bytes(number, first, max_bytes))
            .sum()
    }

    #[test]
    fn largest_object_fits_within_the_part_limit() {
        for first in [PART_BYTES_MIN, 10 << 20, 64 << 20] {
            assert!(
                capacity(first, PART_BYTES_MAX) >= OBJECT_BYTES_MAX,
                "{first}"
            );
        }
    }

    #[test]
    fn memory_budget_limits_part_and_object_sizes() {
        assert_eq!(part_bytes(PART_NUMBER_MAX, 10 << 20, 64 << 20), 64 << 20);
        let by_default = capacity(10 << 20, 124 << 20);
        assert!(by_default >= 900 << 30, "it is {} GiB", by_default >> 30);
    }

    #[test]
    fn smallest_parts_hold_100_gib() {
        let total: u64 = (1..=PART_NUMBER_MAX).map(smallest_part_bytes).sum();
        assert!(total >= 100 << 30);
    }

    #[test]
    fn parts_never_shrink() {
        let sizes: Vec<_> = (1..=PART_NUMBER_MAX)
            .map(|number| part_bytes(number, PART_BYTES_MIN, PART_BYTES_MAX))
            .collect();
        assert_eq!(sizes[0], PART_BYTES_MIN);
        assert!(sizes.is_sorted());
    }

    #[test]
    fn copies_cover_everything_once() {
        for size in [
            PART_BYTES_MIN,
            PART_BYTES_MAX,
            PART_BYTES_MAX + 1,
            7 * PART_BYTES_MAX - 5,
        ] {
            let ranges: Vec<_> = copies(size, PART_BYTES_MAX).collect();
            assert_eq!(ranges[0].start, 0);
            assert_eq!(ranges[ranges.len() - 1].end, size);
            assert!(ranges.windows(2).all(|pair| pair[0].end == pair[1].start));
            assert!(
                ranges
                    .iter()
                    .all(|range| range.end - range.start >= PART_BYTES_MIN)
            );
        }
        assert_eq!(copies(0, PART_BYTES_MAX).count(), 0);
    }
}
