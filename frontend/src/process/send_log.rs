//! Logs send failures with their count and a suggested fix, at most once per minute for each cause, and tells
//! `leasehold status` while they last. Failed replies are not resent, because clients retransmit.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{Warning, WarningCode};
use nix::errno::Errno;

use crate::io::{PacketCounts, SendFailures, neighbours};

/// The minimum interval between lines about the same cause.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The count and time at which one cause was last logged.
#[derive(Debug, Default, Clone, Copy)]
struct Throttle {
    count: u64,
    at: Option<LocalTime>,
}

impl Throttle {
    /// Returns the failures since the last line, if a new line is due.
    fn poll(&mut self, now: LocalTime, count: u64) -> Option<u64> {
        let since = count.saturating_sub(self.count);
        let is_due = self
            .at
            .is_none_or(|at| now.saturating_since(at) >= LOG_INTERVAL);
        if since == 0 || !is_due {
            return None;
        }

        *self = Self {
            count,
            at: Some(now),
        };
        Some(since)
    }
}

/// A client that gets no response causes this many failures within seconds. Fewer may come from one stray packet.
const REPORTED_FAILURES_MIN: u64 = 3;

/// The failures with one cause.
#[derive(Debug)]
struct Cause {
    latest: SendFailures,
    /// When the count last rose.
    at: LocalTime,
    /// The count before the current series, in which failures are less than [`LOG_INTERVAL`] apart.
    count_before: u64,
    throttle: Throttle,
}

impl Cause {
    fn is_recent(&self, now: LocalTime) -> bool {
        now.saturating_since(self.at) < LOG_INTERVAL
    }

    fn update(&mut self, now: LocalTime, failures: SendFailures) {
        if failures.count > self.latest.count {
            if !self.is_recent(now) {
                self.count_before = self.latest.count;
            }
            (self.latest, self.at) = (failures, now);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct SendLog {
    failed: BTreeMap<(i32, bool), Cause>,
    blocked: Throttle,
}

impl SendLog {
    pub(super) fn problems(&self, now: LocalTime) -> impl Iterator<Item = Warning> {
        let is_reported = move |cause: &&Cause| {
            cause.is_recent(now) && cause.latest.count - cause.count_before >= REPORTED_FAILURES_MIN
        };
        self.failed.values().filter(is_reported).map(|cause| {
            let text = format!("responses cannot be sent: {}", remedy(&cause.latest));
            Warning::new(WarningCode::ClientsUnanswered, text)
        })
    }

    /// Logs new failures, subject to the rate limit.
    pub(super) fn log(&mut self, now: LocalTime, failures: &[SendFailures], counts: &PacketCounts) {
        for failure in failures {
            let key = (failure.errno as i32, failure.explicit_source);
            let cause = self.failed.entry(key).or_insert(Cause {
                latest: *failure,
                at: now,
                count_before: 0,
                throttle: Throttle::default(),
            });
            cause.update(now, *failure);

            if let Some(lost) = cause.throttle.poll(now, failure.count) {
                let error = std::io::Error::from(failure.errno);
                // Log reference: The kernel could not send responses, usually because of a missing route, a
                // firewall rule, a full neighbour table or a removed address. The message includes the cause
                // and the fix.
                tracing::warn!(
                    event = "send_failed",
                    lost,
                    %error,
                    "failed to send responses: {}",
                    remedy(failure)
                );
            }
        }

        if let Some(lost) = self.blocked.poll(now, counts.replies_blocked) {
            // Log reference: The send buffer is full of responses to unreachable neighbours. Raise
            // `net.core.wmem_max`, and check for a host that is spoofing addresses.
            tracing::warn!(
                event = "send_buffer_full",
                lost,
                "failed to send responses: the send buffer is full of packets for unreachable neighbours. \
                 Raise the sysctl net.core.wmem_max or grant CAP_NET_ADMIN, and check for a host that is \
                 spoofing addresses"
            );
        }
    }
}

fn remedy(failure: &SendFailures) -> String {
    match failure.errno {
        // The kernel returns EINVAL in two cases: no room for another neighbour, or a source address that the machine
        // does not have.
        Errno::EINVAL | Errno::ENOBUFS if !failure.explicit_source => {
            format!("the kernel's neighbour table is full. {}", capitalise(neighbours::REMEDY))
        }
        Errno::EINVAL | Errno::EADDRNOTAVAIL => {
            "the address that the relay sends to was removed from this machine. Restore it, or reconfigure \
             the relay"
                .to_owned()
        }
        Errno::ENETUNREACH | Errno::EHOSTUNREACH => {
            "no route to the relay or client. Check `ip -6 route`: a client-facing interface needs a route \
             to each prefix of its link"
                .to_owned()
        }
        Errno::EMSGSIZE => {
            "they exceed the path MTU. Lower `answer_octets` under [server] in the network file".to_owned()
        }
        Errno::EPERM | Errno::EACCES => {
            "blocked by the local firewall. Allow outgoing UDP from port 547 (see `nft list ruleset`)"
                .to_owned()
        }
        Errno::ENETDOWN | Errno::ENODEV | Errno::ENXIO => {
            "the outgoing interface is down or was removed".to_owned()
        }
        errno => format!("{}; clients will retransmit", errno.desc()),
    }
}

fn capitalise(text: &str) -> String {
    let mut letters = text.chars();
    letters
        .next()
        .map(|first| first.to_uppercase().chain(letters).collect())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_logged_once_per_minute_with_count() {
        let mut throttle = Throttle::default();
        let at = |secs: u64| LocalTime::from_millis(secs * 1000);
        assert_eq!(throttle.poll(at(1), 0), None);
        assert_eq!(throttle.poll(at(2), 5), Some(5));
        assert_eq!(throttle.poll(at(3), 9), None);
        assert_eq!(throttle.poll(at(62), 12), Some(7));
        assert_eq!(throttle.poll(at(200), 12), None);
    }

    #[test]
    fn distinguishes_full_neighbour_table_from_removed_address() {
        let failure = |errno, explicit_source| SendFailures {
            errno,
            explicit_source,
            count: 1,
        };
        for errno in [Errno::EINVAL, Errno::ENOBUFS] {
            let text = remedy(&failure(errno, false));
            assert!(
                text.contains("gc_thresh3") && text.contains(". Raise"),
                "{text}"
            );
        }
        assert!(remedy(&failure(Errno::EINVAL, true)).contains("was removed from this machine"));
    }
}
