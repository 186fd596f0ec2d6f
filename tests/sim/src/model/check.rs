//! The model's transitions, invariants and exploration.
//!
//! The properties concern the promises made to clients and are evaluated in true time, which neither the store nor
//! the frontends can observe. `moves` supplies the actions for stateright's breadth-first search.

use super::config::{Config, Sabotage};
use super::milestone::{Milestone, Milestones};
use super::moves::Action;
use super::state::{Batch, CLIENTS, World};
use super::store::{Rules, number};
use stateright::{Checker, HasDiscoveries, Model, Property};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The invariant: no two clients hold unexpired leases on one address.
pub const ONE_OWNER: &str = "one holder";
/// Stability: no address becomes free while a client holds it or a Reply that assigns it is in flight.
pub const NOT_FREED: &str = "not freed under its holder";
/// Stability: no promise is refused unless its session has fully expired.
pub const NOT_REFUSED: &str = "no promise refused";

/// R6: a superseded session owns no open range, so its ranges can be granted again after a bounded time.
pub const NO_OPEN_RANGE: &str = "superseded without open ranges";

/// The model that stateright explores.
#[derive(Debug)]
pub struct Leases {
    pub(super) config: Config,
    milestones: Arc<Milestones>,
}

impl Leases {
    fn rules(&self) -> Rules<'_> {
        Rules {
            config: &self.config,
            milestones: &self.milestones,
        }
    }

    /// Checks safety (docs/design/safety.md#guarantees-and-assumptions) one step ahead: no promise that is possible
    /// now, even beyond the promise limit, would assign an address to a second client. This saves exploring the
    /// states after the last promise. The check ignores the limits that a stale journal or a working set puts on
    /// promises, which only makes it stricter.
    fn no_duplicate_possible(&self, world: &World) -> bool {
        (0..self.config.addresses).all(|address| {
            let mut owners = (0..CLIENTS).filter(|c| world.held_until[*c][address] > world.now);
            let Some(owner) = owners.next() else {
                return true;
            };
            let other = number(1 - owner);
            owners.next().is_none()
                && world
                    .sessions
                    .iter()
                    .filter_map(|s| s.process.as_ref())
                    .all(|process| {
                        let acked_until = process.records[address].map_or(0, |r| r.acked_until);
                        let may_promise =
                            |acked| process.promise(&self.config, world.now, acked).is_some();
                        let creates =
                            process.may_create(&self.config, address, other) && may_promise(0);
                        let extends =
                            process.may_extend(address, other) && may_promise(acked_until);
                        !creates && !extends
                    })
        })
    }

    /// Advances true time and, unless `stalled`, cluster time.
    fn tick(&self, world: &mut World, stalled: bool) {
        world.now += 1;
        for process in world.sessions.iter_mut().filter_map(|s| s.process.as_mut()) {
            process.sent_this_tick = false;
        }
        if !stalled {
            world.advance_time(self.rules());
        }
    }

    fn deliver(&self, world: &mut World, s: usize, keep_copy: bool) -> Option<()> {
        let batch = world.sessions[s].sent.iter_mut().find(|b| !b.applied)?;
        batch.applied = true;
        let batch = *batch;
        if keep_copy {
            world.copy = Some((number(s), batch));
        }
        if world.sessions[s].process.is_none() {
            world.sessions[s].sent.retain(|b| !b.applied);
        }
        world.apply_batch(self.rules(), s, &batch, false);
        Some(())
    }

    fn deliver_copy(&self, world: &mut World) -> Option<()> {
        let (s, batch) = world.copy.take()?;
        if self.config.has(Sabotage::BatchesAppliedTwice) {
            world.apply_batch(self.rules(), usize::from(s), &batch, true);
        } else {
            self.milestones.record(Milestone::Repeated);
        }
        // One duplicate per run is enough, so leave a placeholder that prevents another.
        world.copy = Some((s, Batch::default()));
        Some(())
    }

    fn apply(&self, world: &mut World, action: Action) -> Option<()> {
        let rules = self.rules();
        match action {
            Action::Tick { stalled } => self.tick(world, stalled),
            Action::Open {
                frontend,
                proved,
                presents,
            } => {
                world.open_session(rules, frontend, proved, presents);
                if !self.config.successors_serve {
                    world.stop_process(world.sessions.len() - 1);
                }
            }
            Action::Crash(s) => world.stop_process(s),
            Action::Close(s) => {
                world.sessions[s].process.as_mut()?.closing = true;
                world.send(rules, s, None, false)?;
            }
            Action::Send(s, wants) => world.send(rules, s, wants, false)?,
            Action::SendAcks(s) => world.send(rules, s, None, true)?,
            Action::Commit(s) => self.deliver(world, s, false)?,
            Action::CommitAndKeepCopy(s) => self.deliver(world, s, true)?,
            Action::DeliverCopy => self.deliver_copy(world)?,
            Action::CommitSecond(s) => {
                let first = world.sessions[s].sent.iter().position(|b| !b.applied)?;
                world.sessions[s].sent.swap(first, first + 1);
                self.deliver(world, s, false)?;
            }
            Action::Read(s) => world.read(rules, s)?,
            Action::Request(s, address, client) => world.assign(rules, s, address, client)?,
            Action::Renew(s, address, client) => world.renew(rules, s, address, client)?,
            Action::Release(s, address, client) => {
                world.client_release(rules, s, address, client)?
            }
            Action::PostRelease(s, address) => world.post_release(&self.config, s, address)?,
            Action::ReceiveRelease(s, address) => world.receive_release(rules, s, address)?,
            Action::Claim(s, address, client) => {
                world.sessions[s].process.as_mut()?.claims[address] = Some(client);
            }
            Action::FailJournal { session, erased } => world.fail_journal(session, erased)?,
            Action::RewriteJournal(s) => world.rewrite_journal(rules, s),
            Action::Reboot { session, sealed } => world.reboot(rules, session, sealed)?,
            Action::Replay(s) => world.replay(rules, s)?,
            Action::AddRange(s, address) => world.sessions[s].working_set.as_mut()?.add(address),
            Action::RemoveRange(s, address) => {
                world.sessions[s].working_set.as_mut()?.added_for[address] = None
            }
            Action::WriteWorkingSet(s) => world.sessions[s].working_set.as_mut()?.start_write(),
            Action::SyncWorkingSet(s) => {
                let set = world.sessions[s].working_set.as_mut()?;
                set.synced = set.writing.take()?;
            }
            Action::SendVoiding(s) => world.send_voiding(rules, s)?,
        }
        Some(())
    }
}

impl Model for Leases {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World::start(&self.config).canonical(&self.config)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.promises >= self.config.promises && world.is_settled() {
            return;
        }
        self.all_actions(world, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        self.apply(&mut next, action)?;
        Some(next.canonical(&self.config))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_OWNER, |model, world| model.no_duplicate_possible(world)),
            Property::always(NOT_FREED, |_, world: &World| !world.freed_while_held),
            Property::always(NOT_REFUSED, |_, world: &World| !world.promise_refused),
            Property::always(NO_OPEN_RANGE, |_, world: &World| {
                let is_superseded = |owner: u8| world.sessions[usize::from(owner)].superseded;
                world
                    .ranges
                    .iter()
                    .all(|r| r.closed || !r.owner.is_some_and(is_superseded))
            }),
        ]
    }
}

#[derive(Debug)]
pub struct Counterexample {
    /// The violated property.
    pub property: &'static str,
    /// The steps from the initial state. Canonicalisation may swap client and address numbers between steps.
    pub actions: Vec<Action>,
}

/// The result of an exploration.
#[derive(Debug)]
pub struct Outcome {
    /// The number of distinct states.
    pub states: usize,
    /// The number of steps on the longest path explored.
    pub depth: usize,
    pub elapsed: Duration,
    pub violations: Vec<Counterexample>,
    /// The milestones reached.
    pub milestones: Arc<Milestones>,
}

/// Explores all states, or stops once one of the named properties is violated. If none is named, any violation stops
/// it.
#[must_use]
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the run time is only reported"
)]
pub fn explore(config: Config, threads: usize, until: &[&'static str]) -> Outcome {
    let started = std::time::Instant::now();
    let milestones = Arc::new(Milestones::default());
    let model = Leases {
        config,
        milestones: Arc::clone(&milestones),
    };
    let until: BTreeSet<&'static str> = until.iter().copied().collect();
    let finish = if until.is_empty() {
        HasDiscoveries::Any
    } else {
        HasDiscoveries::AnyOf(until)
    };
    let checker = model
        .checker()
        .threads(threads)
        .finish_when(finish)
        .spawn_bfs()
        .join();
    let mut violations: Vec<Counterexample> = checker
        .discoveries()
        .into_iter()
        .map(|(property, path)| Counterexample {
            property,
            actions: path.into_actions(),
        })
        .collect();
    violations.sort_by_key(|f| f.property);
    Outcome {
        states: checker.unique_state_count(),
        depth: checker.max_depth(),
        elapsed: started.elapsed(),
        violations,
        milestones,
    }
}
