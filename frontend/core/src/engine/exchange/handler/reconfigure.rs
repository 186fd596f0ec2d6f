//! Processes Reconfigure requests and sends a limited number of messages per step (RFC 9915 §18.3.11, §19.3).
//!
//! A client is contacted if it has a key (SV-401), its lease is in one of this frontend's relationships on a link
//! that uses Reconfigure, and this frontend is its preferred responder. Messages go directly or back through the
//! client's relays (SV-406). They promise nothing, and are sent with the current batch of replies.

use super::Handler;
use crate::codec::wire::CLIENT_PORT;
use crate::codec::{RelayChain, Writer, encode_relay_reply};
use crate::engine::exchange::config::topology::{LinkAndServer, Topology};
use crate::engine::exchange::reconfigure::Reconfigures;
use crate::engine::exchange::reconfigure::clients::Target;
use crate::engine::exchange::reconfigure::key_of_client;
use crate::engine::exchange::reconfigure::rkap::write_reconfigure;
use crate::engine::exchange::reply::encode::PAYLOAD_LEN_MAX;
use crate::engine::exchange::responder::selection::{Selection, first_server, is_preferred};
use crate::engine::leases::Acceptor;
use crate::engine::packet::ReplyTo;
use leasehold_proto::lease::RelayData;
use leasehold_proto::reconfigure::{ReconfigureCommand, ReconfigureMessage, ReconfigureScope};
use leasehold_proto::types::PoolId;
use std::sync::Arc;
use std::time::Duration;

const STEP_INTERVAL: Duration = Duration::from_millis(50);
/// Brings back a thousand clients per second, which one frontend can answer alongside its other work and which fits
/// in the reply batch.
const SENDS_PER_STEP: usize = 50;
/// At about 20 ns per record, one step delays packets by a third of a millisecond.
const RECORDS_PER_STEP: u32 = 16_384;
/// Delay before rechecking a deferred client. Partners receive a request at different times, and both defer if the
/// preferred responder changes in between.
const RECHECK_DELAY: Duration = Duration::from_secs(2);
/// Maximum clients queued for a recheck. Further ones are deferred permanently.
const DEFERRED_MAX: usize = 1024;

enum SendOutcome {
    Sent,
    /// The Reply with the client's key may still be pending (SV-401). Nothing is sent, but the attempt counts. The
    /// next follows in two seconds, longer than any Reply waits by default.
    TooEarly,
    /// The client has since contacted the partner.
    Answered,
    /// The last Reconfigure was sent, and the client did not answer.
    Unanswered,
    /// The lease has ended, its link does not use Reconfigure, or the client is unreachable.
    Cancelled,
}

impl Handler<'_> {
    /// Queues a request from the store.
    pub(crate) fn enqueue_reconfigure(&mut self, request: Arc<ReconfigureCommand>) {
        if !self
            .exchange
            .reconfigures
            .enqueue(request, self.leases.session().epoch())
        {
            self.counters.reconfigure_requests_dropped += 1;
        }
    }

    /// Runs the next step if it is due.
    pub(super) fn reconfigure(&mut self) {
        let reconfigures = &mut self.exchange.reconfigures;
        if reconfigures.next_due().is_none_or(|due| due > self.now) {
            return;
        }
        reconfigures.next_step = self.now + STEP_INTERVAL;

        if !self.leases.session().sends_reconfigures() {
            return;
        }
        let Some(topology) = self.local.topology() else {
            return;
        };

        self.recheck_deferred(topology);
        self.advance_job(topology);
        self.send_due(topology);
    }

    /// Continues scanning the records for the oldest request.
    fn advance_job(&mut self, topology: &Topology) {
        let Some(mut job) = self.exchange.reconfigures.jobs.pop_front() else {
            return;
        };

        // Record indexes are valid only within one session, so a new session restarts the scan.
        let epoch = self.leases.session().epoch();
        if job.epoch != epoch {
            job.at = 0;
            job.epoch = epoch;
        }

        let end = self.leases.table().records_end();
        let until = job.at.saturating_add(RECORDS_PER_STEP).min(end);
        let mut found = 0;
        while job.at < until
            && found < SENDS_PER_STEP
            && self.exchange.reconfigures.clients.has_room()
        {
            if let Some((key, target, is_responsible)) =
                self.target_at(topology, &job.request, job.at)
            {
                let reconfigures = &mut self.exchange.reconfigures;
                if is_responsible && job.contacted.insert(key) {
                    reconfigures.clients.insert(self.now, key, target);
                    found += 1;
                } else if !is_responsible && reconfigures.deferred.len() < DEFERRED_MAX {
                    reconfigures
                        .deferred
                        .push_back((self.now + RECHECK_DELAY, key, target));
                }
            }
            job.at += 1;
        }

        if job.at < end {
            self.exchange.reconfigures.jobs.push_front(job);
        }
    }

    /// The record's client if the request covers it, and whether this frontend should contact it.
    fn target_at(
        &self,
        topology: &Topology,
        request: &ReconfigureCommand,
        at: u32,
    ) -> Option<(u64, Target, bool)> {
        let acceptor = self.leases.table().acceptor_at(at)?;
        let binding = acceptor.binding;
        let is_covered = match &request.scope {
            ReconfigureScope::Client(duid) => binding.duid == *duid,
            ReconfigureScope::Link(link) => binding.link == *link,
            ReconfigureScope::Pool(pool) => acceptor.pool == *pool,
            ReconfigureScope::Everyone => true,
        };
        if !is_covered {
            return None;
        }

        let location = location_of(topology, &acceptor)?;
        let duid = binding.duid.as_bytes();
        let relationship = location.relationship().id;
        let key = key_of_client(self.exchange.message_hash, relationship, binding.link, duid);

        let target = Target {
            duid: binding.duid.clone(),
            prefix: acceptor.prefix,
            message: request.message,
            replay: request.replay,
            contact: acceptor.contact,
            sent: 0,
        };
        Some((key, target, self.should_contact(location, &acceptor)))
    }

    fn should_contact(&self, location: LinkAndServer<'_>, acceptor: &Acceptor<'_>) -> bool {
        let relay = acceptor
            .extra
            .relay()
            .and_then(|relay| Some(relay.relay_source?.0.to_bits()));
        is_preferred(&Selection::new(
            self.leases,
            location,
            acceptor.binding.duid.as_bytes(),
            relay,
        ))
    }

    /// Contacts deferred clients for which this frontend has since become the preferred responder.
    ///
    /// Partners receive a Reconfigure request at different times, so a client can change partners in between. Only a
    /// bounded number are rechecked, so a large request can miss some. A client that already sent the partner an
    /// Information-request may be contacted again and counted as unanswered.
    fn recheck_deferred(&mut self, topology: &Topology) {
        let now = self.now;
        while let Some((_, key, target)) = self
            .exchange
            .reconfigures
            .deferred
            .pop_front_if(|(due, ..)| *due <= now)
        {
            let is_responsible = self.is_responsible_now(topology, &target);

            let clients = &mut self.exchange.reconfigures.clients;
            if is_responsible
                && clients.has_room()
                && !clients.is_outstanding_since(key, target.replay)
            {
                clients.insert(now, key, target);
            }
        }
    }

    /// Whether this frontend should contact a client that it had deferred to the partner.
    fn is_responsible_now(&self, topology: &Topology, target: &Target) -> bool {
        let Some(acceptor) = self.leases.table().acceptor(target.prefix) else {
            return false;
        };

        // A client that has since extended its lease has the current options, whichever message was requested.
        acceptor.contact <= target.contact
            && location_of(topology, &acceptor).is_some_and(|at| self.should_contact(at, &acceptor))
    }

    fn send_due(&mut self, topology: &Topology) {
        for _ in 0..SENDS_PER_STEP {
            let Some((key, target)) = self.exchange.reconfigures.clients.take_due(self.now) else {
                return;
            };

            match self.send_to(topology, &target) {
                SendOutcome::Sent => {
                    self.counters.reconfigures_sent += 1;
                    self.exchange
                        .reconfigures
                        .clients
                        .schedule_retry(self.now, key, target);
                }
                SendOutcome::TooEarly => self
                    .exchange
                    .reconfigures
                    .clients
                    .schedule_retry(self.now, key, target),
                SendOutcome::Answered => self.counters.reconfigures_answered += 1,
                SendOutcome::Unanswered => self.counters.reconfigures_unanswered += 1,
                SendOutcome::Cancelled => self.counters.reconfigures_ended += 1,
            }
        }
    }

    fn send_to(&mut self, topology: &Topology, target: &Target) -> SendOutcome {
        let acceptor = self.leases.table().acceptor(target.prefix);
        let acceptor = acceptor.filter(|acceptor| acceptor.binding.duid == target.duid);
        let Some(acceptor) = acceptor else {
            return SendOutcome::Cancelled;
        };
        let Some(location) = location_of(topology, &acceptor) else {
            return SendOutcome::Cancelled;
        };

        // The client's response may have reached only the partner, in which case the record shows an extension.
        if target.message == ReconfigureMessage::Renew && acceptor.contact > target.contact {
            return SendOutcome::Answered;
        }
        if target.is_exhausted() {
            return SendOutcome::Unanswered;
        }

        let has_commit_wait = |pool| {
            topology
                .pool(pool)
                .is_some_and(|pool| pool.commit_wait_ms > 0)
        };
        if target.is_new() && acceptor.is_unreported && has_commit_wait(acceptor.pool) {
            return SendOutcome::TooEarly;
        }

        let interface = self.local.interface_of(location.link);
        let Some(relay) = acceptor.extra.relay() else {
            return SendOutcome::Cancelled;
        };
        let Some(to) = destination(relay, interface, &self.exchange.reconfigures) else {
            return SendOutcome::Cancelled;
        };

        let server_duid = location.relationship().server_duid.as_bytes();
        let reconfigures = &mut self.exchange.reconfigures;
        let Some(keys) = &reconfigures.keys else {
            return SendOutcome::Cancelled;
        };

        let key = keys.of_client(server_duid, target.duid.as_bytes());
        let is_written =
            write_reconfigure(target, server_duid, &key, &mut reconfigures.scratch).is_ok();
        if !is_written || !wrap(relay, &reconfigures.scratch, self.replies.begin()) {
            return SendOutcome::Cancelled;
        }

        self.replies.commit(to);
        SendOutcome::Sent
    }
}

/// `None` if the lease is outside this frontend's relationships, or its link does not use Reconfigure.
fn location_of<'t>(topology: &'t Topology, acceptor: &Acceptor<'_>) -> Option<LinkAndServer<'t>> {
    let link = topology.link_with_id(acceptor.binding.link)?;
    let server = match acceptor.pool {
        // A fixed lease does not record which server assigned it.
        PoolId(0) => first_server(topology, link, acceptor.binding.duid.as_bytes())
            .filter(|at| topology.is_own(*at))?,
        pool => topology.own_server_of_pool(pool)?,
    };

    topology.link(link).reconfigure.then_some(LinkAndServer {
        topology,
        link,
        server,
    })
}

/// Where a Reconfigure is sent. `None` if the address is link-local and no interface serves its link.
fn destination(
    relay: RelayData<'_>,
    interface: Option<u32>,
    reconfigures: &Reconfigures,
) -> Option<ReplyTo> {
    let (address, port) = match relay.relay_source {
        Some(outermost) => outermost,
        None if relay.relay_chain.is_empty() => (relay.peer_address, CLIENT_PORT),
        // An old record, made before relays' addresses were stored.
        None => return None,
    };

    // The same link-local address can be on several interfaces, so the link's own one comes first.
    let is_on_link = address.is_unicast_link_local() && interface.is_some();
    if let Some(last) = reconfigures.relays.get(&address)
        && (!is_on_link || interface == Some(last.heard_on))
    {
        return Some(ReplyTo { port, ..*last });
    }
    if address.is_unicast_link_local() && interface.is_none() {
        return None;
    }

    // Use the routing table for a relay that is not on a local link.
    let is_neighbour = address.is_unicast_link_local() || relay.relay_chain.is_empty();
    let interface_index = if is_neighbour {
        interface.unwrap_or_default()
    } else {
        0
    };

    Some(ReplyTo {
        address,
        port,
        interface_index,
        heard_on: interface.unwrap_or_default(),
        source: None,
    })
}

/// Writes a message to `out`, wrapped in the client's recorded relay levels. Returns false if the chain is unreadable
/// or too long, which should not happen because it came from a valid datagram.
fn wrap(relay: RelayData<'_>, message: &[u8], out: &mut Vec<u8>) -> bool {
    if relay.relay_chain.is_empty() {
        out.extend_from_slice(message);
        return true;
    }

    let Ok(chain) = RelayChain::decode_stored(relay.relay_chain) else {
        return false;
    };
    let mut writer = Writer::new(out, PAYLOAD_LEN_MAX);
    encode_relay_reply(&chain, &mut writer, |inner| inner.raw(message)).is_ok()
        && writer.finish().is_ok()
}
