//! Chooses, injects and reverts the nemesis's faults.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use rand::RngExt;

use super::network::{Edit, HOSTS, reservable};
use super::visitors::VISITORS;
use super::{FRONTENDS, RECOVERY_TIMEOUT, STORES, Trial, wall_clock};
use crate::interop::{Deployment, name_of};
use crate::netns::{Node, wait_until};

/// A failure or an operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// SIGKILL, and started again when the round is over.
    Killed(Node),
    /// SIGSTOP, and SIGCONT.
    Paused(Node),
    /// SIGTERM, and started again.
    Stopped(Node),
    /// Partitioned from all (other) store nodes.
    Disconnected(Node),
    /// Partitioned from the clients. The interface keeps its carrier.
    ClientsUnreachable(Node),
    /// A partition between a node and one store node.
    Partitioned(Node, Node),
    /// This percentage of packets is lost on all networks of a node.
    PacketLoss(Node, u8),
    /// A store node is replaced by one with an empty data directory.
    Replaced(Node),
    DiskFrozen(Node),
    DiskFull(Node),
    /// The wall clock is stepped by some seconds, and back.
    ClockStepped(Node, i64),
    /// Twice in a row, the leader is killed and started again once another node leads.
    LeaderMoved,
    /// An operator drains a frontend, then undrains it.
    Drained(Node),
    /// An operator edits the network. This is not undone.
    Edited(Edit),
    /// An operator tries an edit on one relationship, and rolls it back when the round is over.
    RolledBack(Edit),
    /// An operator moves the store's host reservations to other visitors, starting at this index. Half are removed
    /// when the round ends.
    Reserved(u32),
}

fn one_of<T: Copy>(rng: &mut impl RngExt, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

impl Fault {
    /// One to three faults that can happen together.
    pub(super) fn draw_some(rng: &mut impl RngExt) -> Vec<Self> {
        let mut faults: Vec<Self> = Vec::new();
        for _ in 0..rng.random_range(1..=3) {
            let fault = Self::draw(rng);
            if faults.iter().all(|other| other.is_compatible(fault)) {
                faults.push(fault);
            }
        }
        faults
    }

    /// One fault for each frontend, a combination that rarely occurs by chance.
    pub(super) fn draw_for_both_frontends(rng: &mut impl RngExt) -> Vec<Self> {
        let mut draw_for = |node| {
            std::iter::repeat_with(|| Self::draw(rng))
                .find(|fault| fault.nodes().contains(&node) && fault.nodes().len() == 1)
        };
        FRONTENDS.into_iter().filter_map(&mut draw_for).collect()
    }

    fn draw(rng: &mut impl RngExt) -> Self {
        let frontend = one_of(rng, &FRONTENDS);
        let store = one_of(rng, &STORES);
        let any = one_of(rng, &[frontend, store]);
        match rng.random_range(0..17) {
            0 => Self::Killed(any),
            1 => Self::Paused(any),
            2 => Self::Stopped(any),
            3 => Self::Disconnected(any),
            4 => Self::ClientsUnreachable(frontend),
            5 => {
                let others: Vec<Node> = STORES.into_iter().filter(|other| *other != any).collect();
                Self::Partitioned(any, one_of(rng, &others))
            }
            6 => Self::PacketLoss(any, one_of(rng, &[5, 10, 20])),
            7 => Self::Replaced(store),
            8 => Self::DiskFrozen(store),
            9 => Self::DiskFull(store),
            10 => Self::ClockStepped(any, one_of(rng, &[-3600, -3, 3, 86_400])),
            11 => Self::LeaderMoved,
            12 => Self::Drained(frontend),
            13 | 14 => Self::Reserved(rng.random_range(0..VISITORS)),
            // Excludes pool growth, since rolling that back would end leases.
            15 => Self::RolledBack(one_of(
                rng,
                &[Edit::Renamed, Edit::RangeSize, Edit::Buckets, Edit::Times],
            )),
            _ => Self::Edited(one_of(rng, &Edit::ALL)),
        }
    }

    /// Whether two faults can be combined. Losing two of three data directories is left to `disaster`.
    fn is_compatible(self, other: Self) -> bool {
        let conflicts = matches!(
            (self, other),
            (Self::Replaced(_), Self::Replaced(_))
                | (
                    Self::Edited(_) | Self::RolledBack(_),
                    Self::Edited(_) | Self::RolledBack(_)
                )
        );
        !conflicts && self.nodes().is_disjoint(&other.nodes())
    }

    /// Whether a frontend is unaffected by all of the faults.
    pub(super) fn spare_a_frontend(faults: &[Self]) -> bool {
        FRONTENDS
            .iter()
            .any(|node| faults.iter().all(|fault| !fault.nodes().contains(node)))
    }

    /// Whether a frontend exits, and so forgets its leases.
    pub(super) fn ends_frontend(self) -> bool {
        matches!(
            self,
            Self::Killed(Node::Frontend(_)) | Self::Stopped(Node::Frontend(_))
        )
    }

    /// The affected nodes.
    pub(super) fn nodes(self) -> BTreeSet<Node> {
        match self {
            Self::Edited(_) | Self::RolledBack(_) | Self::Reserved(_) => BTreeSet::new(),
            Self::LeaderMoved => BTreeSet::from(STORES),
            Self::Partitioned(one, other) => BTreeSet::from([one, other]),
            Self::Killed(node)
            | Self::Paused(node)
            | Self::Stopped(node)
            | Self::Disconnected(node)
            | Self::ClientsUnreachable(node)
            | Self::PacketLoss(node, _)
            | Self::Replaced(node)
            | Self::DiskFrozen(node)
            | Self::DiskFull(node)
            | Self::ClockStepped(node, _)
            | Self::Drained(node) => BTreeSet::from([node]),
        }
    }

    /// Its kind, for the tally.
    pub(super) fn kind(self) -> &'static str {
        match self {
            Self::Killed(_) => "killed",
            Self::Paused(_) => "paused",
            Self::Stopped(_) => "stopped cleanly",
            Self::Disconnected(_) => "disconnected from the store",
            Self::ClientsUnreachable(_) => "disconnected from clients",
            Self::Partitioned(..) => "two nodes partitioned",
            Self::PacketLoss(..) => "packets lost",
            Self::Replaced(_) => "store node replaced",
            Self::DiskFrozen(_) => "disk frozen",
            Self::DiskFull(_) => "disk full",
            Self::ClockStepped(..) => "clock stepped",
            Self::LeaderMoved => "leader moved",
            Self::Drained(_) => "drained",
            Self::Edited(_) => "network edited",
            Self::RolledBack(_) => "edit rolled back",
            Self::Reserved(_) => "hosts changed",
        }
    }

    /// Whether this is an operator command, which needs a store quorum.
    pub(super) fn is_command(self) -> bool {
        matches!(
            self,
            Self::Drained(_) | Self::Edited(_) | Self::RolledBack(_) | Self::Reserved(_)
        )
    }

    pub(super) fn inject(self, trial: &mut Trial<'_>) -> Result<()> {
        let lab = trial.site.lab;
        let cluster = &mut trial.site.cluster;
        match self {
            Self::Killed(node) => cluster.kill_node(node),
            Self::Paused(node) => cluster.signal(node, Signal::SIGSTOP),
            Self::Stopped(node) => cluster.stop_node(node).map(drop),
            Self::Disconnected(node) => lab.cut(node, "eth1"),
            Self::ClientsUnreachable(node) => lab.cut(node, "eth0"),
            Self::Partitioned(one, other) => {
                let other = lab.store_address(other)?;
                let rules = format!(
                    "add rule inet lab in ip6 saddr {other} drop\nadd rule inet lab out ip6 daddr {other} drop\n"
                );
                lab.firewall(one, &rules)
            }
            Self::PacketLoss(node, percent) => {
                lab.add_packet_loss(node, "eth1", percent)?;
                if matches!(node, Node::Frontend(_)) {
                    lab.add_packet_loss(node, "eth0", percent)
                } else {
                    Ok(())
                }
            }
            Self::Replaced(node) => {
                cluster.kill_node(node)?;
                trial.disks.wipe(&Deployment::data_dir(lab, node)?)
            }
            Self::DiskFrozen(node) => trial.disks.freeze(&Deployment::data_dir(lab, node)?),
            Self::DiskFull(node) => trial.disks.fill(&Deployment::data_dir(lab, node)?),
            Self::ClockStepped(node, secs) => wall_clock::set(lab, node, secs),
            Self::LeaderMoved => (0..2).try_for_each(|_| cluster.move_leader()),
            // The store may have no leader, in which case nothing is drained.
            Self::Drained(node) => {
                let _refused = cluster.admin(&["frontend", "drain", &name_of(node)?]);
                Ok(())
            }
            Self::Reserved(first) => {
                let mut csv = String::new();
                for n in 0..HOSTS {
                    // The network file's hosts use the even-numbered visitors.
                    let visitor = ((first + u32::from(18 * n)) % VISITORS) | 1;
                    let (keys, values): (Vec<_>, Vec<_>) = trial
                        .network
                        .provider
                        .host_keys(visitor)
                        .into_iter()
                        .unzip();
                    if n == 0 {
                        csv += &format!("name,{},addresses\n", keys.join(","));
                    }
                    csv += &format!("store-{n},{},{}\n", values.join(","), reservable(HOSTS + n));
                }

                let file = lab.dir().join("hosts.csv");
                std::fs::write(&file, csv)?;
                let _refused = cluster.admin(&[
                    "hosts",
                    "import",
                    &file.to_string_lossy(),
                    "--allow-lease-loss",
                ]);
                Ok(())
            }
            Self::RolledBack(edit) => {
                let mut edited = trial.network;
                edited.edit(edit);
                // `[timing]` applies to the whole network.
                let only: &[&str] = if edit == Edit::Times {
                    &[]
                } else {
                    &["--only", "pair"]
                };
                if let Err(error) = cluster.apply_with(&edited.text(), only) {
                    println!("    the edit was refused: {error:#}");
                }
                Ok(())
            }
            // If the store refuses the edit now, it is reapplied when the round ends.
            Self::Edited(edit) => {
                trial.network.edit(edit);
                let _refused = cluster.apply(&trial.network.text());
                Ok(())
            }
        }
    }

    pub(super) fn revert(self, trial: &mut Trial<'_>) -> Result<()> {
        let lab = trial.site.lab;
        let cluster = &mut trial.site.cluster;
        match self {
            Self::Killed(node) | Self::Stopped(node) | Self::Replaced(node) => cluster.run(node),
            Self::Paused(node) => cluster.signal(node, Signal::SIGCONT),
            Self::Disconnected(node)
            | Self::ClientsUnreachable(node)
            | Self::PacketLoss(node, _)
            | Self::Partitioned(node, _) => lab.heal(node),
            Self::DiskFrozen(node) => trial.disks.thaw(&Deployment::data_dir(lab, node)?),
            Self::DiskFull(node) => {
                match cluster.try_reap(node)? {
                    Some(output) => {
                        ensure!(output.contains("disk full"), "{node} ended with:\n{output}")
                    }
                    // It may be about to exit.
                    None => cluster.kill_node(node)?,
                }
                trial.disks.free(&Deployment::data_dir(lab, node)?)?;
                cluster.run(node)
            }
            Self::ClockStepped(node, _) => wall_clock::set(lab, node, 0),
            Self::LeaderMoved => Ok(()),
            Self::Reserved(_) => {
                let _refused = cluster.admin(&[
                    "hosts", "remove", "store-0", "store-1", "store-2", "store-3",
                ]);
                Ok(())
            }
            Self::Drained(node) => {
                wait_until("a frontend to be undrained", RECOVERY_TIMEOUT, || {
                    Ok(cluster
                        .admin(&["frontend", "undrain", &name_of(node)?])
                        .ok()
                        .map(drop))
                })
            }
            Self::RolledBack(_) => {
                wait_until("an edit to be rolled back", RECOVERY_TIMEOUT, || {
                    Ok(cluster
                        .admin(&[
                            "network",
                            "rollback",
                            &trial.version.to_string(),
                            "--allow-lease-loss",
                        ])
                        .ok()
                        .map(drop))
                })
            }
            Self::Edited(_) => wait_until("an edit to be applied", RECOVERY_TIMEOUT, || {
                Ok(cluster.apply(&trial.network.text()).ok())
            }),
        }
    }
}
