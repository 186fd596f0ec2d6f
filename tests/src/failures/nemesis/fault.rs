//! The faults of the nemesis: how they are drawn, begun and undone.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use rand::Rng;

use super::network::{Edit, HOSTS, reservable};
use super::visitors::{VISITORS, duid};
use super::{FRONTENDS, HEALING, Life, STORES, wall_clock};
use crate::interop::{Deployment, name_of};
use crate::netns::{Node, wait_until};

/// Something that goes wrong, or that an operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// SIGKILL, and started again when the round is over.
    Killed(Node),
    /// SIGSTOP, and SIGCONT.
    Paused(Node),
    /// SIGTERM, and started again.
    Stopped(Node),
    /// Cut off from the store nodes, or from the other ones.
    CutOff(Node),
    /// Cut off from the clients. The interface keeps its carrier.
    Unheard(Node),
    /// A node and a store node do not hear each other.
    Parted(Node, Node),
    /// This percentage of packets is lost on all networks of a node.
    Loses(Node, u8),
    /// A store node is replaced by one with an empty data folder.
    Replaced(Node),
    Frozen(Node),
    Full(Node),
    /// The wall clock is stepped by some seconds, and back.
    Stepped(Node, i64),
    /// Twice in a row, the leader is killed and started again once another node leads.
    LeaderMoved,
    /// An operator drains a frontend, and takes it back.
    Drained(Node),
    /// An operator edits the network. This is not undone.
    Edited(Edit),
    /// An operator tries an edit on one relationship, and rolls it back when the round is over.
    RolledBack(Edit),
    /// An operator gives the addresses of the store's hosts to other visitors, from this one on. Half of them are removed
    /// when the round is over.
    Reserved(u32),
}

fn one_of<T: Copy>(rng: &mut impl Rng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

impl Fault {
    /// One to three faults that can happen together.
    pub(super) fn draw_some(rng: &mut impl Rng) -> Vec<Self> {
        let mut faults: Vec<Self> = Vec::new();
        for _ in 0..rng.random_range(1..=3) {
            let fault = Self::draw(rng);
            if faults.iter().all(|other| other.goes_with(fault)) {
                faults.push(fault);
            }
        }
        faults
    }

    /// A fault of each frontend. Chance seldom draws these together.
    pub(super) fn draw_for_both_frontends(rng: &mut impl Rng) -> Vec<Self> {
        let mut of = |node| {
            std::iter::repeat_with(|| Self::draw(rng))
                .find(|fault| fault.nodes().contains(&node) && fault.nodes().len() == 1)
        };
        FRONTENDS.into_iter().filter_map(&mut of).collect()
    }

    fn draw(rng: &mut impl Rng) -> Self {
        let (frontend, store) = (one_of(rng, &FRONTENDS), one_of(rng, &STORES));
        let any = one_of(rng, &[frontend, store]);
        match rng.random_range(0..17) {
            0 => Self::Killed(any),
            1 => Self::Paused(any),
            2 => Self::Stopped(any),
            3 => Self::CutOff(any),
            4 => Self::Unheard(frontend),
            5 => {
                let others: Vec<Node> = STORES.into_iter().filter(|other| *other != any).collect();
                Self::Parted(any, one_of(rng, &others))
            }
            6 => Self::Loses(any, one_of(rng, &[5, 10, 20])),
            7 => Self::Replaced(store),
            8 => Self::Frozen(store),
            9 => Self::Full(store),
            10 => Self::Stepped(any, one_of(rng, &[-3600, -3, 3, 86_400])),
            11 => Self::LeaderMoved,
            12 => Self::Drained(frontend),
            13 | 14 => Self::Reserved(rng.random_range(0..VISITORS)),
            // A pool that is made smaller again would end leases.
            15 => {
                Self::RolledBack(one_of(rng, &[Edit::Renamed, Edit::RangeSize, Edit::Buckets, Edit::Times]))
            }
            _ => Self::Edited(one_of(rng, &Edit::ALL)),
        }
    }

    /// Two lost data directories of three need a restore, which `integration/refounding.rs` tries.
    fn goes_with(self, other: Self) -> bool {
        let is_twice = matches!(
            (self, other),
            (Self::Replaced(_), Self::Replaced(_))
                | (Self::Edited(_) | Self::RolledBack(_), Self::Edited(_) | Self::RolledBack(_))
        );
        !is_twice && self.nodes().is_disjoint(&other.nodes())
    }

    /// The nodes that it strikes.
    pub(super) fn nodes(self) -> BTreeSet<Node> {
        match self {
            Self::Edited(_) | Self::RolledBack(_) | Self::Reserved(_) => BTreeSet::new(),
            Self::LeaderMoved => BTreeSet::from(STORES),
            Self::Parted(one, other) => BTreeSet::from([one, other]),
            Self::Killed(node)
            | Self::Paused(node)
            | Self::Stopped(node)
            | Self::CutOff(node)
            | Self::Unheard(node)
            | Self::Loses(node, _)
            | Self::Replaced(node)
            | Self::Frozen(node)
            | Self::Full(node)
            | Self::Stepped(node, _)
            | Self::Drained(node) => BTreeSet::from([node]),
        }
    }

    /// Its kind, for the tally.
    pub(super) fn kind(self) -> &'static str {
        match self {
            Self::Killed(_) => "killed",
            Self::Paused(_) => "paused",
            Self::Stopped(_) => "stopped cleanly",
            Self::CutOff(_) => "cut off from the store",
            Self::Unheard(_) => "cut off from clients",
            Self::Parted(..) => "two nodes parted",
            Self::Loses(..) => "packets lost",
            Self::Replaced(_) => "store node replaced",
            Self::Frozen(_) => "disk frozen",
            Self::Full(_) => "disk full",
            Self::Stepped(..) => "clock stepped",
            Self::LeaderMoved => "leader moved",
            Self::Drained(_) => "drained",
            Self::Edited(_) => "network edited",
            Self::RolledBack(_) => "edit rolled back",
            Self::Reserved(_) => "hosts changed",
        }
    }

    /// Whether it is an operator's command, which needs a majority of the store.
    pub(super) fn is_command(self) -> bool {
        matches!(self, Self::Drained(_) | Self::Edited(_) | Self::RolledBack(_) | Self::Reserved(_))
    }

    pub(super) fn begin(self, life: &mut Life<'_>) -> Result<()> {
        let (lab, cluster) = (life.site.lab, &mut life.site.cluster);
        match self {
            Self::Killed(node) => cluster.kill_node(node),
            Self::Paused(node) => cluster.signal(node, Signal::SIGSTOP),
            Self::Stopped(node) => cluster.stop_node(node).map(drop),
            Self::CutOff(node) => lab.cut(node, "eth1"),
            Self::Unheard(node) => lab.cut(node, "eth0"),
            Self::Parted(one, other) => {
                let other = lab.store_address(other)?;
                let rules = format!(
                    "add rule inet lab in ip6 saddr {other} drop\nadd rule inet lab out ip6 daddr {other} drop\n"
                );
                lab.firewall(one, &rules)
            }
            Self::Loses(node, percent) => {
                lab.lose(node, "eth1", percent)?;
                if matches!(node, Node::Frontend(_)) { lab.lose(node, "eth0", percent) } else { Ok(()) }
            }
            Self::Replaced(node) => {
                cluster.kill_node(node)?;
                life.disks.wipe(&Deployment::data_folder(lab, node)?)
            }
            Self::Frozen(node) => life.disks.freeze(&Deployment::data_folder(lab, node)?),
            Self::Full(node) => life.disks.fill(&Deployment::data_folder(lab, node)?),
            Self::Stepped(node, secs) => wall_clock::set(lab, node, secs),
            Self::LeaderMoved => (0..2).try_for_each(|_| cluster.move_leader()),
            // The store may have no leader now. Then nobody is drained.
            Self::Drained(node) => {
                let _refused = cluster.admin(&["frontend", "drain", &name_of(node)?]);
                Ok(())
            }
            Self::Reserved(first) => {
                // The hosts of the file are visitors with even numbers.
                let row = |n: u16| {
                    format!(
                        "store-{n},{},{}\n",
                        duid(((first + u32::from(18 * n)) % VISITORS) | 1),
                        reservable(HOSTS + n)
                    )
                };
                let file = lab.folder().join("hosts.csv");
                std::fs::write(
                    &file,
                    "name,duid,addresses\n".to_owned() + &(0..HOSTS).map(row).collect::<String>(),
                )?;
                let _refused = cluster.admin(&["hosts", "import", &file.to_string_lossy()]);
                Ok(())
            }
            Self::RolledBack(edit) => {
                let mut edited = life.network;
                edited.edit(edit);
                let file = lab.folder().join("tried.toml");
                std::fs::write(&file, edited.text())?;
                // `[timing]` is of the whole network.
                let only: &[&str] = if edit == Edit::Times { &[] } else { &["--only", "pair"] };
                if let Err(error) =
                    cluster.admin(&[&["network", "apply", &file.to_string_lossy()], only].concat())
                {
                    println!("    the edit was not taken: {error:#}");
                }
                Ok(())
            }
            // If the store refuses it now, it gets it when the round is over.
            Self::Edited(edit) => {
                life.network.edit(edit);
                let _refused = cluster.apply(&life.network.text());
                Ok(())
            }
        }
    }

    pub(super) fn end(self, life: &mut Life<'_>) -> Result<()> {
        let (lab, cluster) = (life.site.lab, &mut life.site.cluster);
        match self {
            Self::Killed(node) | Self::Stopped(node) | Self::Replaced(node) => cluster.run(node),
            Self::Paused(node) => cluster.signal(node, Signal::SIGCONT),
            Self::CutOff(node) | Self::Unheard(node) | Self::Loses(node, _) | Self::Parted(node, _) => {
                lab.heal(node)
            }
            Self::Frozen(node) => life.disks.thaw(&Deployment::data_folder(lab, node)?),
            Self::Full(node) => {
                match cluster.ended(node)? {
                    Some(output) => ensure!(output.contains("disk full"), "{node} ended with:\n{output}"),
                    // It may be about to end.
                    None => cluster.kill_node(node)?,
                }
                life.disks.free(&Deployment::data_folder(lab, node)?)?;
                cluster.run(node)
            }
            Self::Stepped(node, _) => wall_clock::set(lab, node, 0),
            Self::LeaderMoved => Ok(()),
            Self::Reserved(_) => {
                let _refused =
                    cluster.admin(&["hosts", "remove", "store-0", "store-1", "store-2", "store-3"]);
                Ok(())
            }
            Self::Drained(node) => wait_until("a frontend to be taken back", HEALING, || {
                Ok(cluster.admin(&["frontend", "undrain", &name_of(node)?]).ok().map(drop))
            }),
            Self::RolledBack(_) => wait_until("an edit to be rolled back", HEALING, || {
                Ok(cluster.admin(&["network", "rollback", &life.version.to_string()]).ok().map(drop))
            }),
            Self::Edited(_) => {
                wait_until("an edit to be taken", HEALING, || Ok(cluster.apply(&life.network.text()).ok()))
            }
        }
    }
}
