//! Log lines about replies that were not sent: why, how many, and what to do.
//!
//! Owns what was logged last. Sends nothing again: clients do. In: the packet thread's counters, once a second. Out:
//! one line for each reason, at most once a minute while it lasts.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use nix::errno::Errno;

use crate::io::{PacketCounts, SendFailures, neighbours};

/// Time between two lines about one reason.
const TELL_EVERY: Duration = Duration::from_secs(60);

/// What was logged for one reason.
#[derive(Debug, Default, Clone, Copy)]
struct Told {
    count: u64,
    at: Option<LocalTime>,
}

impl Told {
    /// How many there were since the last line; `None` if no new line is due.
    fn news(&mut self, now: LocalTime, count: u64) -> Option<u64> {
        let since = count.saturating_sub(self.count);
        let is_due = self.at.is_none_or(|at| now.saturating_since(at) >= TELL_EVERY);
        if since == 0 || !is_due {
            return None;
        }
        *self = Self { count, at: Some(now) };
        Some(since)
    }
}

/// What was logged last.
#[derive(Debug, Default)]
pub(super) struct SendLog {
    failed: BTreeMap<(i32, bool), Told>,
    blocked: Told,
}

impl SendLog {
    /// Logs what is new since the last call, or since the last line about the same reason.
    pub(super) fn tell(&mut self, now: LocalTime, failures: &[SendFailures], counts: &PacketCounts) {
        for failure in failures {
            let told = self.failed.entry((failure.errno as i32, failure.from_chosen_address)).or_default();
            if let Some(lost) = told.news(now, failure.count) {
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
        if let Some(lost) = self.blocked.news(now, counts.replies_blocked) {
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
        Errno::EINVAL | Errno::ENOBUFS if !failure.from_chosen_address => {
            format!("the kernel's neighbour table is full. {}", sentence(neighbours::REMEDY))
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

fn sentence(words: &str) -> String {
    let mut letters = words.chars();
    letters.next().map(|first| first.to_uppercase().chain(letters).collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_told_once_a_minute_with_how_many_were_lost_meanwhile() {
        let mut told = Told::default();
        let at = |secs: u64| LocalTime::from_millis(secs * 1000);
        assert_eq!(told.news(at(1), 0), None);
        assert_eq!(told.news(at(2), 5), Some(5));
        assert_eq!(told.news(at(3), 9), None);
        assert_eq!(told.news(at(62), 12), Some(7));
        assert_eq!(told.news(at(200), 12), None);
    }

    #[test]
    fn a_full_table_of_neighbours_is_told_from_a_source_address_that_is_gone() {
        let failure = |errno, from_chosen_address| SendFailures { errno, from_chosen_address, count: 1 };
        for errno in [Errno::EINVAL, Errno::ENOBUFS] {
            let words = remedy(&failure(errno, false));
            assert!(words.contains("gc_thresh3") && words.contains(". Raise"), "{words}");
        }
        assert!(remedy(&failure(Errno::EINVAL, true)).contains("was removed from this machine"));
    }
}
