//! Converts cluster time to wall-clock time.
//!
//! Cluster time pauses while the store has no leader, so the two clocks differ by more after each outage. A past
//! time stays fixed because it is converted with the difference that applied then.

use std::sync::Arc;

use leasehold_proto::v1::ClockReading;

/// Readings of both clocks, oldest first.
#[derive(Clone, Debug, Default)]
pub struct WallClock(Arc<[ClockReading]>);

impl FromIterator<ClockReading> for WallClock {
    fn from_iter<I: IntoIterator<Item = ClockReading>>(all: I) -> Self {
        let mut readings: Vec<ClockReading> = Vec::new();
        for reading in all {
            // A reading replaces those with a later cluster time, so that the list stays sorted.
            while readings
                .pop_if(|last| last.cluster_time_ms > reading.cluster_time_ms)
                .is_some()
            {}
            readings.push(reading);
        }
        Self(readings.into())
    }
}

impl WallClock {
    /// The clock of a response. Without readings, `cluster_time_ms` is taken to be `unix_ms`, or now if that is 0.
    #[must_use]
    pub fn of_response(readings: &[ClockReading], cluster_time_ms: u64, mut unix_ms: u64) -> Self {
        if !readings.is_empty() {
            return Self(readings.into());
        }

        if unix_ms == 0 {
            unix_ms = jiff::Timestamp::now()
                .as_millisecond()
                .try_into()
                .unwrap_or(0);
        }
        let reading = ClockReading {
            cluster_time_ms,
            unix_ms,
        };
        Self([reading].into())
    }

    #[must_use]
    pub fn readings(&self) -> &[ClockReading] {
        &self.0
    }

    /// Only the readings that are needed to convert these times.
    #[must_use]
    pub fn readings_for(&self, times_ms: &[u64]) -> Vec<ClockReading> {
        let mut positions = Vec::from_iter(times_ms.iter().map(|at_ms| self.position(*at_ms)));
        positions.sort_unstable();
        positions.dedup();
        positions
            .into_iter()
            .filter_map(|at| self.0.get(at).copied())
            .collect()
    }

    /// Whether the difference between the clocks may have changed in this interval.
    #[must_use]
    pub fn changes_between(&self, from_ms: u64, until_ms: u64) -> bool {
        self.position(from_ms) < self.position(until_ms)
    }

    /// The position of the last reading before this time, or else of the first.
    fn position(&self, at_ms: u64) -> usize {
        self.0
            .partition_point(|reading| reading.cluster_time_ms < at_ms)
            .saturating_sub(1)
    }

    /// Returns `None` for "never", and if there is no reading.
    #[must_use]
    pub fn unix_ms(&self, at_ms: u64) -> Option<u64> {
        convert(self.0.get(self.position(at_ms))?, at_ms)
    }

    /// The time in RFC 3339 format, or `None` for "never".
    #[must_use]
    pub fn text(&self, at_ms: u64) -> Option<String> {
        whole_seconds(self.unix_ms(at_ms)?)
    }
}

fn convert(reading: &ClockReading, at_ms: u64) -> Option<u64> {
    let sum = reading.unix_ms.checked_add(at_ms)?;
    sum.checked_sub(reading.cluster_time_ms)
}

pub(crate) fn whole_seconds(unix_ms: u64) -> Option<String> {
    let secs = i64::try_from(unix_ms / 1000).ok()?;
    Some(jiff::Timestamp::from_second(secs).ok()?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_moves_only_later_times() {
        let reading = |(cluster_time_ms, unix_ms)| ClockReading {
            cluster_time_ms,
            unix_ms,
        };
        let clock = WallClock::from_iter([(10, 1010), (500, 9500), (800, 20_800)].map(reading));
        let times = [0, 500, 501, 900, u64::MAX];
        let expected = [Some(1000), Some(1500), Some(9501), Some(20_900), None];
        assert_eq!(times.map(|at| clock.unix_ms(at)), expected);
        assert!(clock.changes_between(500, 501) && !clock.changes_between(501, 800));
        let sent = WallClock::of_response(&clock.readings_for(&[900, 500]), 0, 0);
        assert_eq!(
            (sent.readings().len(), sent.unix_ms(500), sent.unix_ms(900)),
            (2, Some(1500), Some(20_900))
        );
    }
}
