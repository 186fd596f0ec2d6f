//! Scripted runs, each of which causes a client-visible violation if one particular safeguard is disabled.
//!
//! All use two partners, one of them serving, and one pool with fewer addresses than clients, so an address freed too
//! early is reassigned within seconds. The order of events is fixed; times, clocks, store nodes and clients depend on
//! the seed. Every run passes with all safeguards enabled.

use super::client::{Attachment, ClientPlan};
use super::clock::{Nanos, ms, secs};
use super::faults::{Fault, Path};
use super::plan::{ClientAction, Flavour, Plan, Step};
use super::quirks::Quirk;
use leasehold_proto::v1;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// The slots of the serving partner, its second process and the other partner.
const SERVING: usize = 0;
const TWIN: usize = 1;
const OTHER: usize = 2;
/// By this time all clients have started and been answered.
const WARMED_UP: Nanos = secs(70);

/// The settings that differ between the scenarios.
pub(super) struct Setup {
    pub(super) clients: u32,
    pub(super) addresses: u32,
    pub(super) valid_secs: u32,
    pub(super) mclt_secs: u32,
    pub(super) autonomy_secs: u32,
}

/// Cuts a frontend's connection to the store in one or both directions.
pub(super) fn cut(slot: usize, up: bool, down: bool) -> Fault {
    Fault::StoreCut { slot, up, down }
}

/// Partitions a frontend from its clients in both directions.
pub(super) fn client_cut(slot: usize) -> Fault {
    Fault::ClientCut {
        slot,
        path: Path::All,
        deaf: true,
        mute: true,
    }
}

impl Plan {
    /// A disconnected frontend extends leases from its partner's ranges, and reconnects with more updates than fit in
    /// one batch. Meanwhile the store has expired these leases, and frees them as soon as that is acknowledged.
    #[must_use]
    pub fn update_backlog(seed: u64) -> Self {
        let setup = Setup {
            clients: 40,
            addresses: 24,
            valid_secs: 60,
            mclt_secs: 60,
            autonomy_secs: 200,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        plan.network.relationships[0].buckets = v1::BucketMode::LoadBalancing.into();
        plan.updates_per_batch_max = 1;
        let at = WARMED_UP + rng.random_range(0..secs(10));
        let reconnect_at = at + secs(75) + rng.random_range(0..secs(10));
        plan.during(at, reconnect_at, cut(SERVING, true, true));
        plan.during(at, reconnect_at, client_cut(OTHER));
        plan
    }

    /// A frontend is disconnected before it can report new leases on recently released addresses. It fully expires
    /// long before the time acknowledged for their previous clients. Its partner reassigns the addresses, and then
    /// the frontend reconnects with its stale updates.
    #[must_use]
    pub fn disconnected_past_full_expiry(seed: u64) -> Self {
        let setup = Setup {
            clients: 16,
            addresses: 6,
            valid_secs: 300,
            mclt_secs: 20,
            autonomy_secs: 60,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        let at = WARMED_UP + secs(10) + rng.random_range(0..secs(10));
        let cut_at = at + ms(700) + rng.random_range(0..ms(800));
        // Autonomy + MCLT + safety margin.
        let full_expiry = cut_at + secs(60 + 20 + 8);
        plan.script.push((at, Step::Clients(ClientAction::Release)));
        plan.during(0, full_expiry, client_cut(OTHER));
        plan.during(
            cut_at,
            full_expiry + secs(30) + rng.random_range(0..secs(10)),
            cut(SERVING, true, true),
        );
        plan
    }

    /// A frontend stays disconnected until it has fully expired, then reconnects over a slow link. Its clients
    /// request the leases they lost, and it must not resume assigning them, because its partner soon will.
    #[must_use]
    pub fn reconnect_after_full_expiry(seed: u64) -> Self {
        let setup = Setup {
            clients: 40,
            addresses: 24,
            valid_secs: 60,
            mclt_secs: 60,
            autonomy_secs: 60,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        plan.updates_per_batch_max = 1;
        let cut_at = WARMED_UP + secs(10) + rng.random_range(0..secs(10));
        let full_expiry = cut_at + secs(60 + 60 + 8);
        let reconnect_at = full_expiry + rng.random_range(0..secs(6));
        plan.during(0, reconnect_at + secs(25), client_cut(OTHER));
        plan.during(cut_at, reconnect_at, cut(SERVING, true, true));
        plan.during(
            reconnect_at,
            Nanos::MAX,
            Fault::StoreSlow {
                slot: SERVING,
                duration: secs(10),
            },
        );
        plan
    }

    /// Only a disconnected frontend receives the clients' Releases. The clients return and get the same leases from
    /// its partner. The Releases reach the store afterwards.
    #[must_use]
    pub fn release_unreported(seed: u64) -> Self {
        let setup = Setup {
            clients: 16,
            addresses: 8,
            valid_secs: 300,
            mclt_secs: 300,
            autonomy_secs: 300,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        let at = WARMED_UP + rng.random_range(0..secs(10));
        let reconnect_at = at + secs(100) + rng.random_range(0..secs(10));
        plan.during(at, reconnect_at, cut(SERVING, true, true));
        plan.script
            .push((at + secs(1), Step::Clients(ClientAction::Release)));
        plan.during(0, at + secs(10), client_cut(OTHER));
        plan.during(at + secs(10), reconnect_at + secs(2), client_cut(SERVING));
        plan
    }

    /// A disconnected frontend keeps assigning leases. Meanwhile the store is lost and restored without them, and
    /// then the partner serves the clients.
    #[must_use]
    pub fn store_lost(seed: u64) -> Self {
        let setup = Setup {
            clients: 24,
            addresses: 16,
            valid_secs: 100,
            mclt_secs: 100,
            autonomy_secs: 200,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        let lost_at = plan.disconnect_under_churn(&mut rng);
        plan.script.push((lost_at, Step::Inject(Fault::StoreLost)));
        plan
    }

    /// A disconnected frontend keeps assigning leases, unaware that its autonomy has been shortened. Then its partner
    /// serves the clients.
    #[must_use]
    pub fn shorter_autonomy(seed: u64) -> Self {
        let setup = Setup {
            clients: 24,
            addresses: 16,
            valid_secs: 100,
            mclt_secs: 20,
            autonomy_secs: 250,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        let changed_at = plan.disconnect_under_churn(&mut rng);
        plan.script
            .push((changed_at - secs(35), Step::Autonomy { secs: 5 }));
        plan
    }

    /// Under client churn, one frontend serves for 40 seconds after being disconnected, and then its partner takes
    /// over. Returns the takeover time.
    fn disconnect_under_churn(&mut self, rng: &mut SmallRng) -> Nanos {
        for c in &mut self.clients {
            c.churn_percent = 50;
        }
        let at = WARMED_UP + rng.random_range(0..secs(10));
        self.during(at, at + secs(100), cut(SERVING, true, true));
        self.during(0, at + secs(40), client_cut(OTHER));
        self.during(at + secs(40), at + secs(100), client_cut(SERVING));
        at + secs(40)
    }

    /// A disconnected frontend keeps assigning leases while its successor on another machine serves the same clients.
    #[must_use]
    pub fn duplicate_frontend(seed: u64) -> Self {
        let setup = Setup {
            clients: 24,
            addresses: 10,
            valid_secs: 100,
            mclt_secs: 100,
            autonomy_secs: 100,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        let at = WARMED_UP + rng.random_range(0..secs(10));
        let cut_at = at + secs(1) + rng.random_range(0..ms(500));
        plan.script.push((at, Step::Clients(ClientAction::Release)));
        plan.during(cut_at, cut_at + secs(80), cut(SERVING, true, true));
        plan.script.push((
            cut_at + ms(100),
            Step::Inject(Fault::FrontTwin { frontend: 0 }),
        ));
        plan.during(0, cut_at + secs(80), client_cut(OTHER));
        plan
    }

    /// Replies are delayed, and clients leave without a Release. Their lifetimes run from the arrival of the Reply.
    #[must_use]
    pub fn late_replies(seed: u64) -> Self {
        let setup = Setup {
            clients: 20,
            addresses: 8,
            valid_secs: 40,
            mclt_secs: 40,
            autonomy_secs: 200,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        plan.network_conditions = (0.0, 0.0, rng.random_range(0.5..0.9));
        for c in &mut plan.clients {
            c.churn_percent = 60;
        }
        plan.during(0, Nanos::MAX, client_cut(OTHER));
        plan.faults_for = secs(900);
        plan
    }

    /// Like [`Plan::late_replies`], but the frontend is also often paused between computing and sending Replies, and
    /// loses the retransmissions sent meanwhile.
    #[must_use]
    pub fn stalled_sends(seed: u64) -> Self {
        let mut plan = Self::late_replies(seed);
        plan.send_stall_probability = 0.05;
        plan.drop_while_stalled = true;
        plan
    }

    /// The store responds slowly and later stops receiving from the frontend. Autonomy must be measured from the
    /// frontend's request, not from the response.
    #[must_use]
    pub fn slow_store(seed: u64) -> Self {
        let setup = Setup {
            clients: 16,
            addresses: 8,
            valid_secs: 30,
            mclt_secs: 30,
            autonomy_secs: 60,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        let cut_at = WARMED_UP + secs(60) + rng.random_range(0..secs(20));
        plan.during(
            WARMED_UP,
            Nanos::MAX,
            Fault::StoreSlow {
                slot: SERVING,
                duration: secs(40),
            },
        );
        plan.during(cut_at, Nanos::MAX, cut(SERVING, true, false));
        plan.during(0, cut_at + secs(60 + 30 + 7), client_cut(OTHER));
        plan.faults_for = cut_at + secs(240);
        plan
    }

    /// A superseded process cannot see what happens to its clients' leases. It keeps serving known leases and
    /// receives those that its successor assigns. The store does not wait for it.
    #[must_use]
    pub fn superseded(seed: u64) -> Self {
        let setup = Setup {
            clients: 40,
            addresses: 24,
            valid_secs: 20,
            mclt_secs: 20,
            autonomy_secs: 150,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        plan.lingering = secs(80)..secs(120);
        let at = secs(8) + rng.random_range(0..secs(5));
        let cut_at = at + secs(20) + rng.random_range(0..secs(5));
        // Lifetime + safety margin.
        let freed_at = cut_at + secs(20 + 8);
        plan.script
            .push((at, Step::Inject(Fault::FrontTwin { frontend: 0 })));
        plan.during(cut_at, Nanos::MAX, cut(SERVING, true, false));
        plan.during(cut_at, freed_at, client_cut(TWIN));
        plan.during(0, freed_at, client_cut(OTHER));
        plan
    }

    /// Clients release their leases and are then rolled back to before the Release. Meanwhile a disconnected frontend
    /// has reassigned the leases.
    #[must_use]
    pub fn rolled_back(seed: u64) -> Self {
        let setup = Setup {
            clients: 20,
            addresses: 8,
            valid_secs: 120,
            mclt_secs: 120,
            autonomy_secs: 120,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        let at = WARMED_UP + rng.random_range(0..secs(10));
        let cut_at = at + secs(1) + rng.random_range(0..ms(500));
        plan.script
            .push((at - secs(1), Step::Clients(ClientAction::Save)));
        plan.script.push((at, Step::Clients(ClientAction::Release)));
        plan.script
            .push((cut_at + secs(25), Step::Clients(ClientAction::RollBack)));
        plan.during(cut_at, cut_at + secs(60), cut(SERVING, true, true));
        plan.during(cut_at + secs(24), cut_at + secs(60), client_cut(SERVING));
        plan
    }

    /// Both partners answer every client, first leases are long, and the pool is barely large enough. Unused leases
    /// must therefore be freed long before they expire.
    #[must_use]
    pub fn tight_pool(seed: u64) -> Self {
        let setup = Setup {
            clients: 12,
            addresses: 15,
            valid_secs: 5000,
            mclt_secs: 5000,
            autonomy_secs: 60,
        };
        let (mut plan, _) = Self::from_setup(seed, &setup);
        plan.network.relationships[0].answering = v1::Answering::Any.into();
        plan.network.pools[0].preferred_lifetime_secs = 40;
        for c in &mut plan.clients {
            c.rapid_commit = true;
        }
        plan.faults_for = secs(300);
        plan.settling_for = secs(60);
        plan.healing_for = secs(300);
        plan.all_can_be_served = true;
        plan.room_is_certain = true;
        plan
    }

    /// Connections keep breaking before batches are acknowledged, forcing resends. The breaks are far enough apart
    /// for ranges to move between the partners.
    #[must_use]
    pub fn resent(seed: u64) -> Self {
        let setup = Setup {
            clients: 16,
            addresses: 8,
            valid_secs: 60,
            mclt_secs: 60,
            autonomy_secs: 300,
        };
        let (mut plan, mut rng) = Self::from_setup(seed, &setup);
        plan.network.relationships[0].buckets = v1::BucketMode::LoadBalancing.into();
        for c in &mut plan.clients {
            c.churn_percent = 50;
        }
        plan.during(
            secs(20),
            Nanos::MAX,
            Fault::StoreSlow {
                slot: SERVING,
                duration: secs(10),
            },
        );
        plan.faults_for = secs(900);
        let mut at = secs(30);
        while at < plan.faults_for {
            plan.script
                .push((at, Step::Inject(Fault::ConnectionReset { slot: SERVING })));
            at += rng.random_range(secs(20)..secs(40));
        }
        plan
    }

    pub(super) fn during(&mut self, from: Nanos, to: Nanos, fault: Fault) {
        self.script.push((from, Step::Inject(fault)));
        if to < Nanos::MAX {
            self.script.push((to, Step::Clear(fault)));
        }
    }

    /// Returns the common fault-free plan, and an RNG for event times.
    pub(super) fn from_setup(seed: u64, setup: &Setup) -> (Self, SmallRng) {
        let mut plan = Self::quiet(seed, Flavour::Scarce);
        let client = ClientPlan {
            attachment: Attachment::Direct,
            addresses: 1,
            prefixes: 0,
            rapid_commit: false,
            churn_percent: 0,
            quirk: Quirk::None,
            accepts_reconfigure: false,
            registers: false,
        };
        plan.clients = (0..setup.clients).map(|_| client.clone()).collect();
        let network = &mut plan.network;
        network.links.retain(|l| l.name == "direct");
        network
            .pools
            .retain(|p| p.link == "direct" && p.kind == i32::from(v1::IaKind::Na));
        for pool in &mut network.pools {
            let first = pool
                .first
                .as_slice()
                .try_into()
                .map(u128::from_be_bytes)
                .unwrap_or_default();
            pool.last = (first + u128::from(setup.addresses) - 1)
                .to_be_bytes()
                .to_vec();
            pool.range_bits = Some(0);
            pool.valid_lifetime_secs = setup.valid_secs;
            pool.preferred_lifetime_secs = setup.valid_secs;
            pool.mclt_secs = setup.mclt_secs;
            pool.autonomy_ms = u64::from(setup.autonomy_secs) * 1000;
        }
        for relationship in &mut network.relationships {
            relationship.pools = network.pools.iter().map(|p| p.name.clone()).collect();
        }
        plan.faults_for = secs(360);
        plan.settling_for =
            secs(u64::from(setup.autonomy_secs + 2 * setup.mclt_secs + 3 * setup.valid_secs) + 180);
        plan.healing_for = plan.settling_for + secs(60);
        (plan, SmallRng::seed_from_u64(seed ^ 0x5ab0))
    }
}
