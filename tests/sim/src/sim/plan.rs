//! The settings of one run: a network, its clients, the faults, and what operators do, all drawn from a seed.
//!
//! A plan determines a run completely: the same plan gives the same run.

use super::client::{Attachment, ClientPlan};
use super::clock::{Nanos, nanos, secs};
use super::faults::Fault;
use super::hosts::HostEdit;
use super::networks::{Spans, draw_network, frontends};
use super::odd::Oddity;
use super::sabotaged::Sabotage;
use super::services::Services;
use leasehold_frontend::engine::Limits;
use leasehold_proto::sabotage::Mechanism;
use leasehold_proto::v1;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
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
    /// The autonomy of the address pools never ends. Only proofs and operators can end that of a session that is gone.
    Unlimited,
    /// Leases that never expire, once the store has acknowledged that (FO-410).
    Infinite,
    /// Replies wait for the commit, for a limited time.
    CommitWait,
    /// Three frontends, whose relationships are left to the store.
    Auto,
}

impl Flavour {
    /// All of them.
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

/// What operators do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    /// Nothing.
    Quiet,
    /// Drains frontends, changes the configuration, and declares down only what is dead.
    Sound,
    /// As `Sound`, but also declares down frontends that are only cut off. This is an override, and is judged
    /// separately.
    Mistaken,
}

/// A step of a run that was written by hand.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    /// A fault begins.
    Break(Fault),
    /// A fault ends.
    Mend(Fault),
    /// Every client does this.
    Clients(Act),
    /// An operator edits hosts.
    Host(HostEdit),
    /// An operator imports the old server's leases once more.
    ImportAgain,
    /// An operator ends a lease, or orders or lifts a quarantine.
    Quarantine {
        /// From this the order is drawn.
        seed: u64,
    },
    /// An operator gives all pools this autonomy.
    Autonomy {
        /// In seconds.
        secs: u64,
    },
}

/// What clients do in a run that was written by hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Act {
    /// Every client releases its leases.
    Release,
    /// The state of every client's machine is saved.
    Remember,
    /// Every client is rolled back to its saved state.
    RollBack,
}

/// One run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed from which everything is drawn.
    pub seed: u64,
    /// The kind of network.
    pub flavour: Flavour,
    /// What operators do.
    pub operator: Operator,
    pub(super) sabotage: Sabotage,
    /// The mechanisms that are switched off in the cores.
    pub(super) off: Vec<Mechanism>,
    pub(super) network: v1::Network,
    pub(super) frontends: Vec<&'static str>,
    /// The number of store nodes: 3 or 5.
    pub(super) nodes: usize,
    /// How many leases one part of a load has.
    pub(super) load_piece_len: usize,
    /// Whether frontends show the proof of their machine's lock (R6).
    pub(super) host_proofs: bool,
    pub(super) clients: Vec<ClientPlan>,
    /// Over how many ports the clients behind relays are spread.
    pub(super) ports: usize,
    /// Whether clients begin with leases of another server.
    pub(super) moves_in: bool,
    pub(super) services: Services,
    pub(super) rho_ppm: u32,
    /// How long faults occur.
    pub(super) faults_for: Nanos,
    /// How long the run goes on after the faults.
    pub(super) healing_for: Nanos,
    /// This long after the faults, every client must keep its leases.
    pub(super) settling_for: Nanos,
    /// Mean time between two faults; 0: no faults.
    pub(super) fault_gap: Nanos,
    /// The probabilities that a datagram is lost, repeated or slow while there is no other fault.
    pub(super) weather: (f64, f64, f64),
    /// There are so many more addresses than clients that every client gets one in the end.
    pub(super) all_can_be_content: bool,
    /// Whatever fault occurs in this plan, a client that renews is answered in time.
    pub(super) never_silent: bool,
    /// There are enough addresses for every client even if a frontend reports that it has none.
    pub(super) room_is_certain: bool,
    /// At most this many updates are in one batch.
    pub(super) updates_per_batch_max: usize,
    /// The probability that a process is stopped between computing Replies and sending them.
    pub(super) held_up: f64,
    /// Whether client messages to a process stopped in this way are lost.
    pub(super) deaf_while_held_up: bool,
    /// How long a superseded process goes on serving known leases.
    pub(super) lingering: Range<Nanos>,
    /// The steps of a run that was written by hand, each with its time.
    pub(super) script: Vec<(Nanos, Step)>,
}

impl Plan {
    /// The run of a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let at = usize::try_from(seed % Flavour::ALL.len() as u64).expect("a remainder of a small number");
        Self::of(seed, Flavour::ALL[at], Sabotage::None)
            .with_services()
            .with_losses()
            .with_hosts()
            .with_forgetting()
            .with_caching()
            .with_moving()
    }

    /// In one of four runs, a Renew at T1 is still within the pools' `cache_threshold`.
    fn with_caching(mut self) -> Self {
        let threshold = SmallRng::seed_from_u64(self.seed ^ 0x6361_6368).random_bool(0.25).then_some(550);
        self.network.pools.iter_mut().for_each(|pool| pool.cache_permille = threshold);
        self
    }

    /// In half of the runs, pools keep only a few free leases.
    fn with_forgetting(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ 0x666f_7267);
        let kept = rng.random_bool(0.5).then(|| rng.random_range(1..6));
        self.network.pools.iter_mut().for_each(|pool| pool.free_leases_kept = kept);
        self
    }

    /// In one of four runs, the store is lost for good once, early enough for the wait to end within the run. Where
    /// autonomy or leases are without end, so is the wait.
    fn with_losses(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ 0x6c6f_7373);
        let ends = !matches!(self.flavour, Flavour::Unlimited | Flavour::Infinite);
        if ends && rng.random_bool(0.25) {
            let at = rng.random_range(secs(60)..self.faults_for);
            self.script.push((at, Step::Break(Fault::StoreLost)));
        }
        self
    }

    /// The run of a seed with this kind of network and this sabotage.
    #[must_use]
    pub fn of(seed: u64, flavour: Flavour, sabotage: Sabotage) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let spans = Spans::draw(&mut rng, flavour);
        let clients = draw_clients(&mut rng, flavour, sabotage);
        let settling_for = nanos(spans.settling());
        let crowded = flavour == Flavour::Crowd;
        let mut plan = Self {
            seed,
            flavour,
            operator: [Operator::Quiet, Operator::Sound, Operator::Sound, Operator::Mistaken]
                [rng.random_range(0..4)],
            sabotage,
            off: Vec::new(),
            updates_per_batch_max: Limits::default().updates_per_batch_max,
            held_up: 0.002,
            deaf_while_held_up: false,
            lingering: 0..secs(60),
            never_silent: false,
            room_is_certain: false,
            network: draw_network(&mut rng, flavour, &spans, &clients),
            frontends: frontends(flavour),
            nodes: [3, 3, 5][rng.random_range(0..3)],
            load_piece_len: [1, 5, 50][rng.random_range(0..3)],
            host_proofs: rng.random_bool(0.5),
            clients,
            ports: 1,
            moves_in: false,
            services: Services::default(),
            rho_ppm: 1000,
            faults_for: if crowded {
                secs(rng.random_range(300..600))
            } else {
                secs(rng.random_range(900..3600))
            },
            healing_for: settling_for + secs(300),
            settling_for,
            fault_gap: if crowded { secs(rng.random_range(20..60)) } else { secs(rng.random_range(5..120)) },
            weather: (rng.random_range(0.0..0.1), rng.random_range(0.0..0.1), rng.random_range(0.0..0.1)),
            all_can_be_content: !matches!(
                flavour,
                Flavour::Scarce | Flavour::Single | Flavour::Unlimited | Flavour::Infinite
            ),
            script: Vec::new(),
        };
        if sabotage != Sabotage::None {
            plan.operator = Operator::Quiet;
        }
        if matches!(sabotage, Sabotage::RogueFrontend | Sabotage::RogueUpdates | Sabotage::SlowClientClocks) {
            // The damage must appear without faults.
            plan.fault_gap = 0;
        }
        plan
    }

    /// The same network and clients, without faults and without operators.
    #[must_use]
    pub fn without_faults(mut self) -> Self {
        self.fault_gap = 0;
        self.weather = (0.0, 0.0, 0.0);
        self.operator = Operator::Quiet;
        self.clients.iter_mut().for_each(|c| c.oddity = Oddity::None);
        self
    }

    /// The same plan with a mechanism of the cores switched off. Only a build with the feature `sabotage` can run it.
    #[must_use]
    pub fn without(mut self, mechanism: Mechanism) -> Self {
        self.off.push(mechanism);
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
        // With a sabotage, no client is odd, so that only the sabotage can cause a violation.
        return clients;
    }
    for number in 0..clients.len() {
        let oddity = match rng.random_range(0..20) {
            0 | 1 => Oddity::RollsBack,
            2 => Oddity::NoElapsedTime,
            3 => Oddity::ReleasesLate,
            // A clone copies an earlier client that is not a clone itself.
            4 if number > 0 => match clients[..number].iter().rposition(|c| !c.oddity.is_clone()) {
                Some(of) => Oddity::CloneOf(of),
                None => Oddity::None,
            },
            _ => Oddity::None,
        };
        if let Oddity::CloneOf(of) = oddity {
            // The clone is the same machine a second time, so it wants the same leases on the same link.
            clients[number] = ClientPlan { oddity, ..clients[of].clone() };
        } else {
            clients[number].oddity = oddity;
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
        restless: match flavour {
            Flavour::Crowd => rng.random_range(0..6),
            _ => rng.random_range(0..25),
        },
        oddity: Oddity::None,
        accepts_reconfigure: false,
        registers: false,
    }
}
