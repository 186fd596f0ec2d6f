//! Clients that generate their own addresses and register them (RFC 9686 §4.2, §4.6). Addresses fall both inside and
//! outside the pools, and sometimes collide. Clients register them, refresh them, deregister them or let them expire.
//!
//! Once the cluster has settled, the store must reflect the last message for each address, unless it was leased.
//! Frontends are checked in `registration_checks`.

use super::clock::{Nanos, ms, secs};
use super::world::{Event, World, trace};
use leasehold_frontend_core::codec::reply::ServerMessage;
use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_frontend_core::codec::{EncodeError, TransactionId, Writer};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::LogIndex;
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::ops::Range;
use std::time::Duration;

/// Time between two actions of a client.
const PERIOD: Range<Nanos> = secs(10)..secs(120);
/// Retransmission timeout.
const RETRANSMIT_AFTER: Range<Nanos> = ms(900)..ms(2000);
/// Transmissions per message (RFC 9686 §4.6.3, scaled).
const TRANSMISSIONS_MAX: u32 = 3;
/// Lifetimes that clients put into their registrations.
const VALID_SECS: Range<u32> = 30..400;
/// A message is not checked if it comes this soon after a different one for the same address, or this close to the
/// end of the run.
const SETTLES_WITHIN: Nanos = secs(10);
/// The host part of a pool's first address, and how many addresses from there on clients pick from.
const POOLED_FROM: u16 = 0x1000;
const POOLED: u16 = 12;

/// A message awaiting its reply.
#[derive(Debug)]
struct Pending {
    xid: [u8; 3],
    address: u128,
    valid_secs: u32,
    message: Vec<u8>,
    sent: u32,
}

/// One client's registration state.
#[derive(Debug, Default)]
struct Registrant {
    /// Expiry time of each address that the client still uses.
    registered: BTreeMap<u128, Nanos>,
    pending: Option<Pending>,
    next_at: Nanos,
}

/// The last message about an address.
#[derive(Debug)]
struct LastMessage {
    client: usize,
    valid_secs: u32,
    at: Nanos,
    /// When the last different message before this one was sent.
    before: Option<Nanos>,
    /// The log index when the message was answered; `None` before that.
    answered: Option<LogIndex>,
}

/// The self-generated addresses of all clients.
#[derive(Debug, Default)]
pub(super) struct OwnAddresses {
    registrants: BTreeMap<usize, Registrant>,
    last_messages: BTreeMap<u128, LastMessage>,
    /// All clients that ever generated each address.
    users: BTreeMap<u128, BTreeSet<usize>>,
}

impl OwnAddresses {
    /// The clients that receive datagrams for an address.
    pub(super) fn users(&self, address: u128) -> Vec<usize> {
        self.users
            .get(&address)
            .map_or(Vec::new(), |users| users.iter().copied().collect())
    }

    fn record_sent(&mut self, now: Nanos, client: usize, address: u128, valid_secs: u32) {
        let before = self.last_messages.get(&address).map(|last| last.at);
        self.last_messages.insert(
            address,
            LastMessage {
                client,
                valid_secs,
                at: now,
                before,
                answered: None,
            },
        );
        self.users.entry(address).or_default().insert(client);
    }
}

impl World {
    /// Schedules each registering client to start some time after its first lease.
    pub(super) fn schedule_registrations(&mut self) {
        for client in 0..self.clients.len() {
            if self.plan.is_registering(client) {
                let delay = self.rng_services.random_range(secs(20)..secs(80));
                self.after(delay, Event::RegistrantWake { client });
            }
        }
    }

    /// Retransmits the client's pending registration or starts the next one.
    pub(super) fn registrant_wake(&mut self, client: usize) {
        let now = self.now;
        let retransmit_after = self.rng_services.random_range(RETRANSMIT_AFTER);
        let registrant = self.own_addresses.registrants.entry(client).or_default();
        match &mut registrant.pending {
            Some(pending) if pending.sent < TRANSMISSIONS_MAX => pending.sent += 1,
            Some(_) => {
                registrant.pending = None;
                self.counts.registrations_unanswered += 1;
            }
            None if now >= registrant.next_at => {
                let (address, valid_secs) = self.draw_registration(client);
                self.start_registration(client, address, valid_secs);
            }
            None => {}
        }
        self.send_registration(client);
        let registrant = self.own_addresses.registrants.entry(client).or_default();
        let wait = if registrant.pending.is_some() {
            retransmit_after
        } else {
            registrant.next_at.saturating_sub(now).max(ms(1))
        };
        self.after(wait, Event::RegistrantWake { client });
    }

    /// Draws an address and a lifetime; zero ends the registration.
    fn draw_registration(&mut self, client: usize) -> (u128, u32) {
        let now = self.now;
        let valid_secs = self.rng_services.random_range(VALID_SECS);
        let registrant = self.own_addresses.registrants.entry(client).or_default();
        registrant.next_at = now + self.rng_services.random_range(PERIOD);
        registrant.registered.retain(|_, until| *until > now);
        let mine: Vec<u128> = registrant.registered.keys().copied().collect();
        if !mine.is_empty() && self.rng_services.random_bool(0.6) {
            let address = mine[self.rng_services.random_range(0..mine.len())];
            let ends = self.rng_services.random_bool(0.3);
            return (address, if ends { 0 } else { valid_secs });
        }
        let low = u16::try_from(client).expect("a run has fewer than 65,536 clients");
        let (group, host) = match self.rng_services.random_range(0..4) {
            0 => (0xa, low * 4 + self.rng_services.random_range(0..3)),
            1 => (0xb, self.rng_services.random_range(0..3)),
            _ => (0, POOLED_FROM + self.rng_services.random_range(0..POOLED)),
        };
        let subnet = if self.clients[client].plan.attachment.link() == "direct" {
            1
        } else {
            2
        };
        (
            Ipv6Addr::new(0x2001, 0xdb8, subnet, 0, 0, group, 0, host).to_bits(),
            valid_secs,
        )
    }

    fn start_registration(&mut self, client: usize, address: u128, valid_secs: u32) {
        let xid = self.rng_services.random();
        let message = inform(&self.clients[client].duid, xid, address, valid_secs)
            .expect("a registration is far below the limit");
        self.own_addresses
            .record_sent(self.now, client, address, valid_secs);
        trace!(
            self,
            "client {client} registers {} for {valid_secs} s",
            Ipv6Addr::from_bits(address)
        );
        let pending = Pending {
            xid,
            address,
            valid_secs,
            message,
            sent: 1,
        };
        self.own_addresses
            .registrants
            .entry(client)
            .or_default()
            .pending = Some(pending);
    }

    fn send_registration(&mut self, client: usize) {
        let pending = self
            .own_addresses
            .registrants
            .get(&client)
            .and_then(|registrant| registrant.pending.as_ref());
        if let Some((message, address)) = pending.map(|p| (p.message.clone(), p.address)) {
            self.client_datagram(client, message, Ipv6Addr::from_bits(address));
        }
    }

    /// Delivers an Addr-reg-reply to a client.
    pub(super) fn client_handle_registration_reply(
        &mut self,
        number: usize,
        slot: usize,
        bytes: &[u8],
    ) {
        let Ok(message) = ServerMessage::decode(bytes) else {
            self.fail(format!(
                "client {number} cannot read what frontend {slot} sent"
            ));
            return;
        };

        let now = self.now;
        let index = self.store.reference.applied();
        let Some(registrant) = self.own_addresses.registrants.get_mut(&number) else {
            return;
        };
        let matches = |p: &mut Pending| {
            message.transaction_id.0 == p.xid
                && message.client_id == Some(&self.clients[number].duid[..])
        };
        let Some(done) = registrant.pending.take_if(matches) else {
            return;
        };

        if message.options.first(opt::IA_ADDR)
            != Some(&ia_address(done.address, done.valid_secs)[..])
        {
            self.fail(format!(
                "SV-381: client {number} received a reply for a different address"
            ));
            return;
        }

        let known = registrant.registered.remove(&done.address).is_some();
        if done.valid_secs > 0 {
            registrant
                .registered
                .insert(done.address, now + secs(u64::from(done.valid_secs)));
        }
        match (known, done.valid_secs) {
            (_, 0) => self.counts.registrations_ended += 1,
            (true, _) => self.counts.registrations_refreshed += 1,
            (false, _) => self.counts.registrations_made += 1,
        }

        if let Some(last) = self
            .own_addresses
            .last_messages
            .get_mut(&done.address)
            .filter(|last| last.client == number)
        {
            last.answered = Some(index);
        }
    }

    /// Describes a registration, if any, that was acknowledged after the cluster settled but that the store does not
    /// reflect.
    pub(super) fn registration_mismatch(&self) -> Option<String> {
        let machine = &self.store.reference;
        let expired = machine
            .registrations_above(None)
            .find(|r| r.valid_until + Duration::from_nanos(SETTLES_WITHIN) < machine.time());
        if let Some(expired) = expired {
            return Some(format!(
                "an expired registration is still stored: {expired:?}"
            ));
        }
        self.own_addresses
            .last_messages
            .iter()
            .find_map(|(address, last)| {
                let settled = self
                    .healed_at
                    .is_some_and(|at| last.at > at + self.plan.settling_for);
                let alone = last
                    .before
                    .is_none_or(|before| before + SETTLES_WITHIN < last.at);
                let is_checked = settled && alone && last.at + SETTLES_WITHIN < self.now;
                let index = last.answered?;
                if !is_checked || self.is_shared(last.client) {
                    return None;
                }
                let unexpired =
                    last.at + secs(u64::from(last.valid_secs)) > self.now + SETTLES_WITHIN;
                let duid = &self.clients[last.client].duid;
                let stored = machine
                    .registration(*address)
                    .is_some_and(|r| r.duid.as_bytes() == duid);
                // A lease takes precedence, even if it has since ended.
                let leased = machine
                    .lease_covering(*address)
                    .is_some_and(|l| l.state != LeaseState::Free || l.version > index);
                let lost = unexpired && !stored && !leased;
                let kept = last.valid_secs == 0 && stored;
                let address = Ipv6Addr::from_bits(*address);
                (lost || kept).then(|| format!("{address}: {last:?}, stored: {stored}"))
            })
    }
}

/// The data of the IA Address option.
fn ia_address(address: u128, valid_secs: u32) -> Vec<u8> {
    let half = (valid_secs / 2).to_be_bytes();
    [&address.to_be_bytes()[..], &half, &valid_secs.to_be_bytes()].concat()
}

fn inform(
    duid: &[u8],
    xid: [u8; 3],
    address: u128,
    valid_secs: u32,
) -> Result<Vec<u8>, EncodeError> {
    let mut out = Vec::new();
    let mut w = Writer::new(&mut out, 512);
    w.message(msg::ADDR_REG_INFORM, TransactionId(xid))?;
    w.option(opt::CLIENT_ID, duid)?;
    w.option(opt::IA_ADDR, &ia_address(address, valid_secs))?;
    w.finish()?;
    Ok(out)
}
