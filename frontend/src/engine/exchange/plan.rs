//! What is going to be answered: a [`Plan`], filled by one exchange, judged as a whole, then written by `reply`.
//!
//! Owns the parts of an answer that exchanges decide on, and the rules that look at all IAs at once: when a message
//! gets no answer, and that T1 and T2 are equal in the whole message (SV-207). Knows nothing of bindings, links and
//! octets. Nothing is allocated for up to two IAs of two leases, which is what most clients have.

use crate::codec::wire::{msg, status};
use crate::codec::{Discard, Ia, IaKind, Timers};
use crate::engine::leases::NoLease;
use leasehold_proto::lifetimes::t1_t2;
use leasehold_proto::pool;
use leasehold_proto::time::Lifetime;
use leasehold_proto::words::Prefix;
use smallvec::SmallVec;

/// Upper limit of T1 for a client with an IA that got nothing yet but may soon. Why a minute: until then a site may
/// have no prefix. Even if a million such clients asked once a minute, their answers would be a small part of what a
/// frontend can give.
const SOON: Lifetime = Lifetime::from_wire(60);
/// Upper limit of T1 when a prefix replaces one of another length at the same address. Dhcpcd 9 confuses the two
/// prefixes, and has neither until it renews.
const AFTER_RESIZE: Lifetime = Lifetime::from_wire(5);

/// Upper limit of T1 for a client with an IA for which the pools have nothing left. Why half an hour: the operator may
/// make the pool larger, and a site without a prefix should not wait for half a day to hear of it.
const LATER: Lifetime = Lifetime::from_wire(1800);

/// A lease that runs out and has no successor stays with its client until it has less time left than this.
const NEARLY_OVER: Lifetime = Lifetime::from_wire(120);

/// A status code with its text for people.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Status {
    /// One of [`status`].
    pub(super) code: u16,
    /// Kept short, since every answer carries it.
    pub(super) text: &'static str,
}

impl Status {
    pub(super) const SUCCESS: Self = Self { code: status::SUCCESS, text: "" };
    pub(super) const NOT_ON_LINK: Self = Self { code: status::NOT_ON_LINK, text: "not on this link" };
    pub(super) const USE_MULTICAST: Self = Self { code: status::USE_MULTICAST, text: "use multicast" };
    pub(super) const NO_BINDING: Self = Self { code: status::NO_BINDING, text: "no binding" };

    /// The status of an IA for which there is no lease (SV-305, SV-312).
    pub(super) fn none_available(kind: IaKind) -> Self {
        match kind {
            IaKind::Na => Self { code: status::NO_ADDRS_AVAIL, text: "no addresses available" },
            IaKind::Pd => Self { code: status::NO_PREFIX_AVAIL, text: "no prefixes available" },
        }
    }
}

/// One lease as the answer lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AnswerLine {
    pub(super) prefix: Prefix,
    pub(super) preferred: Lifetime,
    pub(super) valid: Lifetime,
    /// The lease was given or extended now, so it counts for T1 and T2.
    pub(super) extended: bool,
    /// Its pool is not configured, so it is not extended (PD-14).
    pub(super) runs_out: bool,
    /// T1 and T2 as parts of the preferred lifetime.
    pub(super) timers: pool::Timers,
}

impl AnswerLine {
    /// A lease that its client is to stop using.
    pub(super) fn withdrawn(prefix: Prefix) -> Self {
        let timers = pool::Timers::default();
        Self {
            prefix,
            preferred: Lifetime::ZERO,
            valid: Lifetime::ZERO,
            extended: false,
            runs_out: false,
            timers,
        }
    }
}

/// What the answer says about one IA.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IaOutcome {
    /// The IA is listed, with its leases and its status.
    Listed,
    /// No lease can be given now, but the store has not said that the pools are used up.
    NotNow,
    /// This server must not speak about the IA. The reason is used if the whole message gets no answer.
    LeftAlone(Discard),
}

/// One IA of the answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct IaAnswer {
    pub(super) kind: IaKind,
    pub(super) iaid: u32,
    pub(super) lines: SmallVec<[AnswerLine; 2]>,
    pub(super) status: Option<Status>,
    pub(super) outcome: IaOutcome,
    /// Why no lease could be given, for traces.
    pub(super) refusal: Option<NoLease>,
}

impl IaAnswer {
    /// An answer without leases and without a status.
    pub(super) fn to(ia: &Ia<'_>) -> Self {
        Self {
            kind: ia.kind,
            iaid: ia.iaid,
            lines: SmallVec::new(),
            status: None,
            outcome: IaOutcome::Listed,
            refusal: None,
        }
    }

    fn resizes(&self) -> bool {
        let replaces = |new: &AnswerLine, old: &AnswerLine| {
            old.prefix.bits() == new.prefix.bits() && old.prefix != new.prefix && old.valid == Lifetime::ZERO
        };
        // Few lines are extended, however many a client names.
        let mut extended = self.lines.iter().filter(|line| line.extended);
        self.kind == IaKind::Pd && extended.any(|new| self.lines.iter().any(|old| replaces(new, old)))
    }

    /// An IA with a status and nothing else (SV-215).
    pub(super) fn with_status(ia: &Ia<'_>, status: Status) -> Self {
        Self { status: Some(status), ..Self::to(ia) }
    }

    /// Tells the client to stop using a lease (SV-332).
    pub(super) fn withdraw(&mut self, prefix: Prefix) {
        self.lines.push(AnswerLine::withdrawn(prefix));
    }

    /// Puts leases for use before leases to drop: dibbler-client stops reading at the first lease that it is to drop.
    /// An IA that lists a lease gets no status: dhclient, dhcpcd and odhcp6c read nothing else of an IA that has one,
    /// and would go on using a lease that they are to drop.
    ///
    /// If a lease was extended, others that cannot be extended now are left out. They end by the lifetimes that the
    /// client knows (SV-333).
    fn put_in_order(&mut self) {
        if self.has_extended() {
            self.lines.retain(|line| line.extended || line.runs_out || line.valid == Lifetime::ZERO);
        }
        self.lines.sort_by_key(|line| (line.valid == Lifetime::ZERO, !line.extended));
        self.status = self.status.filter(|_| self.lines.is_empty());
    }

    /// Whether a lease is listed that the client may go on using.
    pub(super) fn has_live(&self) -> bool {
        self.lines.iter().any(|line| line.valid > Lifetime::ZERO)
    }

    /// Whether a lease is listed as given or extended.
    pub(super) fn has_extended(&self) -> bool {
        self.lines.iter().any(|line| line.extended)
    }
}

/// What an answer holds besides identifiers and status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Body {
    /// IAs and options.
    Usual,
    /// The address that the client registered.
    Registration,
}

/// An answer in the making.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    /// Advertise, Reply or Addr-reg-reply.
    pub(super) message_type: u8,
    pub(super) body: Body,
    /// Whether it is a Reply to a Solicit (SV-302).
    pub(super) rapid_commit: bool,
    /// The status at the top level of the message.
    pub(super) status: Option<Status>,
    pub(super) ias: SmallVec<[IaAnswer; 2]>,
    /// An IA gets nothing now but may get a lease soon, so the client is to come back soon.
    pub(super) is_to_ask_soon: bool,
}

impl Plan {
    /// An empty Reply.
    pub(super) fn reply() -> Self {
        Self {
            message_type: msg::REPLY,
            body: Body::Usual,
            rapid_commit: false,
            status: None,
            ias: SmallVec::new(),
            is_to_ask_soon: false,
        }
    }

    /// An empty Advertise.
    pub(super) fn advertise() -> Self {
        Self { message_type: msg::ADVERTISE, ..Self::reply() }
    }

    /// Whether the client has asked for leases and would get none.
    pub(super) fn gives_nothing(&self) -> bool {
        !self.ias.is_empty() && !self.ias.iter().any(IaAnswer::has_live)
    }

    /// Errors: one IA has to wait for the store. Then the whole message waits, since the client would treat an IA that
    /// is missing from the answer as refused.
    pub(super) fn wait_for_store(&self) -> Result<(), Discard> {
        let waits = self.ias.iter().any(|ia| ia.outcome == IaOutcome::LeftAlone(Discard::AdoptionPending));
        if waits { Err(Discard::AdoptionPending) } else { Ok(()) }
    }

    /// Leaves out the last half of the leases that the client is to drop or that run out, and then IAs without content.
    /// Returns false if there were no such leases.
    pub(super) fn halve_withdrawn(&mut self) -> bool {
        let is_withdrawn = |line: &AnswerLine| line.runs_out || line.valid == Lifetime::ZERO;
        let withdrawn = self.ias.iter().flat_map(|ia| &ia.lines).filter(|line| is_withdrawn(line)).count();
        let mut kept = 0;
        for ia in &mut self.ias {
            ia.lines.retain(|line| {
                kept += usize::from(is_withdrawn(line));
                !is_withdrawn(line) || kept <= withdrawn / 2
            });
        }
        self.ias.retain(|ia| !ia.lines.is_empty() || ia.status.is_some());
        withdrawn > 0
    }

    /// Judges all IAs together:
    ///
    /// - If an IA cannot get a lease now and the client gets something else, the IA is refused.
    /// - If the client would get nothing else, the whole message gets no answer.
    /// - IAs about which this server must not speak are left out.
    ///
    /// Errors: the reason for the silence.
    pub(super) fn settle(&mut self) -> Result<(), Discard> {
        // Most answers have one lease for each IA.
        if self
            .ias
            .iter()
            .all(|ia| ia.outcome == IaOutcome::Listed && ia.lines.len() == 1 && ia.status.is_none())
        {
            return Ok(());
        }
        let said = |ia: &IaAnswer| {
            let withdraws = ia.lines.iter().any(|line| line.valid == Lifetime::ZERO);
            match ia.outcome {
                IaOutcome::Listed => !ia.lines.is_empty() || ia.status == Some(Status::NOT_ON_LINK),
                IaOutcome::NotNow => withdraws,
                IaOutcome::LeftAlone(_) => false,
            }
        };
        if self.ias.iter().any(|ia| ia.outcome == IaOutcome::NotNow) && !self.ias.iter().any(said) {
            return Err(Discard::RangesDry);
        }
        let mut reasons = self.ias.iter().filter_map(|ia| match ia.outcome {
            IaOutcome::LeftAlone(reason) => Some(reason),
            _ => None,
        });
        // If one lease is being adopted, the client is to wait for it, whatever the reasons of the other IAs.
        let pending = reasons.clone().find(|reason| *reason == Discard::AdoptionPending);
        let left_alone = pending.or_else(|| reasons.next());
        self.ias.retain(|ia| !matches!(ia.outcome, IaOutcome::LeftAlone(_)));
        if let (true, Some(reason)) = (self.ias.is_empty(), left_alone) {
            return Err(reason);
        }
        self.ias.iter_mut().for_each(IaAnswer::put_in_order);
        for ia in &mut self.ias {
            if ia.outcome == IaOutcome::NotNow {
                ia.outcome = IaOutcome::Listed;
                // The client has other leases from this answer. It asks for the rest in its Renew (RFC 9915
                // §18.2.10.1), which is to come soon. An IA that lists old leases running out needs no status: their
                // lifetimes say enough.
                ia.status = ia.lines.is_empty().then(|| Status::none_available(ia.kind));
                self.is_to_ask_soon |= !ia.has_extended();
            }
        }
        Ok(())
    }

    /// At a renewal, withdraws leases that run out and would end before the client has to renew its other leases
    /// (PD-14). Why: when one lease ends, systemd-networkd gives up all others too, and odhcp6c does so when one is
    /// past its T1.
    pub(super) fn withdraw_what_ends(&mut self) {
        if !self.ias.iter().flat_map(|ia| &ia.lines).any(|line| line.runs_out) {
            return;
        }
        let Some((_, t2)) = self.earliest_timers() else { return };
        // If a successor is expected, the client keeps its lease and asks again soon. If none is expected, the client
        // renews before the lease ends (`timers`), and there may be a successor by then.
        for ia in self.ias.iter_mut().filter(|ia| ia.outcome != IaOutcome::NotNow) {
            let has_successor = ia.has_extended();
            let until = if has_successor { t2 } else { NEARLY_OVER.min(t2) };
            for line in ia.lines.iter_mut().filter(|line| line.runs_out && line.valid <= until) {
                *line = AnswerLine::withdrawn(line.prefix);
                ia.refusal = ia.refusal.or((!has_successor).then_some(NoLease::Dry));
            }
        }
    }

    /// The earliest T1 and T2 of all leases that are extended.
    fn earliest_timers(&self) -> Option<(Lifetime, Lifetime)> {
        let lines = self.ias.iter().flat_map(|ia| &ia.lines).filter(|line| line.extended);
        let timers = lines.map(|line| t1_t2(line.preferred, line.timers));
        timers.reduce(|a, b| (a.0.min(b.0), a.1.min(b.1)))
    }

    /// T1 and T2 for every IA that lists a lease: the earliest of all leases extended in the message (SV-207, SV-208).
    /// If none was extended, both are the shortest remaining valid lifetime (SV-210).
    pub(super) fn timers(&self) -> Timers {
        let lines = || self.ias.iter().flat_map(|ia| &ia.lines);
        let (t1, t2) = match self.earliest_timers() {
            Some(earliest) => earliest,
            None => {
                let left = lines().map(|line| line.valid).filter(|valid| *valid > Lifetime::ZERO).min();
                let left = left.unwrap_or(Lifetime::ZERO);
                (left, left)
            }
        };
        // The client must come back before any listed lease ends. Dhcpcd and systemd-networkd ignore a T1 later than
        // that; systemd-networkd then uses a T1 of its own, which becomes shorter and shorter.
        let ends = lines().map(|line| line.valid).filter(|valid| *valid > Lifetime::ZERO).min();
        let (t1, t2) = match ends {
            // T1 at half of the time leaves the client time to ask again: systemd-networkd gives up all its leases when
            // one ends.
            Some(ends) if ends < t2 => (t1.min(Lifetime::from_wire(ends.to_wire().div_ceil(2))), ends),
            _ => (t1, t2),
        };
        let has_none = |ia: &IaAnswer| ia.refusal == Some(NoLease::Dry) && !ia.has_live();
        let t1 = if self.ias.iter().any(has_none) { t1.min(LATER) } else { t1 };
        let t1 = if self.is_to_ask_soon { t1.min(SOON) } else { t1 };
        let t1 = if self.ias.iter().any(IaAnswer::resizes) { t1.min(AFTER_RESIZE) } else { t1 };
        Timers { t1_secs: t1.to_wire(), t2_secs: t2.to_wire() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(preferred: u32, valid: u32, extended: bool) -> AnswerLine {
        AnswerLine {
            prefix: Prefix::address(1),
            preferred: Lifetime::from_wire(preferred),
            valid: Lifetime::from_wire(valid),
            extended,
            runs_out: false,
            timers: pool::Timers::default(),
        }
    }

    fn ia(kind: IaKind, lines: &[AnswerLine], outcome: IaOutcome) -> IaAnswer {
        IaAnswer {
            kind,
            iaid: 1,
            lines: lines.iter().copied().collect(),
            status: None,
            outcome,
            refusal: None,
        }
    }

    fn plan(ias: Vec<IaAnswer>) -> Plan {
        Plan { ias: ias.into(), ..Plan::reply() }
    }

    #[test]
    fn sv_207_sv_208_timers_follow_the_shortest_preferred_of_all_ias() {
        let p = plan(vec![
            ia(IaKind::Na, &[line(1000, 2000, true)], IaOutcome::Listed),
            ia(IaKind::Pd, &[line(400, 2000, true), line(0, 0, false)], IaOutcome::Listed),
        ]);
        assert_eq!(p.timers(), Timers { t1_secs: 200, t2_secs: 320 });
    }

    #[test]
    fn sv_207_sv_208_of_leases_with_other_parts_the_earliest_t1_and_t2_count() {
        let with = |preferred, t1_permille, t2_permille| AnswerLine {
            timers: pool::Timers { t1_permille, t2_permille },
            ..line(preferred, 2000, true)
        };
        // The lease with the shorter lifetime has the later T1.
        let p = plan(vec![
            ia(IaKind::Na, &[with(1000, 250, 900)], IaOutcome::Listed),
            ia(IaKind::Pd, &[with(800, 500, 600)], IaOutcome::Listed),
        ]);
        assert_eq!(p.timers(), Timers { t1_secs: 250, t2_secs: 480 });
    }

    #[test]
    fn sv_210_nothing_extended_then_timers_are_the_valid_lifetime_left() {
        let p = plan(vec![ia(IaKind::Na, &[line(0, 700, false), line(0, 0, false)], IaOutcome::Listed)]);
        assert_eq!(p.timers(), Timers { t1_secs: 700, t2_secs: 700 });
        assert_eq!(
            plan(vec![ia(IaKind::Na, &[line(0, 0, false)], IaOutcome::Listed)]).timers(),
            Timers::default()
        );
    }

    #[test]
    fn sv_209_no_client_is_to_come_after_one_of_its_leases_has_ended() {
        let p = plan(vec![
            ia(IaKind::Na, &[line(1000, 2000, true)], IaOutcome::Listed),
            ia(IaKind::Pd, &[line(0, 600, false), line(0, 0, false)], IaOutcome::Listed),
        ]);
        assert_eq!(p.timers(), Timers { t1_secs: 300, t2_secs: 600 });
    }

    #[test]
    fn silence_until_the_store_has_said_that_the_pool_is_dry() {
        assert_eq!(plan(vec![ia(IaKind::Na, &[], IaOutcome::NotNow)]).settle(), Err(Discard::RangesDry));
        let mut p = plan(vec![
            ia(IaKind::Na, &[line(1000, 2000, true)], IaOutcome::Listed),
            ia(IaKind::Pd, &[], IaOutcome::NotNow),
        ]);
        assert_eq!(p.settle(), Ok(()));
        assert_eq!(p.ias[1].status, Some(Status::none_available(IaKind::Pd)));
        assert_eq!(p.timers(), Timers { t1_secs: 60, t2_secs: 800 }, "the rest is asked for soon");
    }

    #[test]
    fn sv_333_what_an_ia_gets_stands_first_and_without_what_runs_out() {
        let all = [line(0, 0, false), line(0, 700, false), line(1000, 2000, true)];
        let mut p =
            plan(vec![ia(IaKind::Na, &all, IaOutcome::Listed), ia(IaKind::Na, &all[..2], IaOutcome::Listed)]);
        assert_eq!(p.settle(), Ok(()));
        let valid = |ia: &IaAnswer| ia.lines.iter().map(|line| line.valid.to_wire()).collect::<Vec<_>>();
        assert_eq!((valid(&p.ias[0]), valid(&p.ias[1])), (vec![2000, 0], vec![700, 0]));
    }

    #[test]
    fn pd_14_what_runs_out_is_listed_until_it_would_end_before_the_client_comes_back() {
        // Without a successor, and beside one.
        for (left, alone, told) in
            [(2000, 2000, 2000), (801, 801, 801), (800, 800, 0), (121, 121, 0), (120, 0, 0), (1, 0, 0)]
        {
            let old = AnswerLine { runs_out: true, ..line(0, left, false) };
            let extended = ia(IaKind::Pd, &[line(1000, 2000, true)], IaOutcome::Listed);
            let mut p = plan(vec![ia(IaKind::Na, &[old, line(0, 900, false)], IaOutcome::Listed), extended]);
            p.withdraw_what_ends();
            assert_eq!(p.settle(), Ok(()));
            let valid: Vec<u32> = p.ias[0].lines.iter().map(|line| line.valid.to_wire()).collect();
            assert!(valid.contains(&alone), "{left}: {valid:?}");
            let mut p = plan(vec![ia(IaKind::Na, &[old, line(1000, 2000, true)], IaOutcome::Listed)]);
            p.withdraw_what_ends();
            assert_eq!(p.settle(), Ok(()));
            let valid: Vec<u32> = p.ias[0].lines.iter().map(|line| line.valid.to_wire()).collect();
            assert_eq!(valid, [2000, told], "{left}");
            assert_eq!(p.timers(), Timers { t1_secs: 500, t2_secs: 800 });
        }
    }

    #[test]
    fn pd_14_while_the_successor_is_still_to_come_the_old_lease_stays_and_is_asked_for_soon() {
        let old = AnswerLine { runs_out: true, ..line(0, 700, false) };
        let extended = ia(IaKind::Pd, &[line(1000, 2000, true)], IaOutcome::Listed);
        let mut p = plan(vec![ia(IaKind::Na, &[old], IaOutcome::NotNow), extended]);
        p.withdraw_what_ends();
        assert_eq!(p.settle(), Ok(()));
        assert_eq!((p.ias[0].lines[0].valid.to_wire(), p.ias[0].status), (700, None));
        assert_eq!(p.timers(), Timers { t1_secs: 60, t2_secs: 700 });
    }

    #[test]
    fn an_ia_left_alone_is_not_mentioned() {
        let alone = || ia(IaKind::Na, &[], IaOutcome::LeftAlone(Discard::UnrecordedLease));
        assert_eq!(plan(vec![alone()]).settle(), Err(Discard::UnrecordedLease));
        let mut p = plan(vec![alone(), ia(IaKind::Pd, &[line(1, 2, true)], IaOutcome::Listed)]);
        assert_eq!(p.settle(), Ok(()));
        assert_eq!(p.ias.len(), 1);
    }
}
