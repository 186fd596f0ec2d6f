//! Limits on callers. An authenticated caller is never limited by its address, which may be a load balancer's.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use parking_lot::Mutex;

use crate::problem::Problem;

/// A caller may use this much of its rate in advance.
const BURST: Duration = Duration::from_secs(2);
/// Slows down a source that has exceeded its rate. Twice this is within the usual timeout of a health check.
pub(super) const ANONYMOUS_DELAY: Duration = Duration::from_millis(400);

/// A request rate for each caller, by the generic cell rate algorithm.
pub(super) struct Rate {
    per_second: u32,
    /// The time until which each caller has used up its rate.
    used_until: Mutex<BTreeMap<String, Instant>>,
}

impl Rate {
    pub(super) fn new(per_second: u32) -> Self {
        Self {
            per_second,
            used_until: Mutex::default(),
        }
    }

    pub(super) fn admit(&self, caller: &str, now: Instant) -> Result<(), Problem> {
        let mut callers = self.used_until.lock();
        callers.retain(|_, until| *until > now);

        let until = callers.entry(caller.to_owned()).or_insert(now);
        if *until >= now + BURST {
            return Err(too_many(format!(
                "{caller} has exceeded {} requests per second; slow down, or raise `requests_per_second` under [http]",
                self.per_second
            )));
        }

        *until += Duration::from_secs(1) / self.per_second;
        Ok(())
    }

    /// Undoes a successful [`Self::admit`].
    pub(super) fn refund(&self, caller: &str) {
        if let Some(until) = self.used_until.lock().get_mut(caller) {
            *until -= Duration::from_secs(1) / self.per_second;
        }
    }
}

/// The address or /64 by which clients without credentials are limited.
pub(super) fn source_of(address: IpAddr) -> String {
    match address {
        IpAddr::V6(address) => format!("{}/64", Ipv6Addr::from_bits(address.to_bits() >> 64 << 64)),
        address => address.to_string(),
    }
}

/// A limit on what callers hold at the same time, so that no single one can take it all.
pub(super) struct Quota {
    what: &'static str,
    per_caller: usize,
    total: usize,
    held: Mutex<Vec<Permit>>,
}

/// Counts against the caller's quota until dropped.
pub(super) type Permit = Arc<str>;

impl Quota {
    pub(super) fn new(what: &'static str, per_caller: usize, total: usize) -> Self {
        Self {
            what,
            per_caller,
            total,
            held: Mutex::default(),
        }
    }

    pub(super) fn take(&self, caller: &str) -> Result<Permit, Problem> {
        let mut held = self.held.lock();
        // A permit that only this list refers to has been dropped by its holder.
        held.retain(|permit| Arc::strong_count(permit) > 1);

        let own = held.iter().filter(|permit| ***permit == *caller).count();
        for (who, count, limit) in [
            (caller, own, self.per_caller),
            ("this node", held.len(), self.total),
        ] {
            if count >= limit {
                return Err(too_many(format!(
                    "{who} already has {limit} {}; retry when one has ended",
                    self.what
                )));
            }
        }

        let permit = Permit::from(caller);
        held.push(Arc::clone(&permit));
        Ok(permit)
    }
}

fn too_many(detail: String) -> Problem {
    Problem::new(StatusCode::TOO_MANY_REQUESTS, "too_many_requests", detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_caller_has_its_own_rate_and_burst() {
        let rate = Rate::new(10);
        let start = Instant::now();
        let admitted = |caller, secs| {
            let mut count = 0;
            for _ in 0..99 {
                if rate
                    .admit(caller, start + Duration::from_secs(secs))
                    .is_ok()
                {
                    count += 1;
                }
            }
            count
        };
        assert_eq!(
            [
                admitted("a", 0),
                admitted("b", 0),
                admitted("a", 1),
                admitted("a", 60)
            ],
            [20, 20, 10, 20]
        );
    }

    #[test]
    fn refunded_calls_do_not_count() {
        let rate = Rate::new(10);
        let now = Instant::now();
        for _ in 0..99 {
            assert!(rate.admit("a", now).is_ok());
            rate.refund("a");
        }

        let admitted = (0..99).filter(|_| rate.admit("a", now).is_ok());
        assert_eq!(admitted.count(), 20);
    }

    #[test]
    fn a_quota_applies_per_caller_and_in_total() {
        let quota = Quota::new("streams", 2, 3);
        let taken = ["a", "a", "a", "b", "c"].map(|caller| quota.take(caller));
        assert_eq!(
            taken.each_ref().map(Result::is_ok),
            [true, true, false, true, false]
        );
        drop(taken);
        assert!(quota.take("a").is_ok());
    }
}
