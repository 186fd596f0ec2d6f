//! The [`Plan`] of a response, which a message type's module fills and `reply` encodes.
//!
//! Also implements the rules that span all IAs: when to send no response, and using the same T1 and T2 throughout
//! (SV-207). A plan does not allocate for up to two IAs of two leases each, which covers most clients.

use super::outcome::{Outcome, Wait};
use crate::codec::wire::{msg, status};
use crate::codec::{Discard, Ia, IaKind, Timers};
use crate::engine::leases::NoLease;
use leasehold_proto::time::Lifetime;
use leasehold_proto::timers;
use leasehold_proto::types::Prefix;
use smallvec::SmallVec;

/// Maximum T1 if an IA got nothing but may soon, since a site may have no prefix until then. Even a million clients
/// retrying every minute would use only a small part of a frontend's capacity.
const RETRY_T1: Lifetime = Lifetime::from_wire(60);

/// Upper limit of T1 when a prefix replaces one of another length at the same address. Dhcpcd 9 confuses the two
/// prefixes, and has neither until it renews.
const RESIZE_T1: Lifetime = Lifetime::from_wire(5);

/// Maximum T1 if an IA's pools are exhausted. The operator may enlarge them, and a site without a prefix should not
/// have to wait half a day.
const EXHAUSTED_T1: Lifetime = Lifetime::from_wire(1800);

/// An orphaned lease without a replacement is withdrawn once it has no more than this left.
const WITHDRAW_THRESHOLD: Lifetime = Lifetime::from_wire(120);

/// A status code and its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Status {
    /// One of [`status`].
    pub(crate) code: u16,
    /// Kept short, since every answer carries it.
    pub(crate) text: &'static str,
}

impl Status {
    pub(crate) const SUCCESS: Self = Self {
        code: status::SUCCESS,
        text: "",
    };
    pub(super) const NOT_ON_LINK: Self = Self {
        code: status::NOT_ON_LINK,
        text: "not on this link",
    };
    pub(crate) const USE_MULTICAST: Self = Self {
        code: status::USE_MULTICAST,
        text: "use multicast",
    };
    pub(crate) const NO_BINDING: Self = Self {
        code: status::NO_BINDING,
        text: "no binding",
    };

    /// The status of an IA for which there is no lease (SV-305, SV-312).
    pub(crate) fn none_available(kind: IaKind) -> Self {
        match kind {
            IaKind::Na => Self {
                code: status::NO_ADDRS_AVAIL,
                text: "no addresses available",
            },
            IaKind::Pd => Self {
                code: status::NO_PREFIX_AVAIL,
                text: "no prefixes available",
            },
        }
    }
}

/// One lease in a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaseEntry {
    pub(crate) prefix: Prefix,
    pub(crate) preferred: Lifetime,
    pub(crate) valid: Lifetime,
    /// The lease was just assigned or extended, so it counts for T1 and T2.
    pub(crate) extended: bool,
    /// Its pool is not configured, so it is not extended (PD-14).
    pub(crate) orphaned: bool,
    pub(crate) timers: timers::Timers,
}

impl LeaseEntry {
    /// A lease that the client must stop using.
    pub(crate) fn withdrawn(prefix: Prefix) -> Self {
        let timers = timers::Timers::standard(Lifetime::ZERO);
        Self {
            prefix,
            preferred: Lifetime::ZERO,
            valid: Lifetime::ZERO,
            extended: false,
            orphaned: false,
            timers,
        }
    }
}

/// How the response treats an IA.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IaOutcome {
    /// The IA is listed, with its leases and its status.
    Listed,
    /// No lease is available now, but the pools are not known to be exhausted.
    Unavailable,
    /// A claim to one of its leases is pending (R7).
    AwaitingDecision,
    /// This server must not answer for the IA. The reason is used if the whole message is discarded.
    Omitted(Discard),
}

/// One IA of the answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IaAnswer {
    pub(crate) kind: IaKind,
    pub(crate) iaid: u32,
    pub(crate) entries: SmallVec<LeaseEntry, 2>,
    pub(crate) status: Option<Status>,
    pub(crate) outcome: IaOutcome,
    /// Why no lease could be assigned, for traces.
    pub(crate) refusal: Option<NoLease>,
}

impl IaAnswer {
    /// An answer without leases and without a status.
    pub(crate) fn new(ia: &Ia<'_>) -> Self {
        Self {
            kind: ia.kind,
            iaid: ia.iaid,
            entries: SmallVec::new(),
            status: None,
            outcome: IaOutcome::Listed,
            refusal: None,
        }
    }

    /// Whether a new prefix replaces a withdrawn one of another length at the same address.
    fn resizes(&self) -> bool {
        let replaces = |new: &LeaseEntry, old: &LeaseEntry| {
            old.prefix.bits() == new.prefix.bits()
                && old.prefix != new.prefix
                && old.valid == Lifetime::ZERO
        };

        // Few entries are extended, however many the client lists.
        let mut extended = self.entries.iter().filter(|entry| entry.extended);
        self.kind == IaKind::Pd
            && extended.any(|new| self.entries.iter().any(|old| replaces(new, old)))
    }

    /// An IA with a status and nothing else (SV-215).
    pub(super) fn with_status(ia: &Ia<'_>, status: Status) -> Self {
        Self {
            status: Some(status),
            ..Self::new(ia)
        }
    }

    /// Tells the client to stop using a lease (SV-332).
    pub(super) fn withdraw(&mut self, prefix: Prefix) {
        self.entries.push(LeaseEntry::withdrawn(prefix));
    }

    /// Puts usable leases first, because dibbler-client stops reading at the first withdrawn one. Removes the status
    /// from an IA with leases, because dhclient, dhcpcd and odhcp6c would read nothing else and keep using a
    /// withdrawn lease.
    ///
    /// If any lease was extended, omits those that cannot be extended now. They expire by the lifetimes that the
    /// client already has (SV-333).
    fn normalise(&mut self) {
        if self.has_extended() {
            self.entries
                .retain(|entry| entry.extended || entry.orphaned || entry.valid == Lifetime::ZERO);
        }

        self.entries
            .sort_by_key(|entry| (entry.valid == Lifetime::ZERO, !entry.extended));

        if !self.entries.is_empty() {
            self.status = None;
        }
    }

    /// Whether the IA gives the client a lease or withdraws one, or reports NotOnLink.
    fn has_content(&self) -> bool {
        match self.outcome {
            IaOutcome::Listed => {
                !self.entries.is_empty() || self.status == Some(Status::NOT_ON_LINK)
            }
            IaOutcome::Unavailable => self
                .entries
                .iter()
                .any(|entry| entry.valid == Lifetime::ZERO),
            IaOutcome::AwaitingDecision | IaOutcome::Omitted(_) => false,
        }
    }

    /// Whether any listed lease is still valid.
    pub(crate) fn has_live(&self) -> bool {
        self.entries
            .iter()
            .any(|entry| entry.valid > Lifetime::ZERO)
    }

    /// Whether any listed lease was assigned or extended.
    pub(super) fn has_extended(&self) -> bool {
        self.entries.iter().any(|entry| entry.extended)
    }
}

/// What an answer holds besides identifiers and status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Body {
    /// IAs and options.
    Standard,
    /// The address that the client registered.
    Registration,
}

/// A response under construction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Advertise, Reply or Addr-reg-reply.
    pub(crate) message_type: u8,
    pub(crate) body: Body,
    /// Whether it is a Reply to a Solicit (SV-302).
    pub(crate) rapid_commit: bool,
    /// The status at the top level of the message.
    pub(crate) status: Option<Status>,
    pub(crate) ias: SmallVec<IaAnswer, 2>,
    /// An IA gets nothing now but may soon, so the client should renew early.
    pub(crate) retry_soon: bool,
    /// The client's next renewal may free a reservation, or give it one.
    pub(crate) renew_soon: bool,
}

impl Plan {
    /// An empty Reply.
    pub(crate) fn reply() -> Self {
        Self {
            message_type: msg::REPLY,
            body: Body::Standard,
            rapid_commit: false,
            status: None,
            ias: SmallVec::new(),
            retry_soon: false,
            renew_soon: false,
        }
    }

    /// An empty Advertise.
    pub(super) fn advertise() -> Self {
        Self {
            message_type: msg::ADVERTISE,
            ..Self::reply()
        }
    }

    /// Whether the client has asked for leases and would get none.
    pub(crate) fn assigns_nothing(&self) -> bool {
        !self.ias.is_empty() && !self.ias.iter().any(IaAnswer::has_live)
    }

    /// Whether a claim is pending for any IA. The whole message must then wait, because the client would treat a
    /// missing IA as refused.
    pub(super) fn awaits_decision(&self) -> bool {
        self.ias
            .iter()
            .any(|ia| ia.outcome == IaOutcome::AwaitingDecision)
    }

    /// Settles the plan, unless it must wait for a decision.
    pub(super) fn into_outcome(mut self) -> Outcome<Self> {
        if self.awaits_decision() {
            return Outcome::Wait(Wait::Decision);
        }

        match self.settle() {
            Ok(()) => Outcome::Reply(self),
            Err(reason) => Outcome::Discard(reason),
        }
    }

    /// Omits the second half of the withdrawn and orphaned leases, and any IA that is then empty. Returns false if
    /// there were no such leases.
    pub(crate) fn halve_withdrawn(&mut self) -> bool {
        let is_withdrawn = |entry: &LeaseEntry| entry.orphaned || entry.valid == Lifetime::ZERO;
        let withdrawn = self
            .ias
            .iter()
            .flat_map(|ia| &ia.entries)
            .filter(|entry| is_withdrawn(entry))
            .count();

        let mut kept = 0;
        for ia in &mut self.ias {
            ia.entries.retain(|entry| {
                kept += usize::from(is_withdrawn(entry));
                !is_withdrawn(entry) || kept <= withdrawn / 2
            });
        }

        self.ias
            .retain(|ia| !ia.entries.is_empty() || ia.status.is_some());
        withdrawn > 0
    }

    /// Resolves all IAs together, or returns the reason to discard the message:
    ///
    /// - An IA that cannot get a lease now is refused if the client gets something else.
    /// - If the client would get nothing else, the message is discarded.
    /// - IAs for which this server must not answer are removed.
    fn settle(&mut self) -> Result<(), Discard> {
        // Most answers have one lease for each IA.
        if self.ias.iter().all(|ia| {
            ia.outcome == IaOutcome::Listed && ia.entries.len() == 1 && ia.status.is_none()
        }) {
            return Ok(());
        }

        // The partner may have free addresses, so stay silent instead of refusing the client.
        if self
            .ias
            .iter()
            .any(|ia| ia.outcome == IaOutcome::Unavailable)
            && !self.ias.iter().any(IaAnswer::has_content)
        {
            return Err(Discard::RangesDry);
        }

        let omitted = self.ias.iter().find_map(|ia| match ia.outcome {
            IaOutcome::Omitted(reason) => Some(reason),
            _ => None,
        });
        self.ias
            .retain(|ia| !matches!(ia.outcome, IaOutcome::Omitted(_)));
        if self.ias.is_empty()
            && let Some(reason) = omitted
        {
            return Err(reason);
        }

        for ia in &mut self.ias {
            ia.normalise();
            if ia.outcome == IaOutcome::Unavailable {
                ia.outcome = IaOutcome::Listed;
                // The client gets other leases now, and asks for the rest in an early Renew (RFC 9915 §18.2.10.1). An
                // IA that lists expiring leases needs no status.
                ia.status = ia
                    .entries
                    .is_empty()
                    .then(|| Status::none_available(ia.kind));
                self.retry_soon |= !ia.has_extended();
            }
        }

        Ok(())
    }

    /// On renewal, withdraws orphaned leases that would expire before the client must renew the others (PD-14).
    /// systemd-networkd drops all its leases when one expires, and odhcp6c when one passes its T1.
    pub(super) fn withdraw_expiring(&mut self) {
        if !self
            .ias
            .iter()
            .flat_map(|ia| &ia.entries)
            .any(|entry| entry.orphaned)
        {
            return;
        }

        let Some((_, t2)) = self.earliest_timers() else {
            return;
        };

        // If a replacement is expected soon, the client keeps its lease and retries. Otherwise
        // `timers` makes it renew before the lease ends, when a replacement may be available.
        for ia in self
            .ias
            .iter_mut()
            .filter(|ia| ia.outcome != IaOutcome::Unavailable)
        {
            let has_successor = ia.has_extended();
            let until = if has_successor {
                t2
            } else {
                WITHDRAW_THRESHOLD.min(t2)
            };

            for entry in ia
                .entries
                .iter_mut()
                .filter(|entry| entry.orphaned && entry.valid <= until)
            {
                *entry = LeaseEntry::withdrawn(entry.prefix);
                if !has_successor && ia.refusal.is_none() {
                    ia.refusal = Some(NoLease::Exhausted);
                }
            }
        }
    }

    /// The earliest T1 and T2 of all leases that are extended.
    fn earliest_timers(&self) -> Option<(Lifetime, Lifetime)> {
        let entries = self
            .ias
            .iter()
            .flat_map(|ia| &ia.entries)
            .filter(|entry| entry.extended);
        let earliest = entries
            .map(|entry| entry.timers)
            .reduce(timers::Timers::earliest)?;
        Some((earliest.t1, earliest.t2))
    }

    /// T1 and T2 for every IA that lists a lease: the earliest of all leases extended in the message (SV-207, SV-208).
    /// If none was extended, both are the shortest remaining valid lifetime (SV-210).
    pub(crate) fn timers(&self) -> Timers {
        let shortest_valid = self
            .ias
            .iter()
            .flat_map(|ia| &ia.entries)
            .map(|entry| entry.valid)
            .filter(|valid| *valid > Lifetime::ZERO)
            .min();
        let left = shortest_valid.unwrap_or(Lifetime::ZERO);
        let (mut t1, mut t2) = self.earliest_timers().unwrap_or((left, left));

        // The client must renew before any listed lease ends. dhcpcd and systemd-networkd ignore a later T1, and
        // systemd-networkd then substitutes an ever shorter one.
        if let Some(ends) = shortest_valid
            && ends < t2
        {
            // T1 at the halfway point leaves time to retry: systemd-networkd drops all its leases when one ends.
            t1 = t1.min(Lifetime::from_wire(ends.to_wire().div_ceil(2)));
            t2 = ends;
        }

        let has_none = |ia: &IaAnswer| ia.refusal == Some(NoLease::Exhausted) && !ia.has_live();
        if self.ias.iter().any(has_none) {
            t1 = t1.min(EXHAUSTED_T1);
        }
        if self.retry_soon || self.renew_soon {
            t1 = t1.min(RETRY_T1);
        }
        if self.ias.iter().any(IaAnswer::resizes) {
            t1 = t1.min(RESIZE_T1);
        }

        Timers {
            t1_secs: t1.to_wire(),
            t2_secs: t2.to_wire(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(preferred: u32, valid: u32, extended: bool) -> LeaseEntry {
        LeaseEntry {
            prefix: Prefix::address(1),
            preferred: Lifetime::from_wire(preferred),
            valid: Lifetime::from_wire(valid),
            extended,
            orphaned: false,
            timers: timers::Timers::standard(Lifetime::from_wire(preferred)),
        }
    }

    fn ia(kind: IaKind, entries: &[LeaseEntry], outcome: IaOutcome) -> IaAnswer {
        IaAnswer {
            kind,
            iaid: 1,
            entries: entries.iter().copied().collect(),
            status: None,
            outcome,
            refusal: None,
        }
    }

    fn plan(ias: Vec<IaAnswer>) -> Plan {
        Plan {
            ias: ias.into(),
            ..Plan::reply()
        }
    }

    // Covers SV-207, SV-208.
    #[test]
    fn timers_follow_the_shortest_preferred_of_all_ias() {
        let p = plan(vec![
            ia(IaKind::Na, &[entry(1000, 2000, true)], IaOutcome::Listed),
            ia(
                IaKind::Pd,
                &[entry(400, 2000, true), entry(0, 0, false)],
                IaOutcome::Listed,
            ),
        ]);
        assert_eq!(
            p.timers(),
            Timers {
                t1_secs: 200,
                t2_secs: 320
            }
        );
    }

    // Covers SV-207, SV-208.
    #[test]
    fn earliest_timers_win_across_different_fractions() {
        let with = |preferred, t1, t2| LeaseEntry {
            timers: timers::Timers {
                t1: Lifetime::from_wire(t1),
                t2: Lifetime::from_wire(t2),
            },
            ..entry(preferred, 2000, true)
        };
        // The lease with the shorter lifetime has the later T1.
        let p = plan(vec![
            ia(IaKind::Na, &[with(1000, 250, 900)], IaOutcome::Listed),
            ia(IaKind::Pd, &[with(800, 400, 480)], IaOutcome::Listed),
        ]);
        assert_eq!(
            p.timers(),
            Timers {
                t1_secs: 250,
                t2_secs: 480
            }
        );
    }

    // Covers SV-210.
    #[test]
    fn timers_equal_remaining_lifetime_if_nothing_is_extended() {
        let p = plan(vec![ia(
            IaKind::Na,
            &[entry(0, 700, false), entry(0, 0, false)],
            IaOutcome::Listed,
        )]);
        assert_eq!(
            p.timers(),
            Timers {
                t1_secs: 700,
                t2_secs: 700
            }
        );
        assert_eq!(
            plan(vec![ia(
                IaKind::Na,
                &[entry(0, 0, false)],
                IaOutcome::Listed
            )])
            .timers(),
            Timers::default()
        );
    }

    // Covers SV-209.
    #[test]
    fn timers_never_exceed_shortest_valid_lifetime() {
        let p = plan(vec![
            ia(IaKind::Na, &[entry(1000, 2000, true)], IaOutcome::Listed),
            ia(
                IaKind::Pd,
                &[entry(0, 600, false), entry(0, 0, false)],
                IaOutcome::Listed,
            ),
        ]);
        assert_eq!(
            p.timers(),
            Timers {
                t1_secs: 300,
                t2_secs: 600
            }
        );
    }

    #[test]
    fn no_response_until_store_reports_exhaustion() {
        assert_eq!(
            plan(vec![ia(IaKind::Na, &[], IaOutcome::Unavailable)]).settle(),
            Err(Discard::RangesDry)
        );
        let mut p = plan(vec![
            ia(IaKind::Na, &[entry(1000, 2000, true)], IaOutcome::Listed),
            ia(IaKind::Pd, &[], IaOutcome::Unavailable),
        ]);
        assert_eq!(p.settle(), Ok(()));
        assert_eq!(p.ias[1].status, Some(Status::none_available(IaKind::Pd)));
        assert_eq!(
            p.timers(),
            Timers {
                t1_secs: 60,
                t2_secs: 800
            },
            "the client retries soon"
        );
    }

    // Covers SV-333.
    #[test]
    fn extended_leases_come_first_and_hide_unextended_ones() {
        let all = [
            entry(0, 0, false),
            entry(0, 700, false),
            entry(1000, 2000, true),
        ];
        let mut p = plan(vec![
            ia(IaKind::Na, &all, IaOutcome::Listed),
            ia(IaKind::Na, &all[..2], IaOutcome::Listed),
        ]);
        assert_eq!(p.settle(), Ok(()));
        let valid = |ia: &IaAnswer| {
            ia.entries
                .iter()
                .map(|entry| entry.valid.to_wire())
                .collect::<Vec<_>>()
        };
        assert_eq!(
            (valid(&p.ias[0]), valid(&p.ias[1])),
            (vec![2000, 0], vec![700, 0])
        );
    }

    // Covers PD-14.
    #[test]
    fn orphaned_lease_is_withdrawn_if_it_expires_before_next_renewal() {
        // Expected lifetimes without and with a replacement.
        for (left, alone, with_replacement) in [
            (2000, 2000, 2000),
            (801, 801, 801),
            (800, 800, 0),
            (121, 121, 0),
            (120, 0, 0),
            (1, 0, 0),
        ] {
            let old = LeaseEntry {
                orphaned: true,
                ..entry(0, left, false)
            };
            let extended = ia(IaKind::Pd, &[entry(1000, 2000, true)], IaOutcome::Listed);
            let mut p = plan(vec![
                ia(IaKind::Na, &[old, entry(0, 900, false)], IaOutcome::Listed),
                extended,
            ]);
            p.withdraw_expiring();
            assert_eq!(p.settle(), Ok(()));
            let valid: Vec<u32> = p.ias[0]
                .entries
                .iter()
                .map(|line| line.valid.to_wire())
                .collect();
            assert!(valid.contains(&alone), "{left}: {valid:?}");
            let mut p = plan(vec![ia(
                IaKind::Na,
                &[old, entry(1000, 2000, true)],
                IaOutcome::Listed,
            )]);
            p.withdraw_expiring();
            assert_eq!(p.settle(), Ok(()));
            let valid: Vec<u32> = p.ias[0]
                .entries
                .iter()
                .map(|line| line.valid.to_wire())
                .collect();
            assert_eq!(valid, [2000, with_replacement], "{left}");
            assert_eq!(
                p.timers(),
                Timers {
                    t1_secs: 500,
                    t2_secs: 800
                }
            );
        }
    }

    // Covers PD-14.
    #[test]
    fn orphaned_lease_stays_with_short_t1_while_replacement_is_pending() {
        let old = LeaseEntry {
            orphaned: true,
            ..entry(0, 700, false)
        };
        let extended = ia(IaKind::Pd, &[entry(1000, 2000, true)], IaOutcome::Listed);
        let mut p = plan(vec![
            ia(IaKind::Na, &[old], IaOutcome::Unavailable),
            extended,
        ]);
        p.withdraw_expiring();
        assert_eq!(p.settle(), Ok(()));
        assert_eq!(
            (p.ias[0].entries[0].valid.to_wire(), p.ias[0].status),
            (700, None)
        );
        assert_eq!(
            p.timers(),
            Timers {
                t1_secs: 60,
                t2_secs: 700
            }
        );
    }

    #[test]
    fn omitted_ia_is_removed_from_plan() {
        let alone = || {
            ia(
                IaKind::Na,
                &[],
                IaOutcome::Omitted(Discard::UnrecordedLease),
            )
        };
        assert_eq!(plan(vec![alone()]).settle(), Err(Discard::UnrecordedLease));
        let mut p = plan(vec![
            alone(),
            ia(IaKind::Pd, &[entry(1, 2, true)], IaOutcome::Listed),
        ]);
        assert_eq!(p.settle(), Ok(()));
        assert_eq!(p.ias.len(), 1);
    }
}
