//! The client's handling of Advertise and Reply messages (RFC 9915 §18.2.9, §18.2.10).
//!
//! Invalid responses have no effect. Every lease in a Reply is reported to the caller, even if the client does not
//! use it.

use std::time::Duration;

use leasehold_frontend_core::codec::ia::IaKind;
use leasehold_frontend_core::codec::message::MessageKind;
use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind};
use leasehold_frontend_core::codec::wire::{INFINITY_SECS, status};
use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::timers::Timers;
use leasehold_proto::types::Prefix;
use smallvec::SmallVec;

use super::{Behaviour, Client, HeldLease, Phase, ResponseOutcome};
use crate::retransmit::Retransmission;
use crate::validation::{Fault, IaVerdict, ReceivedLease, check_ia, only_ia};

/// Delay before retrying after a refusal.
const REFUSAL_BACKOFF: Duration = Duration::from_secs(1);

impl Client {
    /// Handles a server message. Replaces the contents of `promises` with the leases in a Reply, even a late one. A
    /// zero lifetime means that the client stops using the lease.
    pub fn handle(
        &mut self,
        now: LocalTime,
        behaviour: &Behaviour,
        message: &ServerMessage<'_>,
        promises: &mut Vec<ReceivedLease>,
    ) -> ResponseOutcome {
        promises.clear();
        let retry = match self.retry {
            Some(retry) if message.transaction_id == self.transaction => retry,
            _ => return self.handle_late(message, promises),
        };

        let outcome = self.handle_response(now, behaviour, message, &retry, promises);
        match outcome {
            Ok(handled) => handled,
            Err(fault) => {
                promises.clear();
                ResponseOutcome::Invalid(fault)
            }
        }
    }

    /// Handles a further response to the last answered message, which may also assign leases.
    fn handle_late(
        &self,
        message: &ServerMessage<'_>,
        promises: &mut Vec<ReceivedLease>,
    ) -> ResponseOutcome {
        if Some(message.transaction_id) != self.answered_transaction {
            return ResponseOutcome::Unexpected;
        }

        let holds = matches!(
            self.phase,
            Phase::Bound | Phase::Renewing | Phase::Rebinding
        );
        if holds
            && message.kind == ServerMessageKind::Reply
            && message.client_id == Some(self.duid.as_bytes())
        {
            for ia in message.ias.iter().filter(|ia| ia.iaid == self.iaid) {
                // The client ignores an invalid response, so its leases do not count.
                let before = promises.len();
                if check_ia(ia, &[], true, promises).is_err() {
                    promises.truncate(before);
                }
            }
        }
        ResponseOutcome::Late
    }

    fn handle_response(
        &mut self,
        now: LocalTime,
        behaviour: &Behaviour,
        message: &ServerMessage<'_>,
        retry: &Retransmission,
        promises: &mut Vec<ReceivedLease>,
    ) -> Result<ResponseOutcome, Fault> {
        if message.client_id != Some(self.duid.as_bytes()) {
            return Err(Fault::ClientId);
        }
        let server = message.server_id.ok_or(Fault::ServerId)?;
        let to_one_server = matches!(
            self.phase,
            Phase::Requesting | Phase::Renewing | Phase::Releasing
        );
        if to_one_server && server != self.server.as_slice() {
            return Err(Fault::ServerId);
        }

        let latency = now.saturating_since(retry.first_at());
        let offer = message.kind == ServerMessageKind::Advertise;
        let solicits = self.phase == Phase::Soliciting;
        let rapid = solicits && message.rapid_commit && behaviour.rapid_commit;
        // Only a Solicit gets an Advertise, and it gets a Reply only with Rapid Commit.
        let is_expected_kind = if offer { solicits } else { !solicits || rapid };
        if !is_expected_kind {
            return Err(Fault::Kind);
        }

        let refused = message
            .status
            .map(|status| status.code)
            .filter(|code| *code != status::SUCCESS);
        if self.phase == Phase::Releasing {
            self.mark_answered();
            self.reset();
            return Ok(ResponseOutcome::Released { latency });
        }
        if let Some(status) = refused {
            return Ok(self.handle_refusal(now, offer, status));
        }

        let verdicts = self.check_ias(message, promises)?;
        if offer {
            if promises.is_empty() {
                return Ok(self.handle_refusal(now, true, first_refusal(&verdicts)));
            }

            // An offer is not a promise.
            promises.clear();
            self.server.clear();
            self.server.extend_from_slice_copy(server);
            self.accept_offer(message);
            self.mark_answered();
            self.enter(now, Phase::Requesting);
            return Ok(ResponseOutcome::Offered { latency });
        }

        Ok(self.apply_reply(now, behaviour, server, &verdicts, promises, latency))
    }

    fn check_ias(
        &self,
        message: &ServerMessage<'_>,
        promises: &mut Vec<ReceivedLease>,
    ) -> Result<SmallVec<IaVerdict, 2>, Fault> {
        let is_ours = |kind: IaKind, iaid: u32| {
            iaid == self.iaid && self.associations.iter().any(|ia| ia.kind == kind)
        };
        if message.ias.iter().any(|ia| !is_ours(ia.kind, ia.iaid)) {
            return Err(Fault::IaUnrequested);
        }

        let extends = matches!(self.phase, Phase::Renewing | Phase::Rebinding);
        let mut verdicts = SmallVec::new();
        for ia in &self.associations {
            let received = only_ia(message, ia.kind, self.iaid)?;
            let held: SmallVec<Prefix, 2> = if extends {
                ia.leases.iter().map(|lease| lease.prefix).collect()
            } else {
                SmallVec::new()
            };
            verdicts.push(check_ia(
                received,
                &held,
                !extends || held.is_empty(),
                promises,
            )?);
        }
        Ok(verdicts)
    }

    /// Stores the offered leases for the Request. The client does not hold them yet.
    fn accept_offer(&mut self, message: &ServerMessage<'_>) {
        for ia in &mut self.associations {
            ia.leases.clear();
            let offered = message
                .ias
                .iter()
                .filter(|received| received.kind == ia.kind)
                .flat_map(|received| received.leases());
            ia.leases.extend(
                offered
                    .filter_map(|lease| Prefix::new(lease.bits, u32::from(lease.len_bits)).ok())
                    .map(|prefix| HeldLease {
                        prefix,
                        valid_until: LocalTime::ZERO,
                    }),
            );
        }
    }

    fn apply_reply(
        &mut self,
        now: LocalTime,
        behaviour: &Behaviour,
        server: &[u8],
        verdicts: &[IaVerdict],
        promises: &mut Vec<ReceivedLease>,
        latency: Duration,
    ) -> ResponseOutcome {
        let request = self.phase.message_kind().unwrap_or(MessageKind::Request);
        let extends = matches!(self.phase, Phase::Renewing | Phase::Rebinding);
        let has_lease = promises
            .iter()
            .any(|promise| promise.valid != Lifetime::ZERO);
        if !has_lease && !extends {
            return self.handle_refusal(now, false, first_refusal(verdicts));
        }

        self.mark_answered();
        let held_before: SmallVec<Prefix, 2> = if extends {
            self.leases().map(|(_, lease)| lease.prefix).collect()
        } else {
            SmallVec::new()
        };

        for ia in &mut self.associations {
            ia.leases.clear();
            let is_kind =
                |promise: &&ReceivedLease| promise.prefix.is_address() == (ia.kind == IaKind::Na);
            let kept = promises
                .iter()
                .filter(is_kind)
                .filter(|promise| promise.valid != Lifetime::ZERO);
            ia.leases.extend(kept.map(|promise| HeldLease {
                prefix: promise.prefix,
                valid_until: ends_at(now, promise.valid),
            }));
        }

        let mut lost = 0;
        for held in held_before
            .into_iter()
            .filter(|held| !self.leases().any(|(_, lease)| lease.prefix == *held))
        {
            lost += 1;
            // The client stops using it, whether the server sent lifetime 0 or NoBinding.
            promises.push(ReceivedLease {
                prefix: held,
                preferred: Lifetime::ZERO,
                valid: Lifetime::ZERO,
            });
        }

        if !has_lease {
            self.start(now);
            return ResponseOutcome::Lost {
                leases: lost,
                request,
                latency,
            };
        }

        self.server.clear();
        self.server.extend_from_slice_copy(server);
        self.phase = Phase::Bound;
        self.retry = None;
        self.set_timers(now, behaviour, verdicts, promises);
        ResponseOutcome::Bound {
            request,
            latency,
            waited: now.saturating_since(self.waiting_since),
            lost,
        }
    }

    fn set_timers(
        &mut self,
        now: LocalTime,
        behaviour: &Behaviour,
        verdicts: &[IaVerdict],
        promises: &[ReceivedLease],
    ) {
        let preferred = promises
            .iter()
            .filter(|p| p.valid != Lifetime::ZERO)
            .map(|p| p.preferred)
            .min();
        let default = Timers::standard(preferred.unwrap_or(Lifetime::ZERO));

        let timer = |times: fn(&IaVerdict) -> u32, default: Lifetime| {
            verdicts
                .iter()
                .map(times)
                .filter(|secs| *secs != 0)
                .min()
                .map_or(default, Lifetime::from_wire)
        };

        self.t2_at = ends_at(now, timer(|verdict| verdict.t2_secs, default.t2));
        let t1_at = match behaviour.renew_after {
            Some(delay) => now + delay,
            None => ends_at(now, timer(|verdict| verdict.t1_secs, default.t1)),
        };
        self.deadline = t1_at.min(self.t2_at).min(self.first_expiry());
    }

    fn handle_refusal(
        &mut self,
        now: LocalTime,
        keep_retrying: bool,
        status: u16,
    ) -> ResponseOutcome {
        // A refused Solicit, Renew or Rebind is retransmitted on its timer. Otherwise the client starts over with a
        // Solicit.
        if !keep_retrying && !matches!(self.phase, Phase::Renewing | Phase::Rebinding) {
            self.mark_answered();
            self.drop_leases();
            self.phase = Phase::Soliciting;
            self.retry = None;
            self.deadline = now + REFUSAL_BACKOFF;
        }
        ResponseOutcome::Refused { status }
    }

    fn mark_answered(&mut self) {
        self.answered_transaction = Some(self.transaction);
    }
}

fn first_refusal(verdicts: &[IaVerdict]) -> u16 {
    verdicts
        .iter()
        .find_map(|verdict| verdict.refused)
        .unwrap_or(status::UNSPEC_FAIL)
}

fn ends_at(now: LocalTime, lifetime: Lifetime) -> LocalTime {
    if lifetime.to_wire() == INFINITY_SECS {
        LocalTime::NEVER
    } else {
        now + lifetime.as_duration()
    }
}
