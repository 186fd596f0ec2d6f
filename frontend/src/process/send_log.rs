//! Logs send failures with their count and a suggested fix, at most once per minute for each cause. Failed replies
//! are not resent, because clients retransmit.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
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

#[derive(Debug, Default)]
pub(super) struct SendLog {
    failed: BTreeMap<(i32, bool), Throttle>,
    blocked: Throttle,
}

impl SendLog {
    /// Logs new failures, subject to the rate limit.
    pub(super) fn log(&mut self, now: LocalTime, failures: &[SendFailures], counts: &PacketCounts) {
        for failure in failures {
            let throttle = self
                .failed
                .entry((failure.errno as i32, failure.explicit_source))
                .or_default();
            if let Some(lost) = throttle.poll(now, failure.count) {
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
        _ => "clients will retransmit".to_owned(),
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
