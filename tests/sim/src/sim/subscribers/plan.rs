//! Draws the features and the events of a provider's run.

use leasehold_proto::v1;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::changes::AccessChange;
use super::wiring::Line;
use crate::sim::client::{Attachment, ClientPlan};
use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::faults::{Fault, Path};
use crate::sim::frontend::MachineFault;
use crate::sim::plan::{Flavour, Operator, Plan, Step};
use crate::sim::quirks::Quirk;
use crate::sim::sabotage::Sabotage;

pub(super) const LINK: &str = "relayed";
pub(super) const LOOKUP: &str = "crm";
/// Routers per line, including those that are still in their boxes.
const ROUTERS_PER_LINE: usize = 10;

/// The features of an access network. Each is drawn independently.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::sim) struct AccessPlan {
    /// 0 if the run has no access network.
    pub(super) lines: usize,
    /// Relays add a Subscriber-Id, which identifies the line. Otherwise the Interface-Id does.
    pub(super) has_subscriber_ids: bool,
    /// Two relays forward each message.
    pub(super) has_redundant_relays: bool,
    /// Two routers in three have the same DUID.
    pub(super) has_factory_duids: bool,
    /// Those routers also have the same link-local address, and relays report MAC addresses.
    pub(super) has_cloned_addresses: bool,
    /// A load balancer forwards the messages of all relays, which have the same link-address.
    pub(super) has_balancer: bool,
    pub(super) has_reservations: bool,
    pub(super) has_named_relays: bool,
    pub(super) has_lookups: bool,
    /// Nothing fails, so nothing excuses a renumbering.
    pub(super) is_calm: bool,
}

impl AccessPlan {
    /// Adds what makes subscribers look alike.
    fn draw_confusions(&mut self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x7477_696e);
        self.has_balancer = rng.random_bool(0.25);
        self.has_cloned_addresses = self.has_factory_duids && rng.random_bool(0.3);

        // Nothing can be ordered for a line without an identifier.
        if !self.has_reservations && !self.has_lookups && rng.random_bool(0.4) {
            self.lines = Line::ANONYMOUS.0 + 1;
        }
        self.has_named_relays = rng.random_bool(0.7);
    }
}

impl Plan {
    /// Generates a provider's run for a seed.
    #[must_use]
    pub fn subscribers(seed: u64) -> Self {
        use Flavour::{Alone, Any, Auto, Balanced, CommitWait, Roomy, Scarce};
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x6c69_6e65);
        let mut access = AccessPlan {
            lines: rng.random_range(4..=8),
            has_subscriber_ids: rng.random_bool(0.4),
            has_redundant_relays: rng.random_bool(0.25),
            has_factory_duids: rng.random_bool(0.5),
            has_reservations: rng.random_bool(0.6),
            has_lookups: rng.random_bool(0.4),
            is_calm: rng.random_bool(0.25),
            ..AccessPlan::default()
        };
        access.draw_confusions(seed);
        let flavours = [
            Alone, Any, Auto, Balanced, CommitWait, Roomy, Scarce, Scarce,
        ];
        let flavour = *flavours.choose(&mut rng).expect("the list is not empty");
        // Where both partners answer, a line can have two prefixes without any fault (R9).
        access.is_calm &= flavour != Any;

        let routers: Vec<_> = (0..access.lines * ROUTERS_PER_LINE)
            .map(|_| draw_router(&mut rng))
            .collect();
        let mut plan = Self::with_clients(seed, flavour, Sabotage::None, |_| {
            routers[..access.lines].to_vec()
        });
        plan.clients = routers;
        plan.access = access;
        plan.faults_for = secs(rng.random_range(600..1500));
        plan.fault_gap = secs(rng.random_range(5..60));
        if plan.operator == Operator::Mistaken {
            plan.operator = Operator::Careful;
        }
        configure(&mut plan.network, access);

        plan.draw_changes(&mut rng);

        plan = plan.with_free_lease_limit().with_caching();
        if access.is_calm {
            return plan.without_faults().without_delays();
        }
        plan.draw_slowness(&mut rng);
        if rng.random_bool(0.4) {
            plan.network_conditions = (0.0, 0.0, 0.0);
        }
        plan.with_store_loss().with_journals()
    }

    /// Routers keep releasing and requesting scarce prefixes, while the partners take over from each other.
    #[must_use]
    pub fn routers_reconnect(seed: u64) -> Self {
        let mut plan = Self::scarce_lines(seed, 90);
        for at in (30..900).step_by(10).map(secs) {
            plan.during(at, at + secs(4), Fault::FrontCrash { frontend: 0 });
        }
        plan
    }

    /// Routers are replaced while a frontend is disconnected, and it then loses power.
    #[must_use]
    pub fn replacements_in_power_cuts(seed: u64) -> Self {
        let mut plan = Self::scarce_lines(seed, 10);
        plan.draw_changes(&mut SmallRng::seed_from_u64(seed));
        for at in (60..900).step_by(120).map(secs) {
            let frontend = usize::from(seed % 2 == 1);
            plan.during(
                at,
                at + secs(31),
                Fault::StoreCut {
                    slot: frontend * 2,
                    up: true,
                    down: true,
                },
            );
            plan.during(
                at,
                at + secs(30),
                Fault::ClientCut {
                    slot: 2 - frontend * 2,
                    path: Path::All,
                    deaf: true,
                    mute: true,
                },
            );
            plan.during(
                at + secs(30),
                at + secs(35),
                Fault::Machine {
                    frontend,
                    fault: MachineFault::PowerCut,
                },
            );
        }
        plan
    }

    /// More lines than prefixes, no reservations, and no faults yet.
    fn scarce_lines(seed: u64, churn_percent: u32) -> Self {
        let access = AccessPlan {
            lines: 8,
            ..AccessPlan::default()
        };
        let router = ClientPlan {
            churn_percent,
            ..draw_router(&mut SmallRng::seed_from_u64(seed))
        };
        let mut plan = Self::with_clients(seed, Flavour::Scarce, Sabotage::None, |_| {
            vec![router.clone(); access.lines]
        });
        plan.clients.resize(access.lines * ROUTERS_PER_LINE, router);
        plan.access = access;
        plan.journals = true;
        plan.faults_for = secs(900);
        configure(&mut plan.network, access);
        plan.without_faults().without_delays()
    }

    /// The same plan, but the store always writes this format.
    #[must_use]
    pub fn with_format(mut self, format: u32) -> Self {
        self.old_format = format;
        self.upgrade_at = Nanos::MAX;
        self
    }

    pub(in crate::sim) fn has_lines(&self) -> bool {
        self.access.lines > 0
    }

    fn draw_changes(&mut self, rng: &mut SmallRng) {
        let gap = secs(rng.random_range(5..40));
        let mut at = secs(5);
        while at < self.faults_for {
            self.script.push((
                at,
                Step::Access(AccessChange::Random { seed: rng.random() }),
            ));
            // Some changes come within seconds of each other.
            at += rng.random_range(0..gap * 2) >> [0, 0, 4][rng.random_range(0..3)];
        }
        self.script.push((at, Step::Access(AccessChange::Import)));
    }

    fn draw_slowness(&mut self, rng: &mut SmallRng) {
        for _ in 0..rng.random_range(0..20) {
            let at = rng.random_range(secs(30)..self.faults_for);
            let duration = rng.random_range(ms(200)..secs(5));
            self.script
                .push((at, Step::Inject(Fault::CommitsStall { duration })));
        }

        for _ in 0..rng.random_range(0..3) {
            let at = rng.random_range(secs(30)..self.faults_for);
            let fault = Fault::StoreNarrow {
                slot: rng.random_range(0..self.frontends.len()) * 2,
                bytes_per_sec: rng.random_range(500..8000),
            };
            self.during(at, at + rng.random_range(secs(10)..secs(300)), fault);
        }
    }
}

fn configure(network: &mut v1::Network, access: AccessPlan) {
    for link in network.links.iter_mut().filter(|link| link.name == LINK) {
        link.identify_by = if access.has_subscriber_ids {
            "subscriber_id"
        } else {
            "interface_id"
        }
        .into();
        if access.has_lookups {
            link.lookup = LOOKUP.into();
        }
    }
}

fn draw_router(rng: &mut SmallRng) -> ClientPlan {
    ClientPlan {
        attachment: Attachment::Relayed(1),
        addresses: u8::from(rng.random_bool(0.3)),
        prefixes: 1,
        rapid_commit: rng.random_bool(0.3),
        churn_percent: rng.random_range(0..30),
        quirk: Quirk::None,
        accepts_reconfigure: false,
        registers: false,
    }
}
