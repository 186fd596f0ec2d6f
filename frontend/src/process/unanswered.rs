//! Tells `leasehold status` why many clients get no response. The texts have no counts, because the store records an
//! event whenever one changes.

use std::time::Duration;

use leasehold_frontend_core::codec::Discard;
use leasehold_frontend_core::engine::{Counters, IgnoredRelay};
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{Warning, WarningCode};

use super::relay_log;

const RELAYS_SHOWN: usize = 5;
/// A client that gets no response sends this many messages within seconds. Fewer may be a probe and its duplicate.
const RELAY_MESSAGES_MIN: u32 = 3;
/// Messages are counted over this period or, to avoid a gap after each, up to twice as long.
const PERIOD: Duration = Duration::from_secs(60);
/// A reason is reported if it accounts for this many messages, and for a tenth of all.
const DISCARDS_MIN: u64 = 20;

/// The other reasons are normal, have their own findings, or arise only while the store is unreachable.
const REASONS: [(&[Discard], WarningCode, &str); 7] = [
    (
        &[Discard::RateLimited],
        WarningCode::ClientsUnanswered,
        "many messages exceed a rate limit. If their senders are legitimate, raise the rates under [limits] in the \
         network file",
    ),
    (
        &[Discard::Overload, Discard::WaitedTooLong],
        WarningCode::ClientsUnanswered,
        "many messages are dropped because the frontend is overloaded. Clients will retransmit; if this lasts, add \
         frontends",
    ),
    (
        &[Discard::RangesDry],
        WarningCode::ClientsUnanswered,
        "many new clients get no response because the frontend has no free addresses for them. See `leasehold \
         pools`",
    ),
    (
        &[Discard::ReplyTooLong],
        WarningCode::ClientsUnanswered,
        "many responses are too large to send. Remove or shorten some options in the network file",
    ),
    (
        &[Discard::TestsTooCostly],
        WarningCode::ClientsUnanswered,
        "many messages exceed the limit for evaluating classes. Simplify the classes' `test` expressions",
    ),
    (
        &[Discard::ClientNotAllowed],
        WarningCode::ClientsRefused,
        "many clients are refused by the network file, for their classes, their DUIDs or a missing Reconfigure Accept",
    ),
    (
        &[Discard::LookupRefused],
        WarningCode::ClientsRefused,
        "many clients are refused by a lookup",
    ),
];

#[derive(Default)]
pub(super) struct Unanswered {
    /// The counters at the start of the previous period and of this one.
    starts: [Counters; 2],
    period_ends: LocalTime,
}

impl Unanswered {
    pub(super) fn problems(
        &mut self,
        now: LocalTime,
        counters: &Counters,
        relays: &[IgnoredRelay],
    ) -> Vec<Warning> {
        if now >= self.period_ends {
            self.starts.swap(0, 1);
            self.starts[1].clone_from(counters);
            self.period_ends = now + PERIOD;
        }

        let mut problems = relay_problems(relays);
        let start = &self.starts[0];
        let all = counters.packets - start.packets;
        for (reasons, code, text) in REASONS {
            let count: u64 = reasons
                .iter()
                .map(|reason| counters.discarded(*reason) - start.discarded(*reason))
                .sum();
            if count >= DISCARDS_MIN.max(all / 10) {
                problems.push(Warning::new(code, text.to_owned()));
            }
        }
        problems
    }
}

fn relay_problems(relays: &[IgnoredRelay]) -> Vec<Warning> {
    let is_stray = |relay: &IgnoredRelay| relay.messages < RELAY_MESSAGES_MIN;
    let mut relays = relays.to_vec();
    relays.sort_by_key(is_stray);

    let mut problems = Vec::new();
    for relay in relays.iter().take(RELAYS_SHOWN) {
        let code = if is_stray(relay) {
            WarningCode::RelayStray
        } else {
            WarningCode::RelayIgnored
        };
        problems.push(Warning::new(code, relay_log::describe(relay)));
    }

    // Many strays need action too, because they can crowd a real relay out of the engine's list.
    if relays.len() > RELAYS_SHOWN {
        let text = "more relays are ignored; look for `relay_unanswered` in the frontend's log";
        problems.push(Warning::new(WarningCode::RelayIgnored, text.to_owned()));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_reported_while_it_affects_many_messages() {
        let mut unanswered = Unanswered::default();
        let mut counters = Counters::default();

        let reported = [
            (0, 0, 0),
            (1, 19, 19),
            (2, 1, 1),
            (61, 0, 0),
            (122, 0, 0),
            (123, 1000, 99),
            (124, 20, 20),
        ]
        .map(|(secs, packets, limited)| {
            counters.packets += packets;
            counters.discards[Discard::RateLimited.index()] += limited;
            unanswered
                .problems(LocalTime::from_millis(secs * 1000), &counters, &[])
                .len()
        });
        assert_eq!(reported, [0, 0, 1, 1, 0, 0, 1]);
    }
}
