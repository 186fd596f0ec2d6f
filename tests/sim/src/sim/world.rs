//! The scheduler: a single-threaded, seeded event queue ordered by true time.
//!
//! Each kind of process has a module that handles its events and schedules more. True time is monotonic, and
//! simultaneous events run in the order they were scheduled. The first violation ends the run.

use super::client::Client;
use super::clock::{DriftClock, Nanos, TRUE_RATE, secs};
use super::connection::Connections;
use super::counts::Counts;
use super::disasters::Disasters;
use super::faults::Fault;
use super::frontend::Front;
use super::hosts::Hosts;
use super::invariants::PromisedExpiry;
use super::migration::OldLease;
use super::network::{Datagram, NetworkConditions};
use super::operator::Operators;
use super::oracle::Oracle;
use super::plan::{Plan, Step};
use super::quarantines::Quarantines;
use super::reconfigure_checks::IssuedKeys;
use super::reconfigure_requests::ReconfigureRequests;
use super::registrants::OwnAddresses;
use super::report::{Failure, Kind, Report};
use super::responses::Responses;
use super::sabotage::Sabotage;
use super::services::services_rng;
use super::store::Store;
use super::subscribers::Subscribers;
use super::waiting::{WaitTable, Waiting};
use leasehold_model::session::SessionBatch;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{
    ClusterId, Duid, Epoch, FrontendId, LogIndex, Prefix, RangeId, UpdateSeq,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;
use std::time::Duration;

/// At most this many lines of trace are kept.
const TRACE_MAX: usize = 40_000;
/// After this many steps a run counts as stuck. This is a hundred times what a run takes.
const STEPS_MAX: u64 = 200_000_000;

#[derive(Debug, Clone)]
pub(super) enum Event {
    /// A leader puts the proposed commands into an entry.
    Flush {
        node: usize,
        generation: u64,
    },
    /// The entries of this term's leader have reached a quorum, up to `upto`.
    Commit {
        term: u64,
        upto: u64,
    },
    /// A node applies committed entries.
    Apply {
        node: usize,
        generation: u64,
    },
    /// The regular tick of a node.
    StoreTick {
        node: usize,
        generation: u64,
    },
    /// Nodes try to elect a leader.
    Elect,
    /// A deposed leader learns that it has been deposed.
    StepDown {
        node: usize,
        generation: u64,
    },
    /// A message reaches a store node.
    Up {
        connection: u64,
        bytes: Arc<[u8]>,
    },
    /// A message reaches a frontend.
    Down {
        connection: u64,
        bytes: Arc<[u8]>,
    },
    /// The store notices that the connection has closed.
    UpClosed {
        connection: u64,
    },
    /// The frontend notices that the connection has closed.
    DownClosed {
        connection: u64,
    },
    /// A frontend tries to connect.
    Dial {
        slot: usize,
        generation: u64,
    },
    /// A frontend's connection is up.
    Dialled {
        connection: u64,
    },
    /// A datagram reaches a frontend.
    Datagram {
        slot: usize,
        datagram: Datagram,
    },
    /// A frontend's timer fires.
    FrontWake {
        slot: usize,
        generation: u64,
    },
    /// A node starts, if it can.
    NodeStart {
        node: usize,
    },
    /// A paused frontend resumes.
    FrontResume {
        slot: usize,
        generation: u64,
    },
    FrontStart {
        slot: usize,
    },
    FrontExit {
        slot: usize,
        generation: u64,
    },
    /// A reply reaches a client.
    ToClient {
        client: usize,
        slot: usize,
        bytes: Arc<[u8]>,
    },
    /// An old Release is replayed.
    ReplayRelease {
        client: usize,
        bytes: Arc<[u8]>,
    },
    /// A client's timer fires.
    ClientWake {
        client: usize,
        generation: u64,
    },
    /// A client's address registration timer fires.
    RegistrantWake {
        client: usize,
    },
    /// An operator requests a Reconfigure.
    Reconfigure,
    /// The final reconfigure request, after the cluster has settled.
    LastReconfigure,
    /// An operator responds to a disaster.
    Recover,
    /// A minute has passed since a restore.
    RestoreCheck {
        history: usize,
    },
    InjectFault(Fault),
    ClearFault(Fault),
    /// A step of a scripted run.
    Script(Step),
    /// All faults end.
    Heal,
    /// Checks that the cluster has recovered, and ends the run.
    FinalCheck,
}

#[derive(Debug)]
struct Scheduled {
    at: Nanos,
    sequence: u64,
    event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.sequence == other.sequence
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.sequence).cmp(&(other.at, other.sequence))
    }
}

/// A whole cluster and its clients.
pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) rng: SmallRng,
    /// The random generator for Reconfigure and registrations.
    pub(super) rng_services: SmallRng,
    pub(super) now: Nanos,
    queue: BinaryHeap<Reverse<Scheduled>>,
    sequence: u64,
    steps: u64,
    fingerprint: u64,
    /// A hash of everything sent to clients and committed by the store, with timestamps.
    pub(super) digest: DefaultHasher,
    pub(super) store: Store,
    pub(super) fronts: Vec<Front>,
    pub(super) clients: Vec<Client>,
    pub(super) connections: Connections,
    pub(super) oracle: Oracle,
    pub(super) operator: Operators,
    pub(super) hosts: Hosts,
    pub(super) subscribers: Subscribers,
    pub(super) disasters: Disasters,
    pub(super) quarantines: Quarantines,
    pub(super) old_leases: Vec<OldLease>,
    pub(super) reconfigure_requests: ReconfigureRequests,
    pub(super) issued_keys: IssuedKeys,
    pub(super) own_addresses: OwnAddresses,
    /// The registrant of each address according to the log. Only used for counters.
    pub(super) registrants: BTreeMap<u128, Duid>,
    pub(super) conditions: NetworkConditions,
    /// The last client of each lease. Only used for counters.
    pub(super) last_clients: BTreeMap<Prefix, usize>,
    /// The last owner of each range. Only used for counters.
    pub(super) last_owners: BTreeMap<RangeId, Option<FrontendId>>,
    /// The log index at which the store last deleted each free lease.
    pub(super) forgotten_at: BTreeMap<Prefix, LogIndex>,
    /// The latest expiry ever acknowledged for each assignment.
    pub(super) acknowledged: BTreeMap<(Prefix, Vec<u8>, u32), ClusterTime>,
    /// The latest expiry promised to a client, by prefix, DUID and IAID.
    pub(super) promised: BTreeMap<(Prefix, Vec<u8>, u32), PromisedExpiry>,
    /// A rogue frontend's modified batches.
    pub(super) rogue_batches: BTreeMap<(Epoch, UpdateSeq), Arc<SessionBatch>>,
    /// When the faults ended.
    pub(super) healed_at: Option<Nanos>,
    pub(super) responses: Responses,
    pub(super) counts: Counts,
    pub(super) waiting: Waiting,
    pub(super) waits: WaitTable,
    trace: Option<VecDeque<String>>,
    violation: Option<(Kind, String)>,
    finished: bool,
}

/// Adds a line to the trace. Costs nothing if no trace is kept.
macro_rules! trace {
    ($world:expr, $($args:tt)*) => {
        if $world.is_traced() {
            $world.trace(format!($($args)*));
        }
    };
}
pub(super) use trace;

impl World {
    pub(super) fn new(mut plan: Plan, traced: bool) -> Self {
        leasehold_model::network::fill_defaults(&mut plan.network);
        let mut rng = SmallRng::seed_from_u64(plan.seed);
        let mut clocks = Clocks {
            rho_ppm: plan.rho_ppm,
        };
        let store = Store::new(&plan, || clocks.draw(&mut rng));
        let mut rng_fronts = SmallRng::seed_from_u64(plan.seed ^ 1);
        let mut fronts: Vec<Front> = plan
            .frontends
            .iter()
            .flat_map(|name| [name, name])
            .enumerate()
            .map(|(slot, name)| Front::new(name, slot, clocks.draw(&mut rng_fronts)))
            .collect();
        if plan.sabotage == Sabotage::SlowFrontendClock {
            fronts[0].clock = DriftClock::new(0, TRUE_RATE / 4);
        }
        let mut clients: Vec<Client> = plan
            .clients
            .iter()
            .enumerate()
            .map(|(number, client_plan)| {
                Client::new(number, client_plan.clone(), clocks.draw(&mut rng_fronts))
            })
            .collect();
        if plan.sabotage == Sabotage::SlowClientClocks {
            for c in &mut clients {
                c.clock = DriftClock::new(0, TRUE_RATE / 2);
            }
        }
        Self {
            rng,
            rng_services: services_rng(plan.seed),
            now: 0,
            queue: BinaryHeap::new(),
            sequence: 0,
            steps: 0,
            fingerprint: plan.seed,
            digest: DefaultHasher::new(),
            store,
            fronts,
            clients,
            connections: Connections::default(),
            oracle: Oracle::default(),
            operator: Operators::new(&plan),
            hosts: Hosts::default(),
            subscribers: Subscribers::default(),
            disasters: Disasters::default(),
            quarantines: Quarantines::default(),
            old_leases: Vec::new(),
            reconfigure_requests: ReconfigureRequests::default(),
            issued_keys: IssuedKeys::default(),
            own_addresses: OwnAddresses::default(),
            registrants: BTreeMap::new(),
            conditions: NetworkConditions::PERFECT,
            last_clients: BTreeMap::new(),
            last_owners: BTreeMap::new(),
            forgotten_at: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            promised: BTreeMap::new(),
            rogue_batches: BTreeMap::new(),
            healed_at: None,
            responses: Responses::default(),
            counts: Counts::default(),
            waiting: Waiting::default(),
            waits: WaitTable::default(),
            trace: traced.then(VecDeque::new),
            violation: None,
            finished: false,
            plan,
        }
    }

    /// Runs to the end, or to the first violation.
    pub(super) fn run(mut self) -> Result<Report, Box<Failure>> {
        self.begin();
        while !self.finished && self.violation.is_none() {
            let Some(Reverse(next)) = self.queue.pop() else {
                self.violation = Some((Kind::Rule, "the event queue is empty".to_owned()));
                break;
            };
            self.now = next.at;
            self.steps += 1;
            self.fingerprint = self.fingerprint.rotate_left(5) ^ next.at ^ next.sequence;
            if self.steps > STEPS_MAX {
                self.violation =
                    Some((Kind::Rule, "too many steps: probably a livelock".to_owned()));
                break;
            }
            self.dispatch(next.event);
        }
        self.finish_counts();
        match self.violation {
            None => Ok(Report {
                seeds: 1,
                steps: self.steps,
                simulated: Duration::from_nanos(self.now),
                fingerprint: self.fingerprint,
                digest: self.digest.finish(),
                counts: self.counts,
                waits: self.waits,
            }),
            Some((kind, violation)) => Err(Box::new(Failure {
                kind,
                seed: self.plan.seed,
                at: Duration::from_nanos(self.now),
                violation,
                trace: self.trace.map(Vec::from).unwrap_or_default(),
            })),
        }
    }

    fn begin(&mut self) {
        self.bootstrap_store(ClusterId(1), [7; 16]);
        if self.plan.migrates {
            self.migrate();
        }

        for slot in (0..self.fronts.len()).step_by(2) {
            let delay = self.rng.random_range(0..secs(2));
            self.after(delay, Event::FrontStart { slot });
        }
        for client in 0..self.clients.len() - self.plan.disasters.newcomers {
            let delay = self.rng.random_range(self.plan.clients_from..secs(60));
            self.after(
                delay,
                Event::ClientWake {
                    client,
                    generation: 0,
                },
            );
        }
        if self.plan.has_lines() {
            self.wire_routers();
            self.take_first_orders();
        }

        self.schedule_arrivals();
        self.schedule_faults();
        self.schedule_reconfigures();
        self.schedule_registrations();
        for (at, step) in self.plan.script.clone() {
            self.at(at, Event::Script(step));
        }

        let faults = self.plan.faults_for;
        let healing = self.plan.healing_for;
        self.after(faults, Event::Heal);
        self.after(faults + healing, Event::FinalCheck);
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Flush { node, generation } => self.flush(node, generation),
            Event::Commit { term, upto } => self.commit(term, upto),
            Event::Apply { node, generation } => self.apply_committed(node, generation),
            Event::StoreTick { node, generation } => self.store_tick(node, generation),
            Event::Elect => self.elect(),
            Event::StepDown { node, generation } => self.step_down(node, generation),
            Event::Up { connection, bytes } => self.deliver_up(connection, bytes),
            Event::Down { connection, bytes } => self.deliver_down(connection, bytes),
            Event::UpClosed { connection } => self.on_up_closed(connection),
            Event::DownClosed { connection } => self.on_down_closed(connection),
            Event::Dial { slot, generation } => self.dial(slot, generation),
            Event::Dialled { connection } => self.dialled(connection),
            Event::Datagram { slot, datagram } => self.datagram(slot, datagram),
            Event::FrontWake { slot, generation } => self.front_wake(slot, generation),
            Event::NodeStart { node } => self.restart_node(node),
            Event::ReplayRelease { client, bytes } => self.replay_release(client, &bytes),
            Event::Script(step) => self.step(step),
            Event::FrontResume { slot, generation } => self.front_resume(slot, generation),
            Event::FrontStart { slot } => self.front_start(slot),
            Event::FrontExit { slot, generation } => self.front_exit(slot, generation),
            Event::ToClient {
                client,
                slot,
                bytes,
            } => self.client_receive(client, slot, &bytes),
            Event::ClientWake { client, generation } => self.client_wake(client, generation),
            Event::RegistrantWake { client } => self.registrant_wake(client),
            Event::Reconfigure => self.request_reconfigure(),
            Event::LastReconfigure => self.request_final_reconfigure(),
            Event::InjectFault(fault) => self.inject_fault(fault),
            Event::ClearFault(fault) => self.clear_fault(fault),
            Event::Recover => self.recover(),
            Event::RestoreCheck { history } => self.check_restore(history),
            Event::Heal => self.heal(),
            Event::FinalCheck => {
                self.check_waits();
                self.check_recovery();
                self.finished = true;
            }
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Inject(fault) => self.inject_fault(fault),
            Step::Clear(fault) => self.clear_fault(fault),
            Step::Clients(action) => self.all_clients(action),
            Step::Leave { client } => self.client_leave(client),
            Step::Host(edit) => self.edit_hosts(edit),
            Step::Access(change) => self.change_access(change),
            Step::Backup => self.take_backup(),
            Step::ImportAgain => self.import_again(),
            Step::Quarantine { seed } => self.request_quarantine(seed),
            Step::Autonomy { secs } => self.set_autonomy(secs),
        }
    }

    /// Schedules an event after `delay` of true time.
    pub(super) fn after(&mut self, delay: Nanos, event: Event) {
        self.at(self.now.saturating_add(delay), event);
    }

    /// Schedules an event at a true time, but not before now.
    pub(super) fn at(&mut self, at: Nanos, event: Event) {
        self.sequence += 1;
        let scheduled = Scheduled {
            at: at.max(self.now),
            sequence: self.sequence,
            event,
        };
        self.queue.push(Reverse(scheduled));
    }

    /// Reports a rule violation.
    pub(super) fn fail(&mut self, violation: String) {
        self.fail_as(Kind::Rule, violation);
    }

    /// Reports a violation and ends the run, unless the plan's sabotage makes it ignore this kind.
    pub(super) fn fail_as(&mut self, kind: Kind, violation: String) {
        if self.plan.fails_on(kind) {
            trace!(self, "VIOLATION {violation}");
            self.violation.get_or_insert((kind, violation));
        }
    }

    pub(super) fn is_traced(&self) -> bool {
        self.trace.is_some()
    }

    /// Adds a line to the trace.
    pub(super) fn trace(&mut self, line: String) {
        let at = Duration::from_nanos(self.now).as_secs_f64();
        if let Some(trace) = &mut self.trace {
            if trace.len() == TRACE_MAX {
                trace.pop_front();
            }
            trace.push_back(format!("{at:>12.6} {line}"));
        }
    }
}

/// Generates clocks whose rates differ by at most the maximum drift.
struct Clocks {
    rho_ppm: u32,
}

impl Clocks {
    fn draw(&mut self, rng: &mut SmallRng) -> DriftClock {
        // Half the drift in each direction; 1 ppm is 1,000 ppb.
        let half_ppb = u64::from(self.rho_ppm) * 500;
        let rate = match rng.random_range(0..4) {
            // Bugs show up at the extremes.
            0 => TRUE_RATE - half_ppb,
            1 => TRUE_RATE + half_ppb,
            _ => rng.random_range(TRUE_RATE - half_ppb..=TRUE_RATE + half_ppb),
        };
        DriftClock::new(rng.random_range(0..secs(100_000)), rate)
    }
}
