//! Combines the loss of store data with other faults.
//!
//! A disaster strikes in the last round of a trial, because a restored cluster adopts no leases and withholds
//! addresses for minutes, which later rounds could not tell from a failure.

use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::Result;

use super::fault::Fault;
use super::{FRONTENDS, RECOVERY_TIMEOUT, STORES, Trial};
use crate::disasters::{Disaster, Stores};
use crate::netns::wait_until;

/// Whether the store must survive the disaster together with these faults.
pub(super) fn is_compatible(disaster: Disaster, faults: &[Fault]) -> bool {
    let interferes = |fault: &Fault| match fault {
        Fault::Disconnected(_)
        | Fault::Partitioned(..)
        | Fault::PacketLoss(..)
        | Fault::ClockStepped(..) => false,
        // Earlier versions of the network may be lost.
        Fault::RolledBack(_) => true,
        // The disaster controls the store's processes and disks.
        _ => STORES.iter().any(|node| fault.nodes().contains(node)),
    };
    // Without a frontend as a witness, these are documented exceptions to address uniqueness.
    let has_evidence = match disaster {
        Disaster::MajorityLost | Disaster::StaleBackup => true,
        Disaster::AllLost => {
            faults.iter().filter(|fault| fault.ends_frontend()).count() < FRONTENDS.len()
        }
        Disaster::Reverted => Fault::spare_a_frontend(faults),
    };
    has_evidence && !faults.iter().any(interferes)
}

/// Whether a frontend is missing from the handover, so that clients may have to wait for the old leases to expire.
pub(super) fn degrades_service(disaster: Option<Disaster>, faults: &[Fault]) -> bool {
    disaster.is_some_and(|disaster| disaster != Disaster::Reverted)
        && faults.iter().any(|fault| fault.ends_frontend())
}

/// Repeats `leasehold recover` as an operator would, since it refuses to act until the survivors have reconnected.
pub(super) fn recover(disaster: Disaster, trial: &mut Trial<'_>) -> Result<()> {
    let started = Instant::now();
    let report = wait_until("`leasehold recover` to succeed", RECOVERY_TIMEOUT, || {
        Ok(disaster
            .recover(trial)
            .inspect_err(|error| println!("    {error:#}"))
            .ok())
    })?;
    println!(
        "    recover: {} after {:.1?}",
        report["action"],
        started.elapsed()
    );
    Ok(())
}

impl Stores for Trial<'_> {
    fn dir(&self) -> PathBuf {
        self.disks.host_path(&self.site.cluster.dir())
    }

    fn set_running(&mut self, node: u8, running: bool) -> Result<()> {
        self.site.cluster.set_running(node, running)
    }

    fn command(&self) -> Command {
        self.site.cluster.command()
    }

    fn leasehold(&self, args: &[&str]) -> Result<serde_json::Value> {
        self.site.cluster.leasehold(args)
    }
}
