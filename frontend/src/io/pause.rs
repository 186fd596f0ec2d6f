//! Lets datagrams accumulate in the socket while none of them is being answered.
//!
//! A standby receives every message, and waking up for one costs far more than holding it. No client is waiting for
//! the standby, so it can read at intervals. Its first reply ends that.

use std::time::Duration;

use leasehold_proto::time::LocalTime;

use super::receive::BATCH_LEN;

/// The time without a reply over which the rate of datagrams is measured.
const WINDOW: Duration = Duration::from_millis(100);
/// The most that a pause can delay the first reply.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Chooses the pause between two reads of the socket.
#[derive(Debug, Default)]
pub(super) struct ReadPause {
    window_start: LocalTime,
    datagrams_before: u64,
    pause: Option<Duration>,
}

impl ReadPause {
    pub(super) fn get(&self) -> Option<Duration> {
        self.pause
    }

    /// Call after each round. `datagrams` is the total handled so far.
    pub(super) fn update(&mut self, now: LocalTime, datagrams: u64, has_replies: bool) {
        let elapsed = now.saturating_since(self.window_start);
        if has_replies || elapsed >= WINDOW {
            let count = datagrams.wrapping_sub(self.datagrams_before);
            let pause = if has_replies {
                None
            } else {
                pause_for(count, elapsed)
            };
            *self = Self {
                window_start: now,
                datagrams_before: datagrams,
                pause,
            };
        }
    }
}

/// Aims at half a batch per read, because a full one is treated as overload. `None` if so few datagrams arrive that
/// the timer would cause about as many wake-ups.
fn pause_for(datagrams: u64, elapsed: Duration) -> Option<Duration> {
    let interval = elapsed
        .checked_div(datagrams.try_into().ok()?)
        .filter(|interval| *interval <= PAUSE_MAX / 2)?;
    Some(PAUSE_MAX.min(interval * u32::try_from(BATCH_LEN / 2).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_follows_the_rate_until_the_first_reply() {
        let mut pause = ReadPause::default();
        let mut total = 0;

        for (ms, datagrams, has_replies, expected_ms) in [
            (99, 100, false, None),
            (100, 0, false, Some(20)),
            (200, 3200, false, Some(1)),
            (201, 32, true, None),
            (300, 3200, false, None),
            (301, 0, false, Some(1)),
            (401, 9, false, None),
            (501, 0, false, None),
        ] {
            total += datagrams;
            pause.update(LocalTime::from_millis(ms), total, has_replies);
            assert_eq!(
                pause.get(),
                expected_ms.map(Duration::from_millis),
                "at {ms} ms"
            );
        }
    }
}
