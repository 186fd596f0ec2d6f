//! Validates responses, dispatches them to their clients and updates the statistics.

use std::net::SocketAddrV6;

use leasehold_frontend::io::Outbox;
use leasehold_frontend_core::codec::message::MessageKind;
use leasehold_frontend_core::codec::reply::ServerMessage;
use leasehold_proto::time::LocalTime;

use super::{Generator, Stage};
use crate::client::ResponseOutcome;
use crate::cross_check;
use crate::message::ClientDuid;
use crate::oracle::ClientNumber;
use crate::stats::{EXAMPLES_MAX, Exchange};
use crate::validation::{Fault, ReceivedLease};

impl Generator {
    pub(super) fn handle_response(
        &mut self,
        now: LocalTime,
        bytes: &[u8],
        source: SocketAddrV6,
        out: &mut Outbox,
    ) {
        self.stats.received += 1;
        let Some(unwrapped) = self.plan.target.unwrap(bytes) else {
            return self.stats.discard("no_relay_reply");
        };
        let Ok(message) = ServerMessage::decode(unwrapped.payload) else {
            return self.stats.discard("malformed");
        };

        let addressee = message
            .client_id
            .and_then(|duid| ClientDuid::client_of(self.plan.run_number(), duid));
        let Some(number) = addressee.filter(|number| *number < self.plan.clients) else {
            return self.stats.discard("unknown_client");
        };

        if !unwrapped.header_matches || unwrapped.client.is_some_and(|client| client != number) {
            return self.record_fault(number, Fault::RelayHeader);
        }
        if cross_check::is_sampled(self.stats.received)
            && !cross_check::agrees(unwrapped.payload, &message)
        {
            return self.record_fault(number, Fault::DecoderMismatch);
        }

        let mut promises = std::mem::take(&mut self.promises);
        let outcome = self.update_client(number, |this| {
            this.clients[number as usize].handle(now, &this.plan.behaviour, &message, &mut promises)
        });
        if !matches!(
            outcome,
            ResponseOutcome::Late | ResponseOutcome::Unexpected | ResponseOutcome::Invalid(_)
        ) {
            self.progress.shares.count(source);
        }

        self.check_promises(now, number, &promises);
        self.promises = promises;
        self.record_outcome(now, number, outcome, out);
    }

    fn check_promises(&mut self, now: LocalTime, number: ClientNumber, promises: &[ReceivedLease]) {
        for promise in promises {
            if let Some(duplicate) =
                self.oracle
                    .record_promise(now, number, promise.prefix, promise.valid)
            {
                self.stats.duplicates += 1;
                if self.stats.duplicate_examples.len() < EXAMPLES_MAX {
                    self.stats.duplicate_examples.push(format!(
                        "{} was assigned to client {} while client {} held {} for another {:.1} s",
                        duplicate.prefix,
                        duplicate.client,
                        duplicate.owner,
                        duplicate.held,
                        duplicate.held_until.saturating_since(now).as_secs_f64(),
                    ));
                }
            }
        }
    }

    fn record_outcome(
        &mut self,
        now: LocalTime,
        number: ClientNumber,
        outcome: ResponseOutcome,
        out: &mut Outbox,
    ) {
        match outcome {
            ResponseOutcome::Offered { latency } => {
                self.stats.record_exchange(Exchange::Offer, latency);
                self.poll(now, number, out);
            }
            ResponseOutcome::Bound {
                request,
                latency,
                waited,
                lost,
            } => {
                self.stats
                    .record_exchange(Exchange::for_reply_to(request), latency);
                self.stats.lost += u64::from(lost);
                if let Some(tally) = &mut self.avalanche {
                    tally.record_bound(now, number);
                }
                match request {
                    MessageKind::Renew | MessageKind::Rebind => self.stats.renewal.record(waited),
                    _ => self.stats.new_lease.record(waited),
                }

                if self.plan.cycle
                    || self.plan.release_at_end && matches!(self.stage, Stage::Draining { .. })
                {
                    self.ready.push_back(number);
                }
            }
            ResponseOutcome::Lost {
                leases,
                request,
                latency,
            } => {
                self.stats
                    .record_exchange(Exchange::for_reply_to(request), latency);
                self.stats.lost += u64::from(leases);
                self.poll(now, number, out);
            }
            ResponseOutcome::Released { latency } => {
                self.stats.record_exchange(Exchange::Release, latency);
                if self.plan.cycle && matches!(self.stage, Stage::Running { .. }) {
                    self.ready.push_back(number);
                }
            }
            ResponseOutcome::Refused { status } => {
                *self.stats.refused.entry(status).or_default() += 1
            }
            ResponseOutcome::Late => self.stats.late += 1,
            ResponseOutcome::Unexpected => self.stats.discard("transaction"),
            ResponseOutcome::Invalid(fault) => self.record_fault(number, fault),
        }
    }

    fn record_fault(&mut self, number: ClientNumber, fault: Fault) {
        *self.stats.faults.entry(fault).or_default() += 1;
        if self.stats.fault_examples.len() < EXAMPLES_MAX {
            self.stats
                .fault_examples
                .push(format!("client {number}: {fault}"));
        }
    }
}
