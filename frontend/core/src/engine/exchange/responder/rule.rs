//! The responder rule (docs/design/failover.md#which-partner-answers, FO-910):
//!
//! **The preferred responder answers immediately. Any other frontend holds the message, and answers only if the
//! binding is unchanged when the hold ends.**
//!
//! Whichever frontend answers, only one of them chooses the client's new leases: see [`partner_assigns`].
//!
//! A held message is evaluated again whenever a partner's status changes. A wrong decision can delay a client or give
//! it a second lease (R9), but cannot assign an address twice.

use super::attempt::drops_obsolete_releases;
use super::offers::DEFER_DURATION;
use super::selection::{Decision, OfferedBy, Selection, decide};
use crate::codec::{ClientMessage, MessageKind};
use crate::engine::counters::Cause;
use crate::engine::exchange::config::topology::LinkAndServer;
use crate::engine::exchange::message::{ias_of, listed_by_ia, listed_prefixes};
use crate::engine::leases::{CATCH_UP_TIMEOUT, Leases, ServiceStatus};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, LinkId, LogIndex};
use std::time::Duration;

/// Elapsed Time saturates at this value.
const ELAPSED_MS_MAX: u32 = 655_350;

/// Why the rule holds a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HoldReason {
    /// The partner is preferred.
    Standby,
    /// This frontend should answer, but the partner may be answering too, or another relay may bring a better copy.
    Contested,
    /// This frontend is taking over a client that needs a new lease. The partner's binding update would save a referral.
    Takeover,
    /// This frontend has been away and has not read the latest binding updates. Ends early once it has.
    CatchUp,
}

impl HoldReason {
    pub(super) const fn duration(self) -> Duration {
        match self {
            // Long enough to notice that the partner (1 s) or the store (1.5 s) has gone silent.
            Self::Standby => Duration::from_secs(2),
            // The store forwards an update within tens of milliseconds, even on slow disks.
            Self::Contested => Duration::from_millis(200),
            // Shorter, to leave time for the referral's commit.
            Self::Takeover => Duration::from_millis(100),
            Self::CatchUp => CATCH_UP_TIMEOUT,
        }
    }
}

/// The circumstances in which a hold started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Deferral {
    pub(crate) hold: HoldReason,
    pub(crate) partner: Option<FrontendId>,
    pub(crate) link: LinkId,
    /// How far the store's events had been read.
    pub(crate) read: LogIndex,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Verdict {
    Answer(Cause),
    /// Leave the message to the partner, under [`HoldReason::Standby`].
    Defer,
    /// Hold the message. If there is no room, answer it for this cause.
    Delay(HoldReason, Cause),
    Drop,
}

/// The rule's inputs for one message.
pub(crate) struct Rule<'a, 'm> {
    pub(crate) now: LocalTime,
    pub(crate) leases: &'a Leases,
    pub(crate) at: LinkAndServer<'a>,
    pub(crate) message: &'a ClientMessage<'m>,
    pub(crate) selection: &'a Selection<'a>,
}

impl Rule<'_, '_> {
    /// Evaluates a message that has just arrived, or one that is `held`. `expired` is set if that hold has ended.
    pub(crate) fn evaluate(&self, held: Option<&Deferral>, expired: bool) -> Verdict {
        let hold = held.map(|held| held.hold);
        let expired_deferral = if expired { held } else { None };
        let ended = expired_deferral.map(|held| held.hold);

        if held.is_some_and(|held| self.is_obsolete_release(held)) {
            return Verdict::Drop;
        }

        match expired_deferral {
            // A client that needs a new lease would have retransmitted by now.
            Some(held) if held.hold == HoldReason::Standby => {
                let answers = !self.may_get_two_leases()
                    && self.receives_updates()
                    && self.is_unchanged(Some(held));
                return if answers {
                    Verdict::Answer(Cause::Unhandled)
                } else {
                    Verdict::Drop
                };
            }

            // The hold may have been for a copy from another relay, so the binding is not checked.
            Some(_) if self.selection.is_line_ambiguous => {}
            Some(held)
                if matches!(held.hold, HoldReason::Contested | HoldReason::Takeover)
                    && !self.is_unchanged(Some(held)) =>
            {
                return Verdict::Drop;
            }
            _ => {}
        }

        let cause = match decide(self.selection) {
            Decision::Answer(cause) => cause,
            // The previous partner may have dropped the message, and its replacement was not yet a partner.
            _ if held.is_some_and(|held| held.partner.as_ref() != self.selection.partner) => {
                Cause::NewPartner
            }
            Decision::Defer if self.is_renewal_for_joining_partner() => Cause::NewPartner,
            Decision::Defer => return Verdict::Defer,
        };

        // If the binding has changed already, the partner's answer was lost, and a second one is harmless.
        let is_contested = match hold {
            Some(HoldReason::Contested | HoldReason::Takeover) => !expired,
            // A held Release does not end fixed leases.
            _ if self.message.kind == MessageKind::Release => false,
            _ if matches!(cause, Cause::Elapsed | Cause::Retransmitted) => self.is_unchanged(held),
            _ => self.partner_may_answer(cause) && self.may_get_two_leases(),
        };

        // A copy that can be answered replaces the held one.
        let awaits_other_relay = self.selection.is_line_ambiguous
            && self.assigns()
            && ended != Some(HoldReason::Contested);
        if awaits_other_relay && ended != Some(HoldReason::CatchUp) {
            Verdict::Delay(HoldReason::Contested, cause)
        } else if is_contested && self.receives_updates() {
            let hold = self.contested_hold(hold);
            Verdict::Delay(hold, cause)
        } else if self.leases.session().is_catching_up(self.now)
            && ended != Some(HoldReason::CatchUp)
            && self.must_catch_up(cause)
        {
            Verdict::Delay(HoldReason::CatchUp, cause)
        } else {
            Verdict::Answer(cause)
        }
    }

    /// Whether the partner has handled this held Release. The client may have requested the lease again since.
    fn is_obsolete_release(&self, held: &Deferral) -> bool {
        self.message.kind == MessageKind::Release
            && drops_obsolete_releases()
            && self
                .leases
                .records()
                .has_changed_since(ias_of(self.at.link_id(), self.message), held.read)
    }

    /// The hold for a message that the partner may be answering too. `current` is its hold so far.
    fn contested_hold(&self, current: Option<HoldReason>) -> HoldReason {
        if let Some(running @ (HoldReason::Contested | HoldReason::Takeover)) = current {
            return running;
        }

        if self.may_get_two_leases()
            && partner_assigns(self.leases, self.selection, self.message.kind)
        {
            HoldReason::Takeover
        } else {
            HoldReason::Contested
        }
    }

    /// Whether answering for `cause` suggests that the partner is not serving the link (RFC 7031 §4.7).
    pub(crate) fn partner_missed(&self, cause: Cause) -> bool {
        let attempt = self.selection.attempt;
        match cause {
            // Elapsed Time is weak evidence: some clients always send the maximum, and a client that addresses no
            // server may have started before it was on this link.
            Cause::Elapsed | Cause::Retransmitted => {
                let trusts_elapsed =
                    self.message.server_id.is_some() && attempt.elapsed_ms < ELAPSED_MS_MAX;
                (attempt.was_seen_before() || trusts_elapsed)
                    && self.selection.partner_status.sees_relay
            }
            // A slow store makes every renewal look unhandled.
            Cause::Unhandled => matches!(
                self.message.kind,
                MessageKind::Release | MessageKind::Decline
            ),
            _ => false,
        }
    }

    /// Whether the partner may drop this renewal because it does not yet know of its role. Holding the renewal would
    /// not help, since the next rebalancing step may remove this frontend.
    fn is_renewal_for_joining_partner(&self) -> bool {
        matches!(self.message.kind, MessageKind::Renew | MessageKind::Rebind)
            && self
                .selection
                .partner
                .is_some_and(|name| self.leases.session().is_joining(self.now, name))
            && !self.may_get_two_leases()
    }

    /// Whether the partner's binding updates reach this frontend. If not, an unchanged binding proves nothing.
    fn receives_updates(&self) -> bool {
        self.leases
            .session()
            .interrupted_since(self.now, self.selection.partner)
            .is_none()
    }

    /// Whether an answer from the partner would change the binding, and no such change has arrived.
    fn is_unchanged(&self, held: Option<&Deferral>) -> bool {
        let is_renewal = match self.message.kind {
            _ if self.may_get_two_leases() => return true,
            MessageKind::Release | MessageKind::Decline => false,
            // A renewal within `cache_threshold` changes nothing.
            MessageKind::Renew | MessageKind::Rebind if !self.at.topology.has_caches => true,
            _ => return false,
        };

        let session = self.leases.session();
        let records = self.leases.records();
        let link = self.at.link_id();

        // The partner may have renewed the lease for an earlier or faster copy.
        let age = Duration::from_millis(session.timing().packet_delay_ms.into())
            + self.selection.attempt.waited()
            + held.map_or(Duration::ZERO, |held| held.hold.duration());
        let predates_exchange = |contact| {
            session
                .cluster_time_at_most(self.now)
                .is_some_and(|now| contact + age < now)
        };

        session.is_replay_complete()
            && !held.is_some_and(|held| {
                records.has_changed_since(ias_of(link, self.message), held.read)
            })
            && listed_by_ia(link, self.message)
                .filter_map(|(ia, prefix)| records.last_contact(ia, prefix))
                .max()
                .is_some_and(|contact| !is_renewal || predates_exchange(contact))
    }

    /// Whether the partner might also answer a message for which this frontend is preferred.
    ///
    /// Limitation: partners receive a change of link or liveness status milliseconds apart. Both may answer a new
    /// client in that window, and R9 releases the second lease.
    fn partner_may_answer(&self, cause: Cause) -> bool {
        let Selection {
            attempt,
            relationship,
            offered,
            ..
        } = self.selection;

        match cause {
            // The partner holds a retransmission before it answers. If both held it, both would answer.
            _ if attempt.is_retransmission(relationship) => false,
            // The partner may not yet know that it is no longer preferred.
            Cause::PartnerLinkDown | Cause::RelayUnseen => {
                self.message.kind == MessageKind::Request && *offered == Some(OfferedBy::Partner)
            }
            Cause::Bucket | Cause::RangeOwner => self.leases.session().was_recently_down(self.now),
            _ => false,
        }
    }

    /// Whether the response may assign leases.
    fn assigns(&self) -> bool {
        match self.message.kind {
            MessageKind::Solicit => {
                self.message.rapid_commit && self.at.topology.link(self.at.link).rapid_commit
            }
            MessageKind::Request | MessageKind::Renew | MessageKind::Rebind => true,
            _ => false,
        }
    }

    /// Whether an IA could get two leases if both partners answered: it has no recorded lease, and the response would
    /// assign one.
    fn may_get_two_leases(&self) -> bool {
        let mut ias = ias_of(self.at.link_id(), self.message).zip(&self.message.ias);
        self.assigns()
            && ias.any(|(ia, sent)| {
                !self.leases.records().has_lease(ia)
                    && !listed_prefixes(sent)
                        .any(|prefix| self.leases.records().has_fixed(ia, prefix))
            })
    }

    /// Whether a message must wait for the catch-up: the partner may have assigned the client a lease, or nothing can
    /// be promised until the store responds.
    #[cold]
    fn must_catch_up(&self, cause: Cause) -> bool {
        let has_one_responder = !matches!(cause, Cause::Standalone | Cause::Any);
        let wants_leases = matches!(
            self.message.kind,
            MessageKind::Solicit | MessageKind::Request | MessageKind::Renew | MessageKind::Rebind
        );

        // An Advertise triggers an immediate Request, and the partner may not yet know that this frontend is back.
        if has_one_responder
            && (self.message.kind == MessageKind::Solicit || self.may_get_two_leases())
        {
            return true;
        }

        wants_leases
            && self
                .leases
                .session()
                .cluster_time_at_most(self.now)
                .is_none()
    }
}

/// Whether the partner chooses the new leases, even if this frontend answers. That falls to the owner of the
/// requested range while it is up, and otherwise to the preferred responder.
pub(crate) fn partner_assigns(
    leases: &Leases,
    selection: &Selection<'_>,
    kind: MessageKind,
) -> bool {
    let can_refer = leases.can_refer();

    match (kind, selection.offered) {
        (MessageKind::Request, Some(OfferedBy::Me)) => false,
        (MessageKind::Request, Some(OfferedBy::Partner)) if can_refer => {
            selection.partner_status.is_live
        }
        // Without the store, only a client that keeps trying shows that the owner has failed.
        (MessageKind::Request, Some(OfferedBy::Partner)) => {
            selection.partner_status == ServiceStatus::HEALTHY
                && selection.attempt.waited() < DEFER_DURATION
        }
        _ => {
            can_refer
                && selection.attempt.is_retransmission(selection.relationship)
                && matches!(
                    decide(selection),
                    Decision::Answer(Cause::Elapsed | Cause::Retransmitted)
                )
        }
    }
}
