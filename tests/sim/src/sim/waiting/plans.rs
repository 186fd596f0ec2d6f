//! Plans with a single fault. Durations, the layout of frontends and the times of events are drawn from the seed.

use super::PROMPTLY;
use super::bounds::{Bounds, PoolSettings, Settings};
use crate::sim::changes::bound;
use crate::sim::client::{Attachment, ClientPlan};
use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::directed::cut;
use crate::sim::disasters::Disaster;
use crate::sim::faults::Fault;
use crate::sim::frontend::MachineFault;
use crate::sim::plan::{Flavour, Plan, Step};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// The size of the scarce pool.
const ADDRESSES: u32 = 32;
/// The clients of each link that have a lease before the fault. On the direct link, half of them leave.
const RESIDENTS: usize = 8;
/// The clients that arrive on the relayed link during the fault.
const LATECOMERS: usize = 10;
/// By this time the residents have their leases.
const WARMED_UP: Nanos = secs(70);

/// The faults whose cost the manual states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    None,
    /// A frontend stops cleanly and starts again.
    CleanRestart,
    /// A frontend's process is killed, and restarts on the same machine.
    ProcessCrash,
    /// The same, but it has no journal.
    CrashWithoutJournal,
    /// A frontend's machine loses power.
    Reboot,
    /// A frontend is replaced by another machine.
    MachineLost,
    /// All frontends and store nodes lose power.
    PowerCut,
    /// A frontend is partitioned from the store.
    Partition,
    /// The store's leader crashes.
    LeaderCrash,
    /// All store nodes are down.
    StoreOutage,
    /// The store is restored from a backup, and all frontends kept running.
    Handover,
    /// The store is restored from a backup, and no frontend kept running.
    Restore,
    /// The same, where the relayed link's pool is a whole /64.
    RestoreOfSlash64,
}

impl FaultKind {
    pub const ALL: [Self; 13] = [
        Self::None,
        Self::CleanRestart,
        Self::ProcessCrash,
        Self::CrashWithoutJournal,
        Self::Reboot,
        Self::MachineLost,
        Self::PowerCut,
        Self::Partition,
        Self::LeaderCrash,
        Self::StoreOutage,
        Self::Handover,
        Self::Restore,
        Self::RestoreOfSlash64,
    ];

    fn draw_outage(self, rng: &mut SmallRng) -> Nanos {
        match self {
            Self::None | Self::LeaderCrash => 0,
            // The longest that the simulation takes to restart a process that has exited.
            Self::CleanRestart => secs(5),
            // Often longer than autonomy.
            Self::Partition | Self::StoreOutage => rng.random_range(secs(10)..secs(200)),
            _ => rng.random_range(secs(1)..secs(30)),
        }
    }
}

#[derive(Debug, Clone)]
pub(in crate::sim) struct WaitPlan {
    pub(super) kind: FaultKind,
    pub(super) fault_at: Nanos,
    pub(super) settings: Settings,
    pub(super) bounds: Bounds,
    pub(super) scarce_addresses: Vec<Prefix>,
    /// The clients that are not there from the start, and when they arrive.
    pub(super) arrivals: Vec<(usize, Nanos)>,
}

impl Plan {
    /// Three consecutive seeds have the same kind of fault.
    #[must_use]
    pub fn one_fault(seed: u64) -> Self {
        let at = usize::try_from(seed / 3 % FaultKind::ALL.len() as u64)
            .expect("a remainder of a small number");
        Self::with_one_fault(seed, FaultKind::ALL[at])
    }

    /// Consecutive seeds cover a hot standby pair, a load-balancing pair and a frontend without a partner.
    #[must_use]
    pub fn with_one_fault(seed: u64, kind: FaultKind) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x7761_6974);
        let flavour = if seed % 3 == 1 {
            Flavour::Balanced
        } else {
            Flavour::Roomy
        };
        let mut plan = Self::quiet(seed, flavour).without_delays();
        let settings = Settings {
            scarce: draw_pool_settings(&mut rng),
            roomy: draw_pool_settings(&mut rng),
            has_partner: seed % 3 != 2,
            outage: kind.draw_outage(&mut rng),
        };
        let fault_at = WARMED_UP + rng.random_range(0..secs(30));
        let scarce_addresses = plan.set_pools(kind, &settings, rng.random());
        let arrivals = plan.set_clients(fault_at, settings.outage, &mut rng);
        plan.add_fault(kind, fault_at, fault_at + settings.outage);

        // A Release is sent only once, so all frontends must be running and have noticed the fault.
        let keeps_running = matches!(kind, FaultKind::Partition | FaultKind::StoreOutage);
        let leave_at = fault_at
            + if keeps_running {
                secs(8)
            } else {
                settings.outage + PROMPTLY
            };
        plan.script
            .extend((0..RESIDENTS / 2).map(|client| (leave_at, Step::Leave { client })));

        let bounds = settings.bounds(kind);
        plan.faults_for = fault_at + settings.outage + 2 * PROMPTLY;
        plan.settling_for = bounds.waits.all().into_iter().fold(secs(30), Ord::max) + PROMPTLY;
        plan.healing_for = plan.settling_for;
        plan.all_can_be_served = false;
        plan.waiting = Some(WaitPlan {
            kind,
            fault_at,
            settings,
            bounds,
            scarce_addresses,
            arrivals,
        });
        plan
    }

    /// The same run, held to the bounds of another kind of fault.
    #[must_use]
    pub fn with_bounds_of(mut self, kind: FaultKind) -> Self {
        if let Some(waiting) = &mut self.waiting {
            waiting.bounds = waiting.settings.bounds(kind);
        }
        self
    }

    /// Leaves one pool on each link, and returns the addresses or prefixes of the scarce one.
    fn set_pools(&mut self, kind: FaultKind, settings: &Settings, delegates: bool) -> Vec<Prefix> {
        let network = &mut self.network;
        let is_prefix_pool = |pool: &v1::Pool| pool.kind() == v1::IaKind::Pd;
        network
            .pools
            .retain(|pool| is_prefix_pool(pool) == (delegates && pool.link == "direct"));
        network.relationships[0].pools =
            network.pools.iter().map(|pool| pool.name.clone()).collect();
        if !settings.has_partner {
            network.relationships[0].secondary.clear();
            self.frontends.truncate(1);
        }
        let [scarce, roomy] = &mut network.pools[..] else {
            unreachable!("there are two links")
        };
        set_durations(scarce, settings.scarce);
        set_durations(roomy, settings.roomy);

        let first = bound(&roomy.first) >> 64 << 64;
        let host_bits = if kind == FaultKind::RestoreOfSlash64 {
            64
        } else {
            40
        };
        roomy.first = first.to_be_bytes().to_vec();
        roomy.last = (first + (1 << host_bits) - 1).to_be_bytes().to_vec();
        // One range is enough for all clients, so no reserve runs out.
        roomy.range_bits = Some(6);

        let first = bound(&scarce.first);
        let length = scarce.length_bits;
        let start_of = |slot: u32| first + (u128::from(slot) << (128 - length));
        scarce.last = start_of(ADDRESSES - 1).to_be_bytes().to_vec();
        (0..ADDRESSES)
            .map(|slot| Prefix::new(start_of(slot), length).expect("the pool is aligned"))
            .collect()
    }

    /// Returns the arrivals. The residents of the direct link come first.
    fn set_clients(
        &mut self,
        fault_at: Nanos,
        outage: Nanos,
        rng: &mut SmallRng,
    ) -> Vec<(usize, Nanos)> {
        let prefixes = u8::from(self.network.pools[0].kind() == v1::IaKind::Pd);
        let base = ClientPlan {
            rapid_commit: false,
            ..self.clients[0].clone()
        };
        let direct = ClientPlan {
            attachment: Attachment::Direct,
            addresses: 1 - prefixes,
            prefixes,
            ..base
        };
        let relayed = ClientPlan {
            attachment: Attachment::Relayed(1),
            addresses: 1,
            prefixes: 0,
            ..base
        };
        self.clients = [
            vec![direct.clone(); RESIDENTS],
            vec![relayed.clone(); RESIDENTS],
        ]
        .concat();
        let mut arrivals = Vec::new();
        for _ in 0..ADDRESSES {
            arrivals.push((
                self.clients.len(),
                fault_at + rng.random_range(ms(100)..secs(1)),
            ));
            self.clients.push(direct.clone());
        }
        for number in 0..LATECOMERS as u64 {
            arrivals.push((
                self.clients.len(),
                fault_at + ms(1) + (outage + PROMPTLY) * number / LATECOMERS as u64,
            ));
            self.clients.push(relayed.clone());
        }
        arrivals
    }

    fn add_fault(&mut self, kind: FaultKind, from: Nanos, to: Nanos) {
        self.host_proofs = kind != FaultKind::MachineLost;
        self.journals = !matches!(
            kind,
            FaultKind::CrashWithoutJournal | FaultKind::MachineLost
        );
        let power_cut = |frontend| Fault::Machine {
            frontend,
            fault: MachineFault::PowerCut,
        };
        let frontends_down =
            (0..self.frontends.len()).map(|frontend| Fault::FrontCrash { frontend });
        let nodes_down = (0..self.nodes).map(|node| Fault::NodeCrash { node });
        let disks_lost = Fault::Disaster(Disaster::DisksLost);
        let faults: Vec<Fault> = match kind {
            FaultKind::None => Vec::new(),
            FaultKind::CleanRestart => vec![Fault::FrontStop { frontend: 0 }],
            FaultKind::ProcessCrash | FaultKind::CrashWithoutJournal | FaultKind::MachineLost => {
                vec![Fault::FrontCrash { frontend: 0 }]
            }
            FaultKind::Reboot => vec![power_cut(0)],
            FaultKind::PowerCut => (0..self.frontends.len())
                .map(power_cut)
                .chain(nodes_down)
                .collect(),
            FaultKind::Partition => vec![cut(0, true, true)],
            FaultKind::LeaderCrash => vec![Fault::Depose],
            FaultKind::StoreOutage => nodes_down.collect(),
            FaultKind::Handover => vec![disks_lost],
            FaultKind::Restore | FaultKind::RestoreOfSlash64 => {
                frontends_down.chain([disks_lost]).collect()
            }
        };
        if faults.contains(&disks_lost) {
            self.expect_disasters(to - from);
            self.script.push((from - secs(5), Step::Backup));
        }
        for fault in faults {
            self.during(from, to, fault);
        }
    }
}

fn draw_pool_settings(rng: &mut SmallRng) -> PoolSettings {
    PoolSettings {
        valid: secs(rng.random_range(80..140)),
        mclt: secs(rng.random_range(30..60)),
        autonomy: secs(rng.random_range(60..160)),
    }
}

fn set_durations(pool: &mut v1::Pool, settings: PoolSettings) {
    let in_secs = |duration: Nanos| u32::try_from(duration / secs(1)).expect("a few minutes");
    pool.valid_lifetime_secs = in_secs(settings.valid);
    pool.preferred_lifetime_secs = pool.valid_lifetime_secs;
    pool.mclt_secs = in_secs(settings.mclt);
    pool.autonomy_ms = settings.autonomy / ms(1);
}
