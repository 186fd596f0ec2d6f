//! Fault injection, including badly timed operator actions.
//!
//! Faults are generated from the plan's seed, have individual durations and may overlap. [`Event::Heal`] ends all of
//! them.

use super::changes::change;
use super::clock::{Nanos, ms, secs};
use super::disasters::Disaster;
use super::frontend::MachineFault;
use super::network::NetworkConditions;
use super::plan::Operator;
use super::world::{Event, World, trace};
use crate::disk::DiskHealth;
use leasehold_proto::types::FrontendId;
use leasehold_store_core::machine::Command;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Fault {
    /// The process of a frontend is killed.
    FrontCrash { frontend: usize },
    /// A frontend's process is suspended.
    FrontPause { frontend: usize, duration: Nanos },
    /// A frontend's machine is paused, including its clock.
    FrontFreeze { frontend: usize, duration: Nanos },
    /// A frontend stops cleanly, and starts again.
    FrontStop { frontend: usize },
    /// A frontend's machine or disk fails.
    Machine {
        frontend: usize,
        fault: MachineFault,
    },
    /// A second process with the same frontend name starts.
    FrontTwin { frontend: usize },
    /// A frontend is partitioned from the store, in one or both directions.
    StoreCut { slot: usize, up: bool, down: bool },
    /// A frontend is partitioned from one store node.
    NodeCut { slot: usize, node: usize },
    /// Messages to and from the store are delayed by up to `duration`. They stay in order, and the connection stays
    /// up.
    StoreSlow { slot: usize, duration: Nanos },
    /// A frontend's link to the store carries only this many bytes a second in each direction.
    StoreNarrow { slot: usize, bytes_per_sec: u64 },
    /// The store's disks stall, so nothing is committed. The leader stays.
    CommitsStall { duration: Nanos },
    /// Drops a frontend's messages from (`deaf`) or to (`mute`) the clients on `path`.
    ClientCut {
        slot: usize,
        path: Path,
        deaf: bool,
        mute: bool,
    },
    /// A frontend's client link loses carrier, and the frontend reports it.
    LinkDown { slot: usize },
    /// A frontend's connections break.
    ConnectionReset { slot: usize },
    /// A store node is killed.
    NodeCrash { node: usize },
    /// A store node is killed, and its disk is lost.
    NodeLost { node: usize },
    /// A majority of store nodes lose their disks, and an operator restores the cluster from an up-to-date node.
    StoreLost,
    /// The store loses committed data.
    Disaster(Disaster),
    /// A store node is partitioned from its peers.
    NodePartition { node: usize },
    /// The leader is deposed.
    Depose,
    /// Datagrams are lost, repeated or delayed more often.
    Storm { loss: f64, repeat: f64, slow: f64 },
    /// An operator declares a frontend down once its heartbeats stop, and withdraws the declaration when the fault
    /// ends.
    Declare { frontend: usize },
    /// An operator drains a frontend until the fault ends.
    Drain { frontend: usize },
    /// An operator changes the configuration. When the fault ends, the operator restores it.
    Configure { seed: u64 },
}

/// The clients that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Path {
    /// Directly attached clients.
    Direct,
    /// Clients behind relays.
    Relayed,
    All,
}

impl Path {
    /// As indexes: [`super::network::DIRECT`] and [`super::network::RELAYED`].
    fn indexes(self) -> &'static [usize] {
        match self {
            Self::Direct => &[super::network::DIRECT],
            Self::Relayed => &[super::network::RELAYED],
            Self::All => &[super::network::DIRECT, super::network::RELAYED],
        }
    }
}

impl World {
    /// Draws the faults of the whole run.
    pub(super) fn schedule_faults(&mut self) {
        let baseline = self.plan.network_conditions;
        self.conditions = NetworkConditions {
            loss: baseline.0,
            repeat: baseline.1,
            slow: baseline.2,
        };
        let mut at = secs(30);
        let gap = self.plan.fault_gap;
        while gap > 0 && at + secs(1) < self.plan.faults_for {
            let (fault, duration) = self.draw_fault();
            self.after(at, Event::InjectFault(fault));
            self.after(at + duration, Event::ClearFault(fault));
            at += self.rng.random_range(gap / 8..gap * 2);
        }
    }

    fn draw_fault(&mut self) -> (Fault, Nanos) {
        let frontend = self.rng.random_range(0..self.fronts.len() / 2);
        let slot = frontend * 2 + usize::from(self.rng.random_bool(0.2));
        let node = self.rng.random_range(0..self.store.nodes.len());
        // Sometimes long enough that autonomy ends.
        let long = if self.rng.random_bool(0.4) {
            secs(120)..secs(600)
        } else {
            secs(2)..secs(60)
        };
        let long = self.rng.random_range(long);
        let short = self.rng.random_range(ms(200)..secs(30));
        if self.plan.operator != Operator::Quiet && self.rng.random_bool(0.2) {
            return match self.rng.random_range(0..10) {
                0..3 => (Fault::Declare { frontend }, long),
                3..5 => (Fault::Drain { frontend }, long),
                _ => (
                    Fault::Configure {
                        seed: self.rng.random(),
                    },
                    long * 2,
                ),
            };
        }
        match self.rng.random_range(0..100) {
            0..12 => (
                Fault::FrontCrash { frontend },
                self.rng.random_range(ms(100)..secs(120)),
            ),
            12..22 => (
                Fault::FrontPause {
                    frontend,
                    duration: if long > secs(300) { short } else { long },
                },
                0,
            ),
            22..25 => (
                Fault::FrontFreeze {
                    frontend,
                    duration: short.max(ms(1100)),
                },
                0,
            ),
            25..27 => (
                Fault::FrontFreeze {
                    frontend,
                    duration: self.rng.random_range(ms(10)..ms(1000)),
                },
                0,
            ),
            27..32 => (
                Fault::FrontStop { frontend },
                self.rng.random_range(secs(1)..secs(60)),
            ),
            32..37 => (Fault::FrontTwin { frontend }, long),
            37..40 => (
                Fault::StoreSlow {
                    slot,
                    duration: long,
                },
                long,
            ),
            40..55 => {
                let (up, down) = [(true, true), (true, true), (true, false), (false, true)]
                    [self.rng.random_range(0..4)];
                (Fault::StoreCut { slot, up, down }, long)
            }
            55..58 => (Fault::NodeCut { slot, node }, long),
            58..61 => (Fault::LinkDown { slot }, long),
            61..68 => {
                let path = [Path::Direct, Path::Relayed, Path::All, Path::All]
                    [self.rng.random_range(0..4)];
                let (deaf, mute) =
                    [(true, true), (true, false), (false, true)][self.rng.random_range(0..3)];
                (
                    Fault::ClientCut {
                        slot,
                        path,
                        deaf,
                        mute,
                    },
                    long,
                )
            }
            68..72 => (Fault::ConnectionReset { slot }, 0),
            72..80 => (
                Fault::NodeCrash { node },
                self.rng.random_range(ms(500)..secs(90)),
            ),
            80..82 => (Fault::NodeLost { node }, long),
            82..90 => (Fault::NodePartition { node }, short),
            90..93 => (Fault::Depose, 0),
            _ => {
                let loss = self.rng.random_range(0.0..0.6);
                let repeat = self.rng.random_range(0.0..0.5);
                let slow = self.rng.random_range(0.0..0.7);
                (Fault::Storm { loss, repeat, slow }, short * 3)
            }
        }
    }

    /// The slot in which a process of the frontend runs, if there is one.
    fn running_slot(&self, frontend: usize) -> Option<usize> {
        [frontend * 2, frontend * 2 + 1]
            .into_iter()
            .find(|s| self.fronts[*s].up)
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind of fault")]
    pub(super) fn inject_fault(&mut self, fault: Fault) {
        if self.healed_at.is_some() {
            return;
        }
        trace!(self, "fault injected: {fault:?}");
        match fault {
            Fault::FrontCrash { frontend } => {
                if let Some(slot) = self.running_slot(frontend) {
                    self.counts.frontend_crashes += 1;
                    self.front_die(slot);
                    self.maybe_declare(frontend, true);
                }
            }
            Fault::FrontPause { frontend, duration } => {
                if let Some(slot) = self.running_slot(frontend) {
                    self.counts.frontend_pauses += 1;
                    self.front_pause(slot, duration, false);
                }
            }
            Fault::FrontFreeze { frontend, duration } => {
                if let Some(slot) = self
                    .running_slot(frontend)
                    .filter(|s| !self.fronts[*s].is_paused())
                {
                    self.counts.frontend_clock_jumps += 1;
                    self.front_pause(slot, duration, true);
                }
            }
            Fault::FrontStop { frontend } => {
                if let Some(slot) = self.running_slot(frontend) {
                    let now = self.fronts[slot].clock.local(self.now);
                    self.fronts[slot].stopping = true;
                    self.fronts[slot].engine.begin_stop(now);
                }
            }
            Fault::Machine { frontend, fault } => {
                if let Some(slot) = self.running_slot(frontend) {
                    self.inject_machine_fault(slot, fault);
                }
            }
            Fault::FrontTwin { frontend } => {
                let idle = [frontend * 2, frontend * 2 + 1]
                    .into_iter()
                    .find(|s| !self.fronts[*s].up);
                if let Some(slot) = idle {
                    self.counts.duplicate_frontends += 1;
                    self.disasters.changed_at = self.now;
                    self.front_start(slot);
                }
            }
            Fault::StoreCut { slot, up, down } => {
                self.counts.frontend_store_partitions += 1;
                for node in 0..self.store.nodes.len() {
                    self.change_cut(slot, node, up, down, true);
                }
                self.maybe_declare(slot / 2, false);
            }
            Fault::NodeCut { slot, node } => {
                self.counts.frontend_store_partitions += 1;
                self.change_cut(slot, node, true, true, true);
            }
            Fault::StoreNarrow {
                slot,
                bytes_per_sec,
            } => {
                self.counts.narrow_links += 1;
                self.connections.narrow.insert(slot, bytes_per_sec);
            }
            Fault::CommitsStall { duration } => {
                self.counts.commit_stalls += 1;
                self.store.stalled_until = self.now + duration;
            }
            Fault::StoreSlow { slot, duration } => {
                self.counts.frontend_store_delays += 1;
                self.connections.slow.insert(slot, duration);
            }
            Fault::ClientCut {
                slot,
                path,
                deaf,
                mute,
            } => {
                self.counts.frontend_client_partitions += 1;
                for index in path.indexes() {
                    self.fronts[slot].rx_blocked[*index] += u32::from(deaf);
                    self.fronts[slot].tx_blocked[*index] += u32::from(mute);
                }
            }
            Fault::LinkDown { slot } => {
                self.counts.links_down += 1;
                self.fronts[slot].link_down += 1;
            }
            Fault::ConnectionReset { slot } => self.break_connections_of_front(slot, secs(1)),
            Fault::NodeCrash { node } => self.crash_node(node),
            Fault::NodeLost { node } => self.lose_disk(node),
            Fault::StoreLost => self.restore_from_export(),
            Fault::Disaster(disaster) => self.strike(disaster),
            Fault::NodePartition { node } => self.partition_node(node),
            Fault::Depose => self.depose(true),
            Fault::Storm { loss, repeat, slow } => {
                self.conditions = NetworkConditions { loss, repeat, slow }
            }
            Fault::Declare { frontend } => {
                let frontend = self.name_of(frontend);
                self.declare_down(frontend);
            }
            Fault::Drain { frontend } => {
                let frontend = self.name_of(frontend);
                self.submit(Command::Drain { frontend, on: true });
            }
            Fault::Configure { seed } => {
                let mut rng = SmallRng::seed_from_u64(seed);
                let description =
                    change(&mut self.operator.network, &self.plan.frontends, &mut rng);
                self.plan.limit_durations(&mut self.operator.network);
                trace!(self, "an operator changes the configuration: {description}");
                self.submit_network();
            }
        }
    }

    pub(super) fn clear_fault(&mut self, fault: Fault) {
        if self.healed_at.is_some() {
            return;
        }
        trace!(self, "fault cleared: {fault:?}");
        match fault {
            Fault::Machine {
                frontend,
                fault: MachineFault::Disk(_),
            } => self.repair_disks(frontend),
            Fault::Machine {
                fault: MachineFault::Reverted(_),
                ..
            } => {}
            Fault::FrontCrash { frontend }
            | Fault::FrontStop { frontend }
            | Fault::Machine { frontend, .. } => {
                if self.running_slot(frontend).is_none() {
                    self.front_start(frontend * 2);
                }
            }
            Fault::StoreCut { slot, up, down } => {
                for node in 0..self.store.nodes.len() {
                    self.change_cut(slot, node, up, down, false);
                }
                self.release_held();
            }
            Fault::NodeCut { slot, node } => {
                self.change_cut(slot, node, true, true, false);
                self.release_held();
            }
            Fault::StoreNarrow { slot, .. } => {
                self.connections.narrow.remove(&slot);
            }
            Fault::StoreSlow { slot, .. } => {
                self.connections.slow.remove(&slot);
            }
            Fault::ClientCut {
                slot,
                path,
                deaf,
                mute,
            } => {
                for index in path.indexes() {
                    self.fronts[slot].rx_blocked[*index] -= u32::from(deaf);
                    self.fronts[slot].tx_blocked[*index] -= u32::from(mute);
                }
            }
            Fault::LinkDown { slot } => self.fronts[slot].link_down -= 1,
            Fault::NodeCrash { node } | Fault::NodeLost { node } => self.restart_node(node),
            Fault::NodePartition { node } => {
                self.store.nodes[node].cut -= 1;
                self.rejoin_node(node);
            }
            Fault::Storm { .. } => {
                let baseline = self.plan.network_conditions;
                self.conditions = NetworkConditions {
                    loss: baseline.0,
                    repeat: baseline.1,
                    slow: baseline.2,
                };
            }
            Fault::Declare { frontend } => {
                let frontend = self.name_of(frontend);
                self.submit(Command::WithdrawDown { frontend });
            }
            Fault::Drain { frontend } => {
                let frontend = self.name_of(frontend);
                self.submit(Command::Drain {
                    frontend,
                    on: false,
                });
            }
            Fault::Configure { .. } => {
                self.operator.network = self.plan.network.clone();
                self.submit_network();
            }
            Fault::FrontPause { .. }
            | Fault::FrontFreeze { .. }
            | Fault::FrontTwin { .. }
            | Fault::ConnectionReset { .. }
            | Fault::CommitsStall { .. }
            | Fault::StoreLost
            | Fault::Disaster(_)
            | Fault::Depose => {}
        }
    }

    /// May have the operator immediately declare an unreachable frontend down. `crashed` is whether its process has
    /// really stopped.
    fn maybe_declare(&mut self, frontend: usize, crashed: bool) {
        let declares = match self.plan.operator {
            Operator::Quiet => false,
            Operator::Careful => crashed && self.rng.random_bool(0.5),
            Operator::Mistaken => self.rng.random_bool(0.3),
        };
        if declares {
            let frontend = self.name_of(frontend);
            self.declare_down(frontend);
        }
    }

    fn repair_disks(&mut self, frontend: usize) {
        for disk in self.fronts[frontend * 2..][..2]
            .iter_mut()
            .flat_map(|front| &mut front.disk)
        {
            disk.health = DiskHealth::Good;
        }
    }

    fn declare_down(&mut self, frontend: FrontendId) {
        let newest = self.store.reference.newest_epoch();
        self.submit(Command::DeclareDown { frontend, newest });
    }

    fn name_of(&self, frontend: usize) -> FrontendId {
        self.fronts[frontend * 2].id.clone()
    }

    /// Has the operator set the autonomy of all pools.
    pub(super) fn set_autonomy(&mut self, secs: u64) {
        for pool in &mut self.operator.network.pools {
            pool.autonomy_ms = secs * 1000;
        }
        self.submit_network();
    }

    pub(super) fn submit_network(&mut self) {
        leasehold_model::network::fill_defaults(&mut self.operator.network);
        let network = self.operator.network.clone();
        self.submit(Command::ApplyNetwork {
            expected_version: 0,
            network: Box::new(network),
            about: Default::default(),
        });
    }

    fn change_cut(&mut self, slot: usize, node: usize, up: bool, down: bool, starts: bool) {
        let cut = self.connections.cuts.entry((slot, node)).or_default();
        let change = |count: &mut u32| *count = if starts { *count + 1 } else { *count - 1 };
        if up {
            change(&mut cut.0);
        }
        if down {
            change(&mut cut.1);
        }
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) {
        trace!(self, "faults end");
        self.healed_at = Some(self.now);
        self.conditions = NetworkConditions::PERFECT;
        self.connections.cuts.clear();
        self.connections.slow.clear();
        self.connections.narrow.clear();
        self.release_held();
        for slot in 0..self.fronts.len() {
            self.fronts[slot].rx_blocked = [0; 2];
            self.fronts[slot].tx_blocked = [0; 2];
            self.fronts[slot].link_down = 0;
        }
        for frontend in 0..self.fronts.len() / 2 {
            self.repair_disks(frontend);
            if self.running_slot(frontend).is_none() {
                self.front_start(frontend * 2);
            }
        }
        for node in 0..self.store.nodes.len() {
            self.store.nodes[node].cut = 0;
            self.restart_node(node);
            self.rejoin_node(node);
        }
    }
}
