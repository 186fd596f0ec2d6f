//! Runs written by hand. In each of them one mechanism of the rules matters: without it, clients see a violation.
//!
//! All have the same setting: two partners, of which one serves, and one pool with fewer addresses than clients want.
//! So an address that is freed too early goes to another client within seconds. Times, clocks, store nodes and clients
//! are drawn from the seed. The setting and the order of events are fixed. With all mechanisms switched on, every run
//! passes.

use super::client::{Attachment, ClientPlan};
use super::clock::{Nanos, ms, secs};
use super::faults::{Fault, Path};
use super::odd::Oddity;
use super::plan::{Act, Flavour, Plan, Step};
use leasehold_proto::v1;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

/// The slots of the serving partner, of a second process of it, and of the other partner.
const SERVING: usize = 0;
const TWIN: usize = 1;
const OTHER: usize = 2;
/// By this time all clients have come and have been answered.
const ALL_THERE: Nanos = secs(70);

/// The settings that differ between the scenarios.
struct Stage {
    clients: u32,
    addresses: u32,
    valid_secs: u32,
    mclt_secs: u32,
    autonomy_secs: u32,
}

/// Cuts a frontend's connection to the store in one or both directions.
fn cut(slot: usize, up: bool, down: bool) -> Fault {
    Fault::StoreCut { slot, up, down }
}

/// A frontend and its clients do not hear each other.
fn deaf(slot: usize) -> Fault {
    Fault::ClientCut { slot, path: Path::All, deaf: true, mute: true }
}

impl Plan {
    /// A frontend is cut off while it extends leases from its partner's ranges. When it is back it has many updates,
    /// more than fit one batch. Meanwhile the store has ended these leases, and frees them as soon as their end is
    /// acknowledged.
    #[must_use]
    pub fn much_to_tell(seed: u64) -> Self {
        let stage = Stage { clients: 40, addresses: 24, valid_secs: 60, mclt_secs: 60, autonomy_secs: 200 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        plan.network.relationships[0].buckets = v1::BucketMode::LoadBalancing.into();
        plan.updates_per_batch_max = 1;
        let at = ALL_THERE + rng.random_range(0..secs(10));
        let back = at + secs(75) + rng.random_range(0..secs(10));
        plan.during(at, back, cut(SERVING, true, true));
        plan.during(at, back, deaf(OTHER));
        plan
    }

    /// A frontend is cut off before it can tell the store of new leases on addresses that other clients had until just
    /// now. It becomes dead for certain long before the end of what was acknowledged for those clients. Its partner
    /// then gives the same addresses away. At last the frontend comes back with all its old updates.
    #[must_use]
    pub fn cut_off_past_death(seed: u64) -> Self {
        let stage = Stage { clients: 16, addresses: 6, valid_secs: 300, mclt_secs: 20, autonomy_secs: 60 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        let at = ALL_THERE + secs(10) + rng.random_range(0..secs(10));
        let cut_at = at + ms(700) + rng.random_range(0..ms(800));
        // The time for autonomy, MCLT and guard.
        let dead_at = cut_at + secs(60 + 20 + 8);
        plan.script.push((at, Step::Clients(Act::Release)));
        plan.during(0, dead_at, deaf(OTHER));
        plan.during(cut_at, dead_at + secs(30) + rng.random_range(0..secs(10)), cut(SERVING, true, true));
        plan
    }

    /// A frontend is cut off until it is dead for certain, and comes back with a slow connection. Its clients ask it
    /// for the leases that they lost meanwhile, and it must not believe that it may go on giving leases. A while later
    /// its partner gives these leases away.
    #[must_use]
    pub fn back_from_the_dead(seed: u64) -> Self {
        let stage = Stage { clients: 40, addresses: 24, valid_secs: 60, mclt_secs: 60, autonomy_secs: 60 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        plan.updates_per_batch_max = 1;
        let cut_at = ALL_THERE + secs(10) + rng.random_range(0..secs(10));
        let dead_at = cut_at + secs(60 + 60 + 8);
        let back = dead_at + rng.random_range(0..secs(6));
        plan.during(0, back + secs(25), deaf(OTHER));
        plan.during(cut_at, back, cut(SERVING, true, true));
        plan.during(back, Nanos::MAX, Fault::StoreSlow { slot: SERVING, span: secs(10) });
        plan
    }

    /// Clients release their leases, and only a frontend that is cut off hears it. The clients come back, and its
    /// partner, which does not know of the Release, gives them the same leases. The Release reaches the store late.
    #[must_use]
    pub fn release_untold(seed: u64) -> Self {
        let stage = Stage { clients: 16, addresses: 8, valid_secs: 300, mclt_secs: 300, autonomy_secs: 300 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        let at = ALL_THERE + rng.random_range(0..secs(10));
        let back = at + secs(100) + rng.random_range(0..secs(10));
        plan.during(at, back, cut(SERVING, true, true));
        plan.script.push((at + secs(1), Step::Clients(Act::Release)));
        plan.during(0, at + secs(10), deaf(OTHER));
        plan.during(at + secs(10), back + secs(2), deaf(SERVING));
        plan
    }

    /// A frontend is cut off and goes on giving leases. Meanwhile the store is lost and founded anew, and knows nothing
    /// of these leases. Then its partner serves the clients.
    #[must_use]
    pub fn store_lost(seed: u64) -> Self {
        let stage = Stage { clients: 24, addresses: 16, valid_secs: 100, mclt_secs: 100, autonomy_secs: 200 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        let lost_at = plan.cut_off_with_restless_clients(&mut rng);
        plan.script.push((lost_at, Step::Break(Fault::StoreLost)));
        plan
    }

    /// A frontend is cut off and goes on giving leases. It does not read that its autonomy is shorter now. Then its
    /// partner serves the clients.
    #[must_use]
    pub fn shorter_autonomy(seed: u64) -> Self {
        let stage = Stage { clients: 24, addresses: 16, valid_secs: 100, mclt_secs: 20, autonomy_secs: 250 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        let changed_at = plan.cut_off_with_restless_clients(&mut rng);
        plan.script.push((changed_at - secs(35), Step::Autonomy { secs: 5 }));
        plan
    }

    /// Clients come and go. One frontend serves them for 40 seconds after it was cut off, and its partner from then on.
    /// Returns when that is.
    fn cut_off_with_restless_clients(&mut self, rng: &mut SmallRng) -> Nanos {
        self.clients.iter_mut().for_each(|c| c.restless = 50);
        let at = ALL_THERE + rng.random_range(0..secs(10));
        self.during(at, at + secs(100), cut(SERVING, true, true));
        self.during(0, at + secs(40), deaf(OTHER));
        self.during(at + secs(40), at + secs(100), deaf(SERVING));
        at + secs(40)
    }

    /// A frontend that is cut off goes on giving leases, while its successor on another machine serves the same
    /// clients.
    #[must_use]
    pub fn two_of_one(seed: u64) -> Self {
        let stage = Stage { clients: 24, addresses: 10, valid_secs: 100, mclt_secs: 100, autonomy_secs: 100 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        let at = ALL_THERE + rng.random_range(0..secs(10));
        let cut_at = at + secs(1) + rng.random_range(0..ms(500));
        plan.script.push((at, Step::Clients(Act::Release)));
        plan.during(cut_at, cut_at + secs(80), cut(SERVING, true, true));
        plan.script.push((cut_at + ms(100), Step::Break(Fault::FrontTwin { frontend: 0 })));
        plan.during(0, cut_at + secs(80), deaf(OTHER));
        plan
    }

    /// Replies arrive late, and clients go away without a Release. Their leases count from the arrival of the Reply,
    /// for the lifetime in it.
    #[must_use]
    pub fn late_replies(seed: u64) -> Self {
        let stage = Stage { clients: 20, addresses: 8, valid_secs: 40, mclt_secs: 40, autonomy_secs: 200 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        plan.weather = (0.0, 0.0, rng.random_range(0.5..0.9));
        plan.clients.iter_mut().for_each(|c| c.restless = 60);
        plan.during(0, Nanos::MAX, deaf(OTHER));
        plan.faults_for = secs(900);
        plan
    }

    /// As [`Plan::late_replies`]. In addition, the frontend's process is often stopped after it has computed Replies
    /// and before it sends them, and messages that clients send again meanwhile are lost.
    #[must_use]
    pub fn replies_held_up(seed: u64) -> Self {
        let mut plan = Self::late_replies(seed);
        plan.held_up = 0.05;
        plan.deaf_while_held_up = true;
        plan
    }

    /// The store answers slowly, and later receives nothing from the frontend. The frontend's autonomy must count from
    /// when it asked, not from when it was answered.
    #[must_use]
    pub fn slow_answers(seed: u64) -> Self {
        let stage = Stage { clients: 16, addresses: 8, valid_secs: 30, mclt_secs: 30, autonomy_secs: 60 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        let cut_at = ALL_THERE + secs(60) + rng.random_range(0..secs(20));
        plan.during(ALL_THERE, Nanos::MAX, Fault::StoreSlow { slot: SERVING, span: secs(40) });
        plan.during(cut_at, Nanos::MAX, cut(SERVING, true, false));
        plan.during(0, cut_at + secs(60 + 30 + 7), deaf(OTHER));
        plan.faults_for = cut_at + secs(240);
        plan
    }

    /// A frontend's process is superseded and cannot see what becomes of its clients' leases. It goes on serving known
    /// leases, and reads which leases its successor gives. The store does not wait for it.
    #[must_use]
    pub fn superseded(seed: u64) -> Self {
        let stage = Stage { clients: 40, addresses: 24, valid_secs: 20, mclt_secs: 20, autonomy_secs: 150 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        plan.lingering = secs(80)..secs(120);
        let at = secs(8) + rng.random_range(0..secs(5));
        let cut_at = at + secs(20) + rng.random_range(0..secs(5));
        // The time for lifetime and guard.
        let freed_at = cut_at + secs(20 + 8);
        plan.script.push((at, Step::Break(Fault::FrontTwin { frontend: 0 })));
        plan.during(cut_at, Nanos::MAX, cut(SERVING, true, false));
        plan.during(cut_at, freed_at, deaf(TWIN));
        plan.during(0, freed_at, deaf(OTHER));
        plan
    }

    /// Clients release their leases and are then rolled back to the time before. Meanwhile a frontend that is cut off
    /// has given these leases to others.
    #[must_use]
    pub fn rolled_back(seed: u64) -> Self {
        let stage = Stage { clients: 20, addresses: 8, valid_secs: 120, mclt_secs: 120, autonomy_secs: 120 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        let at = ALL_THERE + rng.random_range(0..secs(10));
        let cut_at = at + secs(1) + rng.random_range(0..ms(500));
        plan.script.push((at - secs(1), Step::Clients(Act::Remember)));
        plan.script.push((at, Step::Clients(Act::Release)));
        plan.script.push((cut_at + secs(25), Step::Clients(Act::RollBack)));
        plan.during(cut_at, cut_at + secs(60), cut(SERVING, true, true));
        plan.during(cut_at + secs(24), cut_at + secs(60), deaf(SERVING));
        plan
    }

    /// Both partners answer every client, first leases are long, and there are hardly more addresses than clients
    /// need. So leases that a client does not use must become free long before they expire.
    #[must_use]
    pub fn little_room(seed: u64) -> Self {
        let stage =
            Stage { clients: 12, addresses: 15, valid_secs: 5000, mclt_secs: 5000, autonomy_secs: 60 };
        let (mut plan, _) = Self::staged(seed, &stage);
        plan.network.relationships[0].answering = v1::Answering::Any.into();
        plan.network.pools[0].preferred_lifetime_secs = 40;
        plan.clients.iter_mut().for_each(|c| c.rapid_commit = true);
        plan.faults_for = secs(300);
        plan.settling_for = secs(60);
        plan.healing_for = secs(300);
        plan.all_can_be_content = true;
        plan.room_is_certain = true;
        plan
    }

    /// Connections break before batches are answered, so batches are sent again all the time. Meanwhile ranges go back
    /// and forth between the partners: between two breaks there is time for that.
    #[must_use]
    pub fn resent(seed: u64) -> Self {
        let stage = Stage { clients: 16, addresses: 8, valid_secs: 60, mclt_secs: 60, autonomy_secs: 300 };
        let (mut plan, mut rng) = Self::staged(seed, &stage);
        plan.network.relationships[0].buckets = v1::BucketMode::LoadBalancing.into();
        plan.clients.iter_mut().for_each(|c| c.restless = 50);
        plan.during(secs(20), Nanos::MAX, Fault::StoreSlow { slot: SERVING, span: secs(10) });
        plan.faults_for = secs(900);
        let mut at = secs(30);
        while at < plan.faults_for {
            plan.script.push((at, Step::Break(Fault::Hiccup { slot: SERVING })));
            at += rng.random_range(secs(20)..secs(40));
        }
        plan
    }

    /// Adds a fault that lasts from one time to another.
    fn during(&mut self, from: Nanos, to: Nanos, fault: Fault) {
        self.script.push((from, Step::Break(fault)));
        if to < Nanos::MAX {
            self.script.push((to, Step::Mend(fault)));
        }
    }

    /// The common setting without any faults, and the generator from which times are drawn.
    fn staged(seed: u64, stage: &Stage) -> (Self, SmallRng) {
        let mut plan = Self::quiet(seed, Flavour::Scarce);
        let client = ClientPlan {
            attachment: Attachment::Direct,
            addresses: 1,
            prefixes: 0,
            rapid_commit: false,
            restless: 0,
            oddity: Oddity::None,
            accepts_reconfigure: false,
            registers: false,
        };
        plan.clients = (0..stage.clients).map(|_| client.clone()).collect();
        let network = &mut plan.network;
        network.links.retain(|l| l.name == "direct");
        network.pools.retain(|p| p.link == "direct" && p.kind == i32::from(v1::IaKind::Na));
        for pool in &mut network.pools {
            let first = pool.first.as_slice().try_into().map(u128::from_be_bytes).unwrap_or_default();
            pool.last = (first + u128::from(stage.addresses) - 1).to_be_bytes().to_vec();
            pool.range_bits = Some(0);
            pool.valid_lifetime_secs = stage.valid_secs;
            pool.preferred_lifetime_secs = stage.valid_secs;
            pool.mclt_secs = stage.mclt_secs;
            pool.autonomy_ms = u64::from(stage.autonomy_secs) * 1000;
        }
        for relationship in &mut network.relationships {
            relationship.pools = network.pools.iter().map(|p| p.name.clone()).collect();
        }
        plan.faults_for = secs(360);
        plan.settling_for =
            secs(u64::from(stage.autonomy_secs + 2 * stage.mclt_secs + 3 * stage.valid_secs) + 180);
        plan.healing_for = plan.settling_for + secs(60);
        (plan, SmallRng::seed_from_u64(seed ^ 0x5ab0))
    }
}
