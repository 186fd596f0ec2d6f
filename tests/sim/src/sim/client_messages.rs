//! Encodes client and relay messages with the frontend's codec, and handles Advertise and Reply (RFC 9915 §18.2.9,
//! §18.2.10).
//!
//! Also checks T1, T2 and lifetimes, and that a renewing client never has a valid lease withdrawn.

use super::client::{Attachment, ClientState};
use super::clock::{Nanos, ms};
use super::network::client_address;
use super::oracle::Owner;
use super::quirks::Quirk;
use super::report::Kind;
use super::responses::Transmission;
use super::world::{World, trace};
use leasehold_frontend_core::codec::relay_encode::ForwardLevel;
use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind};
use leasehold_frontend_core::codec::wire::{msg, opt, status};
use leasehold_frontend_core::codec::{
    EncodeError, LeaseTimes, RawOption, RelayHeader, Timers, TransactionId, Writer,
    encode_relay_forward,
};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{IaKind, Prefix};
use std::net::Ipv6Addr;
use std::time::Duration;

/// The first relay's address on the clients' link.
const RELAY_LINK_ADDRESS: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0, 0, 1);
/// The server-facing address of each relay, by level.
const RELAYS: [Ipv6Addr; 2] = [
    Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0xe, 1),
    Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0xe, 2),
];
/// Maximum client message length, in bytes.
const MESSAGE_MAX: usize = 1400;

impl World {
    /// Sends the message of a client's exchange.
    pub(super) fn client_transmit(&mut self, number: usize, now: LocalTime) {
        let message = self.client_message(number, now);
        trace!(
            self,
            "client {number} sends {}: {:?}",
            name(message[0]),
            self.clients[number].exchange.as_ref().map(|e| &e.ias)
        );
        self.exempt_clone_leases(number);
        self.maybe_replay_release(number, &message);
        self.client_datagram(number, message, client_address(number));
    }

    /// Sends a client's message, through its relays if it has any.
    pub(super) fn client_datagram(&mut self, number: usize, message: Vec<u8>, address: Ipv6Addr) {
        let xid = [message[1], message[2], message[3]];
        let transmission = Transmission {
            client: number,
            xid,
            sent_at: self.now,
        };
        match self.clients[number].plan.attachment {
            _ if self.plan.has_lines() => self.forward_from_line(transmission, &message),
            Attachment::Direct => self.send_to_frontends(transmission, message, address, true),
            Attachment::Relayed(levels) => {
                let levels = usize::from(levels.clamp(1, 2));
                let forward = relayed(address, &self.port_of(number), levels, &message)
                    .expect("the message is far below the limit");
                self.send_to_frontends(transmission, forward, RELAYS[levels - 1], false);
            }
        }
    }

    fn client_message(&self, number: usize, now: LocalTime) -> Vec<u8> {
        let client = &self.clients[number];
        let exchange = client
            .exchange
            .as_ref()
            .expect("a message is sent only within an exchange");
        let mut out = Vec::new();
        let mut write = || -> Result<(), EncodeError> {
            let mut w = Writer::new(&mut out, MESSAGE_MAX);
            w.message(exchange.message, TransactionId(exchange.xid))?;
            w.option(opt::CLIENT_ID, &client.duid)?;
            if exchange.with_server
                && let Some(server) = &client.server
            {
                w.option(opt::SERVER_ID, server)?;
            }
            let elapsed = match client.plan.quirk {
                Quirk::NoElapsedTime => 0,
                _ => now.saturating_since(exchange.started).as_millis() / 10,
            };
            w.option_u16(
                opt::ELAPSED_TIME,
                u16::try_from(elapsed).unwrap_or(u16::MAX),
            )?;
            w.code_list(opt::ORO, &[opt::DNS_SERVERS, opt::SOL_MAX_RT])?;
            if exchange.message == msg::SOLICIT && client.plan.rapid_commit {
                w.option(opt::RAPID_COMMIT, &[])?;
            }
            let may_accept =
                !matches!(exchange.message, msg::CONFIRM | msg::RELEASE | msg::DECLINE);
            if client.plan.accepts_reconfigure && may_accept {
                w.option(opt::RECONF_ACCEPT, &[])?;
            }
            for (kind, iaid, prefixes) in &exchange.ias {
                w.begin_ia(*kind, *iaid, Timers::default())?;
                for prefix in prefixes {
                    match kind {
                        IaKind::Na => w.ia_address(prefix.bits(), LeaseTimes::default())?,
                        IaKind::Pd => {
                            w.ia_prefix(prefix.bits(), prefix.len_bits(), LeaseTimes::default())?
                        }
                    }
                }
                w.end_option()?;
            }
            w.finish().map(|_| ())
        };
        write().expect("a client's message is far below the limit");
        out
    }

    /// Handles a server message that has reached a client.
    pub(super) fn client_receive(&mut self, number: usize, slot: usize, bytes: &[u8]) {
        match bytes.first() {
            Some(&msg::RECONFIGURE) => return self.client_handle_reconfigure(number, bytes),
            Some(&msg::ADDR_REG_REPLY) => {
                return self.client_handle_registration_reply(number, slot, bytes);
            }
            _ => {}
        }

        let message = match ServerMessage::decode(bytes) {
            Ok(message) => message,
            Err(error) => {
                self.fail(format!(
                    "client {number} cannot read what frontend {slot} sent: {error}"
                ));
                return;
            }
        };

        let client = &self.clients[number];
        let Some(exchange) = &client.exchange else {
            return;
        };
        // RFC 9915 §16.3, §16.10: a message that does not answer this exchange is dropped.
        let is_match = message.transaction_id.0 == exchange.xid
            && message.client_id == Some(&client.duid[..])
            && message.server_id.is_some()
            && (!exchange.with_server || message.server_id == client.server.as_deref());
        if !is_match {
            return;
        }

        let now = client.clock.local(self.now);
        let message_type = exchange.message;
        let first_sent_at = exchange.first_sent_at;
        match (client.state, message.kind) {
            (ClientState::Soliciting, ServerMessageKind::Advertise) => {
                self.client_on_advertise(number, now, &message)
            }
            (ClientState::Soliciting, ServerMessageKind::Reply) if !message.rapid_commit => return,
            (ClientState::Away(_) | ClientState::Bound, _)
            | (_, ServerMessageKind::Advertise | ServerMessageKind::AddrRegReply) => return,
            (ClientState::Releasing | ClientState::Declining, _) => {
                self.client_finish_release(number, now)
            }
            (ClientState::Confirming, _) => self.client_on_confirm_reply(number, now, &message),
            (_, ServerMessageKind::Reply) => {
                if !self.client_accept_key(number, &message) {
                    return;
                }
                self.count_reconfigure_response(number, message_type);
                if self.clients[number].state == ClientState::Informing {
                    self.client_on_information_reply(number);
                } else {
                    self.client_on_reply(number, slot, now, &message);
                }
            }
        }

        // An Advertise without leases leaves the exchange open.
        if self.clients[number]
            .exchange
            .as_ref()
            .is_none_or(|e| e.first_sent_at != first_sent_at)
        {
            self.count_exchange(message_type, self.now - first_sent_at);
        }
        self.client_schedule_wake(number);
    }

    fn count_exchange(&mut self, message_type: u8, duration: Nanos) {
        let counts = &mut self.counts;
        let (exchanges, total_ms) = match message_type {
            msg::RENEW | msg::REBIND => (
                &mut counts.renewal_exchanges,
                &mut counts.renewal_exchanges_ms,
            ),
            _ => (&mut counts.other_exchanges, &mut counts.other_exchanges_ms),
        };
        *exchanges += 1;
        *total_ms += (duration + ms(1) / 2) / ms(1);
    }

    fn client_on_advertise(&mut self, number: usize, now: LocalTime, message: &ServerMessage<'_>) {
        let mut offered = Vec::new();
        for ia in &message.ias {
            for lease in ia.leases().filter(|l| l.valid_secs > 0) {
                if let Ok(prefix) = Prefix::new(lease.bits, u32::from(lease.len_bits)) {
                    offered.push((ia.kind, ia.iaid, prefix));
                }
            }
        }
        // An Advertise without leases is ignored (RFC 9915 §18.2.9).
        if offered.is_empty() {
            return;
        }
        let client = &mut self.clients[number];
        client.server = message.server_id.map(<[u8]>::to_vec);
        client.hints = offered;
        self.client_start_exchange(number, now, msg::REQUEST);
    }

    fn client_on_confirm_reply(
        &mut self,
        number: usize,
        now: LocalTime,
        message: &ServerMessage<'_>,
    ) {
        if message
            .status
            .is_some_and(|s| s.code == status::NOT_ON_LINK)
        {
            self.fail(format!("client {number} received NotOnLink"));
            return;
        }
        let client = &mut self.clients[number];
        client.exchange = None;
        client.state = ClientState::Bound;
        client.t1 = client.t1.max(now + Duration::from_secs(1));
    }

    /// A Reply to an Information-request. The client's leases do not change.
    fn client_on_information_reply(&mut self, number: usize) {
        let client = &mut self.clients[number];
        client.exchange = None;
        client.state = ClientState::Bound;
    }

    /// Handles a Reply to a Request, Renew, Rebind, or Solicit with Rapid Commit.
    fn client_on_reply(
        &mut self,
        number: usize,
        slot: usize,
        now: LocalTime,
        message: &ServerMessage<'_>,
    ) {
        let renews = matches!(
            self.clients[number].state,
            ClientState::Renewing | ClientState::Rebinding
        );
        let previous_responder = self.clients[number].answered_by.replace(slot);
        let mut no_binding = false;
        let mut t1 = u32::MAX;
        let mut t2 = u32::MAX;
        for ia in &message.ias {
            let kind = ia.kind;
            let iaid = ia.iaid;
            let Some(ia_index) = self.clients[number]
                .associations
                .iter()
                .position(|a| a.kind == kind && a.iaid == iaid)
            else {
                self.fail(format!(
                    "client {number} received an IA that it does not have"
                ));
                return;
            };
            if ia.status.is_some_and(|s| s.code == status::NO_BINDING) {
                no_binding = true;
                let held: Vec<Prefix> = self.clients[number].associations[ia_index]
                    .leases
                    .iter()
                    .map(|l| l.0)
                    .collect();
                self.check_withdrawn(slot, number, (kind, iaid), &held, "sent NoBinding");
            }
            if ia.timers.t1_secs > ia.timers.t2_secs {
                self.fail(format!(
                    "client {number} received T1 {} and T2 {}",
                    ia.timers.t1_secs, ia.timers.t2_secs
                ));
            }
            let mut has_live = false;
            for lease in ia.leases() {
                let Ok(prefix) = Prefix::new(lease.bits, u32::from(lease.len_bits)) else {
                    self.fail(format!("client {number} received a prefix with host bits"));
                    return;
                };
                if lease.preferred_secs > lease.valid_secs {
                    self.fail(format!(
                        "client {number} received a preferred lifetime above the valid one"
                    ));
                }
                if lease.valid_secs == 0 {
                    if renews
                        && self.clients[number].associations[ia_index]
                            .leases
                            .iter()
                            .any(|l| l.0 == prefix && l.1 > now)
                    {
                        self.check_withdrawn(
                            slot,
                            number,
                            (kind, iaid),
                            &[prefix],
                            "sent a zero lifetime",
                        );
                    }
                    self.client_drop_lease(number, kind, iaid, prefix);
                    continue;
                }
                has_live = true;
                self.client_accept_lease(
                    number,
                    slot,
                    now,
                    ia_index,
                    prefix,
                    lease.valid_secs,
                    previous_responder,
                );
            }
            if has_live {
                let or_default = |t: u32, default: u32| if t == 0 { default } else { t };
                t1 = t1.min(or_default(ia.timers.t1_secs, 30));
                t2 = t2.min(or_default(ia.timers.t2_secs, 48));
            }
        }

        self.check_inheritance(number);
        self.client_after_reply(
            number,
            now,
            (t1, t2),
            no_binding,
            message.server_id.map(<[u8]>::to_vec),
        );
    }

    #[expect(
        clippy::too_many_arguments,
        reason = "the arguments do not form a natural type"
    )]
    fn client_accept_lease(
        &mut self,
        number: usize,
        slot: usize,
        now: LocalTime,
        ia_index: usize,
        prefix: Prefix,
        valid_secs: u32,
        previous_responder: Option<usize>,
    ) {
        let (until, until_true) = self.client_expiry(number, now, valid_secs);
        let identity = self.identity(number);
        let by = (slot, self.fronts[slot].generation);
        let association = &mut self.clients[number].associations[ia_index];
        let owner = Owner {
            client: identity,
            kind: association.kind,
            iaid: association.iaid,
        };
        match association.leases.iter_mut().find(|l| l.0 == prefix) {
            Some(lease) => {
                lease.1 = until;
                self.counts.renewals += 1;
                self.counts.renewals_by_partner +=
                    u64::from(previous_responder.is_some_and(|s| s / 2 != slot / 2));
            }
            None => {
                association.leases.push((prefix, until));
                self.counts.leases += 1;
                self.record_new_owner(number, prefix);
                if self
                    .last_clients
                    .insert(prefix, identity)
                    .is_some_and(|other| other != identity)
                {
                    self.counts.addresses_reused += 1;
                }
            }
        }
        trace!(
            self,
            "client {number} holds {prefix} for {valid_secs} s by frontend {slot}"
        );
        self.record_served(number, prefix, until_true);
        self.check_router_lease(number, prefix);
        match self
            .oracle
            .record_promise(self.now, owner, prefix, until_true, by)
        {
            Ok(()) => {}
            // An operator override caused the conflict, so it is not a violation, whoever holds the lease now.
            Err(conflict)
                if conflict
                    .by
                    .iter()
                    .any(|b| self.operator.overridden.contains(b)) =>
            {
                self.counts.duplicates_after_override += 1;
                self.oracle
                    .record_override(self.now, owner, prefix, until_true, by);
            }
            Err(_) if self.is_affected_by_unnoticed_loss(prefix) => {
                self.counts.duplicates_after_unnoticed_loss += 1;
                self.oracle
                    .record_override(self.now, owner, prefix, until_true, by);
            }
            Err(conflict) => self.fail_as(Kind::Safety, conflict.violation),
        }
    }

    /// Chooses the client's next state after a Reply.
    fn client_after_reply(
        &mut self,
        number: usize,
        now: LocalTime,
        (t1, t2): (u32, u32),
        no_binding: bool,
        server: Option<Vec<u8>>,
    ) {
        let renews = matches!(
            self.clients[number].state,
            ClientState::Renewing | ClientState::Rebinding
        );
        let client = &mut self.clients[number];
        client.exchange = None;
        client.last_reply_at = now;
        client.server = server;
        if t1 != u32::MAX {
            client.t1 = now + Duration::from_secs(u64::from(t1.max(1)));
            client.t2 = now + Duration::from_secs(u64::from(t2.max(2)));
        }
        let holds = client.associations.iter().any(|a| !a.leases.is_empty());
        if no_binding && renews {
            // RFC 9915 §18.2.10.1: the client sends a Request for IAs without a binding.
            client.hints = client
                .associations
                .iter()
                .flat_map(|a| a.leases.iter().map(|l| (a.kind, a.iaid, l.0)))
                .collect();
            self.client_start_exchange(number, now, msg::REQUEST);
        } else if holds {
            if t1 == u32::MAX {
                // Nothing was extended, so retry soon.
                client.t1 = now + Duration::from_secs(5);
                client.t2 = client.t2.max(now + Duration::from_secs(10));
            }
            client.state = ClientState::Bound;
        } else {
            client.hints.clear();
            client.state = ClientState::Away(now + Duration::from_secs(10));
        }
    }
}

fn relayed(
    client: Ipv6Addr,
    port: &[u8],
    levels: usize,
    message: &[u8],
) -> Result<Vec<u8>, EncodeError> {
    let interface_id = [RawOption {
        code: opt::INTERFACE_ID,
        data: port,
    }];
    let inner = ForwardLevel {
        header: RelayHeader {
            hop_count: 0,
            link_address: RELAY_LINK_ADDRESS,
            peer_address: client,
        },
        options: &interface_id,
    };
    let outer = ForwardLevel {
        header: RelayHeader {
            hop_count: 1,
            link_address: Ipv6Addr::UNSPECIFIED,
            peer_address: RELAYS[0],
        },
        options: &[],
    };
    let chain = [outer, inner];
    let mut out = Vec::new();
    let mut w = Writer::new(&mut out, MESSAGE_MAX);
    encode_relay_forward(&chain[2 - levels..], &mut w, |w| w.raw(message))?;
    w.finish()?;
    Ok(out)
}

fn name(message: u8) -> &'static str {
    match message {
        msg::SOLICIT => "Solicit",
        msg::REQUEST => "Request",
        msg::RENEW => "Renew",
        msg::REBIND => "Rebind",
        msg::CONFIRM => "Confirm",
        msg::RELEASE => "Release",
        msg::DECLINE => "Decline",
        msg::INFORMATION_REQUEST => "Information-request",
        _ => "something",
    }
}
