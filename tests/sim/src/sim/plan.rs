//! The configuration of a run, generated from a seed: network, clients, faults and operator behaviour.
//!
//! A plan fully determines its run.

use super::client::{Attachment, ClientPlan};
use super::clock::{Nanos, nanos, secs};
use super::disasters::DisasterPlan;
use super::faults::Fault;
use super::hosts::HostEdit;
use super::networks::{Durations, draw_network, frontends};
use super::quirks::Quirk;
use super::sabotage::Sabotage;
use super::services::Services;
use super::subscribers::{AccessChange, AccessPlan};
use super::waiting::WaitPlan;
use leasehold_frontend_core::engine::Limits;
use leasehold_proto::sabotage::Mechanism;
use leasehold_proto::v1;
use leasehold_store_core::machine::FORMAT_PREVIOUS_RELEASE;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::ops::Range;

/// The kinds of networks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flavour {
    /// Enough addresses for everyone; hot standby.
    Roomy,
    /// More clients than addresses, so that addresses often go from client to client.
    Scarce,
    /// Buckets split between the partners.
    Balanced,
    /// A frontend answers each message that it gets.
    Any,
    /// A large address pool: MCLT is the valid lifetime.
    Large,
    /// Three frontends, two relationships with one partner in both; both on the link of direct clients.
    Three,
    /// Pools of one address and one prefix (FO-211).
    Single,
    /// Three primaries share one standby (m-to-1): three relationships on each link.
    Shared,
    /// Two pairs, both on each link.
    Pairs,
    /// A pair, and a frontend without a partner.
    Alone,
    /// Hundreds of clients, five frontends, three relationships.
    Crowd,
    /// Address pools have unlimited autonomy. Only a proof or an operator can end it for a terminated session.
    Unlimited,
    /// Leases that never expire, once the store has acknowledged that (FO-410).
    Infinite,
    /// Replies wait for the commit, for a limited time.
    CommitWait,
    /// Three frontends under `[auto]`.
    Auto,
}

impl Flavour {
    pub const ALL: [Self; 15] = [
        Self::Roomy,
        Self::Scarce,
        Self::Balanced,
        Self::Any,
        Self::Large,
        Self::Three,
        Self::Single,
        Self::Shared,
        Self::Pairs,
        Self::Alone,
        Self::Crowd,
        Self::Unlimited,
        Self::Infinite,
        Self::CommitWait,
        Self::Auto,
    ];
}

/// Operator behaviour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    /// Does nothing.
    Quiet,
    /// Drains frontends, changes the configuration, and declares only stopped frontends down.
    Careful,
    /// Like `Careful`, but also declares disconnected frontends down. The effects of this override are checked
    /// separately.
    Mistaken,
}

/// A step of a scripted run.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    /// A fault begins.
    Inject(Fault),
    /// A fault ends.
    Clear(Fault),
    /// Every client does this.
    Clients(ClientAction),
    /// A client releases its leases and does not return.
    Leave { client: usize },
    /// An operator edits hosts.
    Host(HostEdit),
    /// A subscriber or the provider changes something.
    Access(AccessChange),
    /// An operator takes a backup and disk snapshots.
    Backup,
    /// An operator imports the old server's leases once more.
    ImportAgain,
    /// An operator ends a lease, or orders or lifts a quarantine.
    Quarantine {
        /// Determines the action and the lease.
        seed: u64,
    },
    /// An operator sets the autonomy of all pools.
    Autonomy { secs: u64 },
}

/// A client action in a scripted run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientAction {
    /// Every client releases its leases.
    Release,
    /// The state of every client's machine is saved.
    Save,
    /// Every client is rolled back to its saved state.
    RollBack,
}

/// The configuration of one run.
#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    /// The kind of network.
    pub flavour: Flavour,
    pub operator: Operator,
    pub(super) sabotage: Sabotage,
    /// The mechanisms that are switched off in the cores.
    pub(super) disabled: Vec<Mechanism>,
    pub(super) network: v1::Network,
    pub(super) frontends: Vec<&'static str>,
    /// The number of store nodes: 2, 3 or 5.
    pub(super) nodes: usize,
    /// Leases per chunk when a frontend loads its state.
    pub(super) load_chunk_len: usize,
    /// Whether frontends present same-host proofs (R6).
    pub(super) host_proofs: bool,
    /// Whether frontends keep a journal and a working set (R12). They then present proofs too.
    pub(super) journals: bool,
    pub(super) clients: Vec<ClientPlan>,
    /// No client starts before this time.
    pub(super) clients_from: Nanos,
    /// The number of ports across which relayed clients are spread.
    pub(super) ports: usize,
    /// Whether clients start with another server's leases.
    pub(super) migrates: bool,
    pub(super) access: AccessPlan,
    /// Until this time, the leader writes `old_format`.
    pub(super) upgrade_at: Nanos,
    pub(super) old_format: u32,
    pub(super) services: Services,
    pub(super) disasters: DisasterPlan,
    /// Set in the runs that measure waiting.
    pub(super) waiting: Option<WaitPlan>,
    pub(super) rho_ppm: u32,
    /// Length of the fault phase.
    pub(super) faults_for: Nanos,
    /// How long the run continues after the fault phase.
    pub(super) healing_for: Nanos,
    /// Time after the fault phase from which every client must keep its leases.
    pub(super) settling_for: Nanos,
    /// Mean time between two faults; 0: no faults.
    pub(super) fault_gap: Nanos,
    /// Baseline probabilities that a datagram is lost, duplicated or delayed.
    pub(super) network_conditions: (f64, f64, f64),
    /// The pools are large enough for every client to have a lease at the end.
    pub(super) all_can_be_served: bool,
    /// Renewals must be answered in time despite this plan's faults.
    pub(super) never_silent: bool,
    /// There are enough addresses for every client even if a frontend reports that it has none.
    pub(super) room_is_certain: bool,
    pub(super) updates_per_batch_max: usize,
    /// The probability that a process stalls between computing and sending Replies.
    pub(super) send_stall_probability: f64,
    /// Whether client messages are lost during such a stall.
    pub(super) drop_while_stalled: bool,
    /// How long a superseded process keeps serving known leases.
    pub(super) lingering: Range<Nanos>,
    /// Scripted steps and their times.
    pub(super) script: Vec<(Nanos, Step)>,
}

impl Plan {
    /// Generates the plan for a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let at = usize::try_from(seed % Flavour::ALL.len() as u64)
            .expect("a remainder of a small number");
        Self::new(seed, Flavour::ALL[at], Sabotage::None)
            .with_services()
            .with_store_loss()
            .with_hosts()
            .with_free_lease_limit()
            .with_caching()
            .with_migration()
            .with_journals()
            .with_upgrade()
    }

    /// In one run in four, the log's format is raised during the faults.
    fn with_upgrade(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ 0x7570_6772);
        if rng.random_bool(0.25) {
            self.upgrade_at = rng.random_range(0..self.faults_for);
        }
        self
    }

    /// In one run in four, a Renew at T1 is still within the pools' `cache_threshold`.
    pub(super) fn with_caching(mut self) -> Self {
        let threshold = SmallRng::seed_from_u64(self.seed ^ 0x6361_6368)
            .random_bool(0.25)
            .then_some(550);
        for pool in &mut self.network.pools {
            pool.cache_permille = threshold;
        }
        self
    }

    /// In half of the runs, pools keep only a few free leases.
    pub(super) fn with_free_lease_limit(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ 0x666f_7267);
        let kept = rng.random_bool(0.5).then(|| rng.random_range(1..6));
        for pool in &mut self.network.pools {
            pool.free_leases_kept = kept;
        }
        self
    }

    /// Adds a restore from a complete export to one run in six, and disasters to one in three. Skipped if autonomy or
    /// leases are unlimited, because the wait after a restore would be too.
    pub(super) fn with_store_loss(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ 0x6c6f_7373);
        let is_finite = !matches!(self.flavour, Flavour::Unlimited | Flavour::Infinite);
        if is_finite && rng.random_ratio(1, 6) {
            let at = rng.random_range(secs(60)..self.faults_for);
            self.script.push((at, Step::Inject(Fault::StoreLost)));
        } else if is_finite && rng.random_bool(0.4) {
            return self.with_disasters();
        }
        self
    }

    /// Generates the plan for a seed, with the given flavour and sabotage.
    #[must_use]
    pub fn new(seed: u64, flavour: Flavour, sabotage: Sabotage) -> Self {
        Self::with_clients(seed, flavour, sabotage, |rng| {
            draw_clients(rng, flavour, sabotage)
        })
    }

    /// Like [`Plan::new`], with pools that fit the clients that `draw` returns.
    pub(super) fn with_clients(
        seed: u64,
        flavour: Flavour,
        sabotage: Sabotage,
        draw: impl FnOnce(&mut SmallRng) -> Vec<ClientPlan>,
    ) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let durations = Durations::draw(&mut rng, flavour);
        let clients = draw(&mut rng);
        let settling_for = nanos(durations.settling());
        let crowded = flavour == Flavour::Crowd;
        let mut plan = Self {
            seed,
            flavour,
            operator: [
                Operator::Quiet,
                Operator::Careful,
                Operator::Careful,
                Operator::Mistaken,
            ][rng.random_range(0..4)],
            sabotage,
            disabled: Vec::new(),
            updates_per_batch_max: Limits::default().updates_per_batch_max,
            send_stall_probability: 0.002,
            drop_while_stalled: false,
            lingering: 0..secs(60),
            never_silent: false,
            room_is_certain: false,
            network: draw_network(&mut rng, flavour, &durations, &clients),
            frontends: frontends(flavour),
            nodes: [3, 3, 5][rng.random_range(0..3)],
            load_chunk_len: [1, 5, 50][rng.random_range(0..3)],
            host_proofs: rng.random_bool(0.5),
            journals: false,
            clients,
            clients_from: secs(1),
            ports: 1,
            migrates: false,
            access: AccessPlan::default(),
            upgrade_at: 0,
            old_format: FORMAT_PREVIOUS_RELEASE,
            services: Services::default(),
            disasters: DisasterPlan::default(),
            waiting: None,
            rho_ppm: 1000,
            faults_for: if crowded {
                secs(rng.random_range(300..600))
            } else {
                secs(rng.random_range(900..3600))
            },
            healing_for: settling_for + secs(300),
            settling_for,
            fault_gap: if crowded {
                secs(rng.random_range(20..60))
            } else {
                secs(rng.random_range(5..120))
            },
            network_conditions: (
                rng.random_range(0.0..0.1),
                rng.random_range(0.0..0.1),
                rng.random_range(0.0..0.1),
            ),
            all_can_be_served: !matches!(
                flavour,
                Flavour::Scarce | Flavour::Single | Flavour::Unlimited | Flavour::Infinite
            ),
            script: Vec::new(),
        };
        if sabotage != Sabotage::None {
            plan.operator = Operator::Quiet;
        }
        if matches!(
            sabotage,
            Sabotage::RogueFrontend | Sabotage::RogueUpdates | Sabotage::SlowClientClocks
        ) {
            // The violation must appear without faults.
            plan.fault_gap = 0;
        }
        plan
    }

    /// The same network and clients, without faults and without operators.
    #[must_use]
    pub fn without_faults(mut self) -> Self {
        self.fault_gap = 0;
        self.network_conditions = (0.0, 0.0, 0.0);
        self.operator = Operator::Quiet;
        for c in &mut self.clients {
            c.quirk = Quirk::None;
        }
        self
    }

    /// The same plan with a mechanism of the cores switched off. Only a build with the feature `sabotage` can run it.
    #[must_use]
    pub fn without(mut self, mechanism: Mechanism) -> Self {
        self.disabled.push(mechanism);
        self
    }

    /// Clients start once the frontends are serving, and no frontend stalls. Otherwise clients retransmit, and several
    /// servers may answer.
    #[must_use]
    pub fn without_delays(mut self) -> Self {
        self.clients_from = secs(5);
        self.send_stall_probability = 0.0;
        self
    }

    /// The same plan with other operators.
    #[must_use]
    pub fn with_operator(mut self, operator: Operator) -> Self {
        self.operator = operator;
        self
    }
}

fn draw_clients(rng: &mut SmallRng, flavour: Flavour, sabotage: Sabotage) -> Vec<ClientPlan> {
    let count = match flavour {
        Flavour::Crowd => rng.random_range(200..300),
        Flavour::Single => rng.random_range(2..7),
        _ => rng.random_range(6..30),
    };
    let mut clients: Vec<ClientPlan> = (0..count).map(|_| draw_client(rng, flavour)).collect();
    if sabotage != Sabotage::None {
        // No quirks under sabotage, so that only the sabotage can cause a violation.
        return clients;
    }
    for number in 0..clients.len() {
        let quirk = match rng.random_range(0..20) {
            0 | 1 => Quirk::RollsBack,
            2 => Quirk::NoElapsedTime,
            3 => Quirk::ReleasesLate,
            // A clone copies an earlier client that is not a clone itself.
            4 if number > 0 => match clients[..number].iter().rposition(|c| !c.quirk.is_clone()) {
                Some(original) => Quirk::CloneOf(original),
                None => Quirk::None,
            },
            _ => Quirk::None,
        };
        if let Quirk::CloneOf(original) = quirk {
            // A clone is a copy of the same machine, so it requests the same IAs on the same link.
            clients[number] = ClientPlan {
                quirk,
                ..clients[original].clone()
            };
        } else {
            clients[number].quirk = quirk;
        }
    }
    clients
}

fn draw_client(rng: &mut SmallRng, flavour: Flavour) -> ClientPlan {
    let (addresses, prefixes) = [(1, 0), (1, 0), (1, 1), (0, 1), (2, 0)][rng.random_range(0..5)];
    ClientPlan {
        attachment: match rng.random_range(0..4) {
            0 | 1 => Attachment::Direct,
            2 => Attachment::Relayed(1),
            _ => Attachment::Relayed(2),
        },
        addresses,
        prefixes,
        rapid_commit: rng.random_bool(0.3),
        churn_percent: match flavour {
            Flavour::Crowd => rng.random_range(0..6),
            _ => rng.random_range(0..25),
        },
        quirk: Quirk::None,
        accepts_reconfigure: false,
        registers: false,
    }
}
