//! Duration histogram with the fixed buckets that all latency metrics share.

use std::time::Duration;

/// Bucket upper bounds, in microseconds.
pub const BUCKETS_US: [u64; 15] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000,
];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram {
    /// One count per entry of [`BUCKETS_US`], plus an overflow bucket.
    pub counts: [u64; BUCKETS_US.len() + 1],
    pub sum: Duration,
}

impl Histogram {
    #[inline]
    pub fn add(&mut self, duration: Duration) {
        let bucket = BUCKETS_US
            .iter()
            .position(|end| duration <= Duration::from_micros(*end));
        self.counts[bucket.unwrap_or(BUCKETS_US.len())] += 1;
        self.sum = self.sum.saturating_add(duration);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_counted_in_first_matching_bucket() {
        let mut histogram = Histogram::default();
        for us in [0, 50, 51, 5_000_001] {
            histogram.add(Duration::from_micros(us));
        }
        assert_eq!(
            (
                histogram.counts[0],
                histogram.counts[1],
                histogram.counts[15]
            ),
            (2, 1, 1)
        );
        assert_eq!(histogram.sum, Duration::from_micros(5_000_102));
    }
}
