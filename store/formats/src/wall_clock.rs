//! Converts cluster time to wall-clock time.
//!
//! Cluster time pauses while the store has no leader, so the two clocks differ by more after each outage. A past
//! time stays fixed because it is converted with the difference that applied then.

use std::sync::Arc;

use leasehold_proto::v1::ClockReading;

/// A contact at most this old is believed to have just happened, even after an outage.
const RECENT_MS: u64 = 10_000;
/// How far a connected frontend's bound on cluster time may be ahead.
const AHEAD_MS: u64 = 500;
/// How long frontends may take to reach a new leader.
const RECONNECT_MS: u64 = 5000;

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

    /// How long a client has been silent at cluster time `now_ms`, including outages. A wall clock that was set back
    /// does not shorten it.
    ///
    /// A frontend keeps counting while cluster time pauses, so a contact during an outage has the same cluster time as
    /// one after it. The earlier of the two is assumed, unless the later one would be recent.
    #[must_use]
    pub fn silence_ms(&self, contact_ms: u64, now_ms: u64) -> u64 {
        let believed = now_ms.saturating_sub(RECENT_MS)..=now_ms.saturating_add(AHEAD_MS);
        let contact = if believed.contains(&contact_ms) {
            self.unix_ms(contact_ms)
        } else {
            self.earliest_unix_ms(contact_ms)
        };

        let on_wall = contact.zip(self.unix_ms(now_ms));
        let on_wall = on_wall.map_or(0, |(contact, now)| now.saturating_sub(contact));
        on_wall.max(now_ms.saturating_sub(contact_ms))
    }

    /// When a frontend that had missed the outages just before it would have reported this cluster time.
    fn earliest_unix_ms(&self, at_ms: u64) -> Option<u64> {
        let mut earliest = self.unix_ms(at_ms)?;
        for [before, after] in self.0[..=self.position(at_ms)].array_windows().rev() {
            let unpaused = convert(before, at_ms)?;
            if unpaused > after.unix_ms.saturating_add(RECONNECT_MS) {
                break;
            }
            earliest = earliest.min(unpaused);
        }
        Some(earliest)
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
    fn silence_includes_outages() {
        let readings = [(0, 1_000_000), (5000, 1_065_000), (9000, 500_000)];
        let clock = WallClock::from_iter(readings.map(|(cluster_time_ms, unix_ms)| ClockReading {
            cluster_time_ms,
            unix_ms,
        }));

        assert_eq!(clock.silence_ms(1000, 4000), 3000);
        assert_eq!(clock.silence_ms(4000, 6000), 62_000);
        assert_eq!(clock.silence_ms(8000, 10_000), 2000);
        assert_eq!(WallClock::default().silence_ms(1000, 4000), 3000);
    }

    #[test]
    fn a_contact_during_an_outage_is_not_dated_after_it() {
        // Cluster time pauses at 100 s, for ten minutes.
        let readings = [(0, 1_000_000), (100_000, 1_700_000)];
        let clock = WallClock::from_iter(readings.map(|(cluster_time_ms, unix_ms)| ClockReading {
            cluster_time_ms,
            unix_ms,
        }));

        // One minute into the outage: when it is reported, and once cluster time has passed it.
        assert_eq!(clock.silence_ms(160_000, 101_000), 541_000);
        assert_eq!(clock.silence_ms(160_000, 200_000), 640_000);
        // Just now, and too long after the outage to be from it.
        assert_eq!(clock.silence_ms(160_000, 160_050), 50);
        assert_eq!(clock.silence_ms(800_000, 900_000), 100_000);
    }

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
