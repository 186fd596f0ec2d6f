//! Validity periods of certificates.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_proto_grpc::tls::BACKDATE_SECS;

use super::error::CertsError;

pub(super) const DAY_SECS: i64 = 86_400;

/// Default validity period.
pub const DEFAULT_DAYS: u32 = 365;

/// Maximum validity period.
pub(super) const MAX_DAYS: u32 = 7300;

/// A certificate's validity period. Both bounds are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub not_before_unix_secs: i64,
    pub not_after_unix_secs: i64,
}

impl Validity {
    pub(super) const fn bounds(self) -> [i64; 2] {
        [self.not_before_unix_secs, self.not_after_unix_secs]
    }

    /// From a day ago until this many days from now.
    ///
    /// # Errors
    /// [`CertsError::Days`] outside 1..=7300.
    pub fn days(days: u32) -> Result<Self, CertsError> {
        if !(1..=MAX_DAYS).contains(&days) {
            return Err(CertsError::Days {
                days,
                max: MAX_DAYS,
            });
        }
        let now = now_unix_secs();
        Ok(Self {
            not_before_unix_secs: now - BACKDATE_SECS,
            not_after_unix_secs: now + i64::from(days) * DAY_SECS,
        })
    }
}

/// The wall clock, in seconds of Unix time; 0 before 1970.
pub(super) fn now_unix_secs() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// Converts Unix time to an offset from `date_time_ymd(1970, 1, 1)`, for rcgen. Earlier times become 0.
pub(super) fn since_epoch(unix_secs: i64) -> Duration {
    Duration::from_secs(u64::try_from(unix_secs).unwrap_or(0))
}
