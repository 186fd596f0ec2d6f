//! Visitors are relayed clients that stay for a few seconds, then release their address, decline it or disappear.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use leasehold_frontend::io::clock::now;
use leasehold_frontend_core::codec::encode::Writer;
use leasehold_frontend_core::codec::reply::ServerMessage;
use leasehold_load::client::{Behaviour, Client, Phase, ResponseOutcome};
use leasehold_load::message::{ClientDuid, MESSAGE_LEN_MAX};
use leasehold_load::validation::Fault;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::network::is_reservable;
use super::provider::{Provider, level, router_at};
use crate::dhcp::{Message, Relay, kind};
use crate::netns::{Lab, Side};

/// Embedded in their DUIDs to distinguish them from other generated clients.
pub(super) const RUN: u32 = 3;
/// They arrive round-robin, so each returns every 30 seconds.
pub(super) const VISITORS: u32 = 150;
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(200);
const BEHAVIOUR: Behaviour = Behaviour {
    addresses: true,
    prefixes: false,
    rapid_commit: false,
    renew_after: None,
};

/// The DUID of a visitor's first router in hex, unless that has the factory DUID.
pub(super) fn duid(visitor: u32) -> String {
    crate::failures::checker::hex(ClientDuid::new(RUN, visitor).as_bytes())
}

/// The thread that runs the visitors. Dropping this stops it.
pub(super) struct Visitors {
    stopping: Arc<AtomicBool>,
    skipped: Arc<AtomicU64>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Visitors {
    pub(super) fn start(lab: &Lab, seed: u64, provider: Provider) -> Result<Self> {
        let mut link = Link {
            relay: Relay::in_lab(lab, Ipv6Addr::UNSPECIFIED, &[Side::A, Side::B])?,
            provider,
            routers: (0..VISITORS).collect(),
            visits: BTreeMap::new(),
            skipped: Arc::default(),
        };
        let skipped = Arc::clone(&link.skipped);
        let stopping = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&stopping);
        Ok(Self {
            stopping,
            skipped,
            thread: Some(std::thread::spawn(move || link.run(seed, &seen))),
        })
    }

    /// The number of Renews since the last call whose Reply had another lease and omitted the renewed one.
    pub(super) fn take_skipped(&self) -> u64 {
        self.skipped.swap(0, Ordering::Relaxed)
    }

    /// Stops the visitors. Fails if any received an incorrect response.
    pub(super) fn stop(mut self) -> Result<()> {
        let thread = self.thread.take();
        drop(self);
        thread.map_or(Ok(()), |thread| {
            thread
                .join()
                .map_err(|_| anyhow!("the visitors panicked"))?
        })
    }
}

impl Drop for Visitors {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Relaxed);
    }
}

struct Visit {
    client: Client,
    until: LocalTime,
    /// The type of its final message, or `None` to leave silently.
    last_message: Option<u8>,
    /// The router is unplugged at the end, and a new one takes over while its lease lasts.
    is_replaced: bool,
}

struct Link {
    relay: Relay,
    provider: Provider,
    /// The current router of each visitor.
    routers: Vec<u32>,
    /// By router.
    visits: BTreeMap<u32, Visit>,
    skipped: Arc<AtomicU64>,
}

impl Link {
    fn run(&mut self, seed: u64, stopping: &AtomicBool) -> Result<()> {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut number = 0;
        let mut next_at = now();
        while !stopping.load(Ordering::Relaxed) {
            if now() >= next_at {
                number = (number + 1) % VISITORS;
                next_at = next_at + ARRIVAL_INTERVAL;
                self.arrive(self.routers[number as usize], &mut rng);
            }

            let ended = Vec::from_iter(self.visits.extract_if(.., |_, visit| !visit.advance()));
            for (router, visit) in ended {
                if visit.is_replaced {
                    self.arrive(router + VISITORS, &mut rng);
                }
            }

            self.send()?;
            self.receive()?;
        }
        Ok(())
    }

    fn arrive(&mut self, router: u32, rng: &mut SmallRng) {
        let mut client = Client::new(self.provider.duid_of(router), 1, &BEHAVIOUR, rng.random());
        client.start(now());

        let until = now() + Duration::from_millis(rng.random_range(100..6000));
        let is_replaced = self.provider.replaces_routers && rng.random_ratio(1, 8);
        let last_message = match rng.random_range(0..8) {
            _ if is_replaced => None,
            0 => None,
            1 => Some(kind::DECLINE),
            _ => Some(kind::RELEASE),
        };

        self.routers[(router % VISITORS) as usize] = router;
        self.visits.insert(
            router,
            Visit {
                client,
                until,
                last_message,
                is_replaced,
            },
        );
    }

    fn send(&mut self) -> Result<()> {
        let mut inner = Vec::new();
        for (router, visit) in &mut self.visits {
            visit.client.poll(
                now(),
                &BEHAVIOUR,
                &mut Writer::new(&mut inner, MESSAGE_LEN_MAX),
            )?;
            let Some(kind) = inner.first_mut() else {
                continue;
            };
            // A Decline differs from a Release only in its type.
            if let (kind::RELEASE, Some(last)) = (*kind, visit.last_message) {
                *kind = last;
            }
            self.relay
                .forward(&level(*router), &Message::from_bytes(&inner))?;
        }
        Ok(())
    }

    fn receive(&mut self) -> Result<()> {
        let Some(response) = self.relay.receive(Duration::from_millis(20))? else {
            return Ok(());
        };
        let answer = ServerMessage::decode(&response.bytes);
        let answer = answer.map_err(|why| anyhow!("a visitor cannot read its answer: {why:?}"))?;
        let number = response.peer().and_then(router_at);
        if let Some(visit) = number.and_then(|number| self.visits.get_mut(&number))
            && let phase = visit.client.phase()
            && let ResponseOutcome::Invalid(fault) =
                visit
                    .client
                    .handle(now(), &BEHAVIOUR, &answer, &mut Vec::new())
        {
            ensure!(
                fault == Fault::LeaseIgnored,
                "a visitor got a wrong answer: {fault:?}"
            );
            // A Reply to a Rebind may omit an unrecorded lease (SV-344). A disconnected frontend assigns a host its
            // fixed lease, but cannot know whether the host still owns another one (R7).
            let assigned: Vec<Prefix> = answer
                .ias
                .iter()
                .flat_map(|ia| ia.leases())
                .map(|lease| Prefix::address(lease.bits))
                .collect();
            println!(
                "    router {number:?}, {phase:?}, got {assigned:?} but a listed lease was omitted"
            );
            let is_explained = phase == Phase::Rebinding || assigned.into_iter().any(is_reservable);
            self.skipped
                .fetch_add(u64::from(!is_explained), Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Visit {
    /// Starts the release once the visit is over. Returns false when the client has left.
    fn advance(&mut self) -> bool {
        if now() < self.until {
            return true;
        }
        if self.client.phase() == Phase::Bound && self.last_message.is_some() {
            self.client.release(now());
        }
        self.client.phase() == Phase::Releasing
    }
}
