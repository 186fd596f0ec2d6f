//! The lock around a state machine. Applying entries waits for every other holder, so each hold is timed.

use std::ops::{Deref, DerefMut};
use std::panic::Location;
use std::thread;
use std::time::{Duration, Instant};

use leasehold_proto::histogram::Histogram;
use parking_lot::{Mutex, MutexGuard};

/// The debug log says where longer holds were taken.
const LOGGED_HOLD: Duration = Duration::from_millis(2);

/// A mutex that records how long it is held. It is eventually fair, so a job that takes it once for each step does not
/// keep others waiting until its end.
#[derive(Debug)]
pub struct TimedLock<T>(Mutex<Timed<T>>);

#[derive(Debug)]
struct Timed<T> {
    value: T,
    holds: Histogram,
    has_panicked: bool,
}

/// Holds a [`TimedLock`] until it is dropped.
#[derive(Debug)]
pub struct TimedGuard<'a, T> {
    timed: MutexGuard<'a, Timed<T>>,
    since: Instant,
    holder: &'static Location<'static>,
    /// A destructor may take the lock while an unrelated panic unwinds.
    was_panicking: bool,
}

impl<T> TimedLock<T> {
    pub fn new(value: T) -> Self {
        Self(Mutex::new(Timed {
            value,
            holds: Histogram::default(),
            has_panicked: false,
        }))
    }

    /// A panic under the lock makes Raft stop the node at the next entry. Until then the state may still be read.
    #[track_caller]
    pub fn lock(&self) -> TimedGuard<'_, T> {
        let timed = self.0.lock();
        TimedGuard {
            timed,
            since: Instant::now(),
            holder: Location::caller(),
            was_panicking: thread::panicking(),
        }
    }

    /// The duration of every hold so far.
    pub fn holds(&self) -> Histogram {
        self.lock().timed.holds.clone()
    }
}

impl<T> TimedGuard<'_, T> {
    /// Whether an earlier holder has panicked.
    pub(crate) fn is_poisoned(&self) -> bool {
        self.timed.has_panicked
    }
}

impl<T> Deref for TimedGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.timed.value
    }
}

impl<T> DerefMut for TimedGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.timed.value
    }
}

impl<T> Drop for TimedGuard<'_, T> {
    fn drop(&mut self) {
        self.timed.has_panicked |= thread::panicking() && !self.was_panicking;

        let held = self.since.elapsed();
        self.timed.holds.add(held);

        if held >= LOGGED_HOLD {
            tracing::debug!(
                event = "lock_held",
                held_us = held.as_micros(),
                holder = %self.holder,
                "released the state machine's lock"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_hold_is_counted_with_its_duration() {
        let lock = TimedLock::new(0);
        *lock.lock() += 1;

        let guard = lock.lock();
        thread::sleep(Duration::from_millis(5));
        drop(guard);

        let holds = lock.holds();
        assert_eq!(holds.counts.iter().sum::<u64>(), 2);
        assert!(holds.sum >= Duration::from_millis(5));
    }

    #[test]
    fn the_value_can_be_read_after_a_panic() {
        let lock = TimedLock::new(7);
        let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let _guard = lock.lock();
            panic!("under the lock");
        }));

        assert!(panicked.is_err() && lock.lock().is_poisoned());
        assert_eq!(*lock.lock(), 7);
    }
}
