//! Destroys or rolls back the data of a three-node store, and recovers it with `leasehold recover`.
//!
//! Call [`Disaster::prepare`], let clients change some leases, then call [`Disaster::strike`] and
//! [`Disaster::recover`]. What happens to the frontends is up to the caller.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use leasehold_load::local::LocalCluster;
use serde_json::Value;

use crate::cluster::{TIMEOUT, binary};
use crate::netns::wait_until;

const NODES: [u8; 3] = [1, 2, 3];
const BACKUP: &str = "disaster.backup";
const SNAPSHOT: &str = "disaster.snapshot";

/// The store nodes of a cluster, numbered from 1.
pub trait Stores {
    /// The directory that contains `admin.toml` and each `store-N.data`.
    fn dir(&self) -> PathBuf;
    /// Starts or kills a node, unless it is already in that state.
    fn set_running(&mut self, node: u8, running: bool) -> Result<()>;
    /// The `leasehold` binary, on a machine that can reach the nodes.
    fn command(&self) -> Command;

    /// Runs a subcommand with the admin profile, and returns its JSON output.
    fn leasehold(&self, args: &[&str]) -> Result<Value> {
        let mut command = self.command();
        command
            .args(args)
            .args(["--output", "json", "-c", "admin.toml"])
            .current_dir(self.dir());
        let output = command.stdin(Stdio::null()).output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "{args:?} failed ({}): {}",
            output.status,
            stderr.trim()
        );
        serde_json::from_slice(&output.stdout).with_context(|| format!("{args:?} printed no JSON"))
    }
}

impl Stores for LocalCluster {
    fn dir(&self) -> PathBuf {
        self.layout().dir().to_owned()
    }

    fn set_running(&mut self, node: u8, running: bool) -> Result<()> {
        let name = format!("store-{node}");
        if running {
            self.start(&name)?;
        } else if self.pid(&name).is_some() {
            self.kill(&name)?;
        }
        Ok(())
    }

    fn command(&self) -> Command {
        Command::new(binary())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disaster {
    /// Only node 3 keeps its disk.
    MajorityLost,
    /// All disks are lost, and there is no backup.
    AllLost,
    /// Node 2 is reverted to a snapshot while node 3 is behind, so only node 1 has every committed entry.
    Reverted,
    /// All disks are lost some time after a backup.
    StaleBackup,
}

impl Disaster {
    pub const ALL: [Self; 4] = [
        Self::MajorityLost,
        Self::AllLost,
        Self::Reverted,
        Self::StaleBackup,
    ];

    /// Takes the backup or snapshot. [`Disaster::Reverted`] leaves node 3 down.
    pub fn prepare(self, stores: &mut impl Stores) -> Result<()> {
        match self {
            Self::MajorityLost | Self::AllLost => Ok(()),
            Self::StaleBackup => retry(stores, &["backup", BACKUP]),
            Self::Reverted => {
                stores.set_running(2, false)?;
                copy(&data_dir(stores, 2), &stores.dir().join(SNAPSHOT))?;
                stores.set_running(2, true)?;
                stores.set_running(3, false)?;
                retry(stores, &["status"])
            }
        }
    }

    /// Kills all nodes and damages their data.
    pub fn damage(self, stores: &mut impl Stores) -> Result<()> {
        NODES
            .into_iter()
            .try_for_each(|node| stores.set_running(node, false))?;
        let lost: &[u8] = match self {
            Self::MajorityLost => &[1, 2],
            Self::AllLost | Self::StaleBackup => &NODES,
            Self::Reverted => &[2],
        };
        // A data directory may be a mount point.
        let dirs = lost.iter().map(|node| data_dir(stores, *node));
        run(Command::new("find")
            .args(dirs)
            .args(["-mindepth", "1", "-delete"]))?;
        if self == Self::Reverted {
            let snapshot = stores.dir().join(SNAPSHOT);
            copy(&snapshot, &data_dir(stores, 2))?;
            fs::remove_dir_all(snapshot)?;
        }
        Ok(())
    }

    /// Damages the data and restarts the nodes. [`Disaster::Reverted`] leaves node 1 down.
    pub fn strike(self, stores: &mut impl Stores) -> Result<()> {
        self.damage(stores)?;
        NODES
            .into_iter()
            .try_for_each(|node| stores.set_running(node, self != Self::Reverted || node != 1))
    }

    /// Starts all nodes, runs `leasehold recover` without overrides, and returns its report.
    pub fn recover(self, stores: &mut impl Stores) -> Result<Value> {
        NODES
            .into_iter()
            .try_for_each(|node| stores.set_running(node, true))?;
        let backup: &[&str] = if self == Self::StaleBackup {
            &[BACKUP]
        } else {
            &[]
        };
        stores.leasehold(&[&["recover", "--yes"], backup].concat())
    }
}

fn data_dir(stores: &impl Stores, node: u8) -> PathBuf {
    stores.dir().join(format!("store-{node}.data"))
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    run(Command::new("cp").arg("-aT").args([from, to]))
}

fn run(command: &mut Command) -> Result<()> {
    ensure!(command.status()?.success(), "{command:?} failed");
    Ok(())
}

fn retry(stores: &impl Stores, args: &[&str]) -> Result<()> {
    wait_until(&args.join(" "), TIMEOUT, || {
        Ok(stores.leasehold(args).ok().map(drop))
    })
}
