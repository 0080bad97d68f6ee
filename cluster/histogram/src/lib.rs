//! A half-kilobyte histogram for openraft. It replaces the `base2histogram` crate, whose lookup
//! tables use 22 MB on every node. openraft reads them only under a feature that is disabled.
//! Remove this patch once `base2histogram` builds its tables lazily, or openraft builds none.
//!
//! It implements only the API that openraft compiles against, and its percentiles are coarser.
//! Roadstead's own metrics use `prometheus-client` instead.

use std::fmt;
use std::marker::PhantomData;

/// One bucket for zero, and one for each possible position of a value's highest set bit.
const BUCKETS: usize = u64::BITS as usize + 1;

/// Counts recorded values in power-of-two buckets.
///
/// `T` is the label type of time windows in the original crate. openraft does not use labels.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Histogram<T = ()> {
    counts: [u64; BUCKETS],
    labels: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Histogram<T> {
    /// Creates an empty histogram.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            counts: [0; BUCKETS],
            labels: PhantomData,
        }
    }

    /// Records `value` once.
    pub const fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Records `value` `count` times. Bucket counts saturate.
    pub const fn record_n(&mut self, value: u64, count: u64) {
        let bucket = &mut self.counts[(u64::BITS - value.leading_zeros()) as usize];
        *bucket = bucket.saturating_add(count);
    }

    /// Returns an upper bound for each percentile.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.samples(),
            p0_1: self.quantile_bound(1),
            p1: self.quantile_bound(10),
            p5: self.quantile_bound(50),
            p10: self.quantile_bound(100),
            p50: self.quantile_bound(500),
            p90: self.quantile_bound(900),
            p99: self.quantile_bound(990),
            p99_9: self.quantile_bound(999),
        }
    }

    fn samples(&self) -> u64 {
        self.counts
            .iter()
            .fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// Returns the upper bound of the bucket that contains the `permille` quantile, or 0 if the
    /// histogram is empty.
    fn quantile_bound(&self, permille: u64) -> u64 {
        let wanted = (u128::from(self.samples()) * u128::from(permille)).div_ceil(1000);
        let mut seen = 0;
        let bucket = self.counts.iter().position(|count| {
            seen += u128::from(*count);
            seen >= wanted
        });
        match bucket {
            None | Some(0) => 0,
            Some(bits) => u64::MAX >> (BUCKETS - 1 - bits),
        }
    }
}

/// Percentiles of the recorded values, from 0.1 to 99.9.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(missing_docs, reason = "each is named by its percentile")]
pub struct PercentileStats {
    /// The number of recorded values.
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// Displays several histograms, each as one line with its name and percentiles.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart(Vec<(&'static str, Histogram)>);

impl AsciiChart {
    /// Creates an empty chart.
    #[must_use]
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Adds a line to the chart.
    #[must_use]
    pub fn add(mut self, name: &'static str, histogram: Histogram) -> Self {
        self.0.push((name, histogram));
        self
    }

    /// Returns the chart unchanged, because it always shows all details.
    #[must_use]
    pub const fn detailed(self) -> Self {
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, histogram) in &self.0 {
            writeln!(f, "{name}: {}", histogram.percentile_stats())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_the_bounds_of_buckets() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p99_9, 0);
        histogram.record_n(0, 10);
        histogram.record_n(5, 85);
        histogram.record_n(u64::MAX, 5);
        let stats = histogram.percentile_stats();
        assert_eq!(
            (stats.samples, stats.p10, stats.p50, stats.p90),
            (100, 0, 7, 7)
        );
        assert_eq!((stats.p99, stats.p99_9), (u64::MAX, u64::MAX));
    }
}
