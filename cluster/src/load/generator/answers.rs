//! Hands an answer to its client, judges it, and counts it.

use std::net::SocketAddrV6;

use leasehold_frontend::codec::message::MessageKind;
use leasehold_frontend::codec::reply::ServerMessage;
use leasehold_frontend::io::Outbox;
use leasehold_proto::time::LocalTime;

use super::{Generator, Stage};
use crate::load::client::Handled;
use crate::load::judge::{AnsweredLease, Fault};
use crate::load::message::ClientDuid;
use crate::load::oracle::ClientNumber;
use crate::load::second_reading;
use crate::load::stats::{EXAMPLES_MAX, Exchange};

impl Generator {
    pub(super) fn answer(&mut self, now: LocalTime, bytes: &[u8], source: SocketAddrV6, out: &mut Outbox) {
        self.stats.received += 1;
        let Some(unwrapped) = self.plan.target.unwrap(bytes) else {
            return self.stats.discard("no_relay_reply");
        };
        let Ok(message) = ServerMessage::decode(unwrapped.payload) else {
            return self.stats.discard("malformed");
        };
        let named = message.client_id.and_then(|duid| ClientDuid::client_of(self.plan.run(), duid));
        let Some(number) = named.filter(|number| *number < self.plan.clients) else {
            return self.stats.discard("unknown_client");
        };
        if !unwrapped.header_fits || unwrapped.client.is_some_and(|client| client != number) {
            return self.wrong(number, Fault::RelayHeader);
        }
        if !second_reading::agrees(unwrapped.payload, &message) {
            return self.wrong(number, Fault::ReadDifferently);
        }
        let mut promises = std::mem::take(&mut self.promises);
        let handled = self.change(number, |all| {
            all.clients[number as usize].handle(now, &all.plan.behaviour, &message, &mut promises)
        });
        if !matches!(handled, Handled::Late | Handled::Unasked | Handled::Wrong(_)) {
            self.progress.shares.count(source);
        }
        self.judge_promises(now, number, &promises);
        self.promises = promises;
        self.count(now, number, handled, out);
    }

    fn judge_promises(&mut self, now: LocalTime, number: ClientNumber, promises: &[AnsweredLease]) {
        for promise in promises {
            if let Some(double) = self.oracle.promised(now, number, promise.prefix, promise.valid) {
                self.stats.double_promises += 1;
                if self.stats.double_examples.len() < EXAMPLES_MAX {
                    self.stats.double_examples.push(format!(
                        "{} was assigned to client {} while client {} held {} for another {:.1} s",
                        double.prefix,
                        double.client,
                        double.holder,
                        double.held,
                        double.held_until.saturating_since(now).as_secs_f64(),
                    ));
                }
            }
        }
    }

    fn count(&mut self, now: LocalTime, number: ClientNumber, handled: Handled, out: &mut Outbox) {
        match handled {
            Handled::Offered { after } => {
                self.stats.exchange(Exchange::Offer, after);
                self.poll(now, number, out);
            }
            Handled::Bound { by, after, waited, lost } => {
                self.stats.exchange(Exchange::replied(by), after);
                self.stats.lost += u64::from(lost);
                if let Some(tally) = &mut self.avalanche {
                    tally.bound(now, number);
                }
                match by {
                    MessageKind::Renew | MessageKind::Rebind => self.stats.renewal.record(waited),
                    _ => self.stats.new_lease.record(waited),
                }
                if self.plan.cycle || self.plan.release_at_end && matches!(self.stage, Stage::Ending { .. }) {
                    self.ready.push_back(number);
                }
            }
            Handled::Lost { leases, by, after } => {
                self.stats.exchange(Exchange::replied(by), after);
                self.stats.lost += u64::from(leases);
                self.poll(now, number, out);
            }
            Handled::Released { after } => {
                self.stats.exchange(Exchange::Release, after);
                if self.plan.cycle && matches!(self.stage, Stage::Running { .. }) {
                    self.ready.push_back(number);
                }
            }
            Handled::Refused { status } => *self.stats.refused.entry(status).or_default() += 1,
            Handled::Late => self.stats.late += 1,
            Handled::Unasked => self.stats.discard("transaction"),
            Handled::Wrong(fault) => self.wrong(number, fault),
        }
    }

    fn wrong(&mut self, number: ClientNumber, fault: Fault) {
        *self.stats.wrong.entry(fault).or_default() += 1;
        if self.stats.wrong_examples.len() < EXAMPLES_MAX {
            self.stats.wrong_examples.push(format!("client {number}: {fault}"));
        }
    }
}
