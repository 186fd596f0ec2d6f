//! A process-wide clock for openraft that can run slower than the system clock.
//!
//! openraft's timeouts are fixed at startup, but all of them must grow together when disks are slow. `scaling` sets
//! the rate.
//!
//! Raft time never moves backwards by more than the duration of one clock read. Safety does not depend on it, since
//! reads are confirmed by a quorum rather than a leader lease.

use std::future::Future;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::sync::LazyLock;
use std::time::Duration;

use arc_swap::ArcSwap;
use openraft::TokioRuntime;
use openraft::rt::{AsyncRuntime, Instant, OptionalSend};

/// The scale, in percent, at which Raft time runs at real speed.
pub(crate) const NORMAL: u32 = 100;
/// Initial Raft time. It is large so that durations can be subtracted from early instants.
const ORIGIN: Duration = Duration::from_secs(1 << 20);

struct Clock {
    /// System time at which this scale took effect. `at` is the same instant in Raft time.
    since: std::time::Instant,
    at: Duration,
    /// Real milliseconds per 100 ms of Raft time.
    percent: u32,
}

impl Clock {
    fn now(&self) -> Duration {
        self.at
            .saturating_add(self.since.elapsed() * NORMAL / self.percent)
    }
}

static CLOCK: LazyLock<ArcSwap<Clock>> = LazyLock::new(|| {
    ArcSwap::from_pointee(Clock {
        since: std::time::Instant::now(),
        at: ORIGIN,
        percent: NORMAL,
    })
});

/// The current scale, in real milliseconds per 100 ms of Raft time.
pub(crate) fn percent() -> u32 {
    CLOCK.load().percent
}

/// Sets how many real milliseconds 100 ms of Raft time take from now on.
pub(crate) fn set_percent(percent: u32) {
    CLOCK.rcu(|clock| Clock {
        since: std::time::Instant::now(),
        at: clock.now(),
        percent: percent.max(NORMAL),
    });
}

/// Converts a duration from Raft time to real time.
pub(crate) fn real(duration: Duration) -> Duration {
    // A duration large enough to overflow means "forever".
    duration
        .checked_mul(percent())
        .map_or(duration, |scaled| scaled / NORMAL)
}

/// An instant in Raft time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RaftInstant(Duration);

impl Instant for RaftInstant {
    fn now() -> Self {
        Self(CLOCK.load().now())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for RaftInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

impl AddAssign<Duration> for RaftInstant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for RaftInstant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration))
    }
}

impl SubAssign<Duration> for RaftInstant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sub for RaftInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// The Tokio runtime, running on Raft time.
#[derive(Debug)]
pub(crate) struct RaftRuntime(TokioRuntime);

impl AsyncRuntime for RaftRuntime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = RaftInstant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> =
        <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(real(duration))
    }

    fn sleep_until(deadline: RaftInstant) -> Self::Sleep {
        Self::sleep(deadline - RaftInstant::now())
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(real(duration), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: RaftInstant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Self::timeout(deadline - RaftInstant::now(), future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(<TokioRuntime as AsyncRuntime>::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scaled_clock_runs_slower_and_never_backwards() {
        let clock = |percent| Clock {
            since: std::time::Instant::now()
                .checked_sub(Duration::from_secs(8))
                .unwrap(),
            at: ORIGIN,
            percent,
        };
        let elapsed = |clock: &Clock| clock.now() - ORIGIN;
        assert!(elapsed(&clock(NORMAL)) >= Duration::from_secs(8));
        let slow = elapsed(&clock(400));
        assert!(
            slow >= Duration::from_secs(2) && slow < Duration::from_secs(4),
            "{slow:?}"
        );
        let instant = RaftInstant(ORIGIN);
        assert_eq!(instant - (instant + Duration::from_secs(1)), Duration::ZERO);
    }
}
