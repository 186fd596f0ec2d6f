//! The command line of `leasehold recover`.

use std::path::PathBuf;

use clap::Args;
use leasehold_common::format::Output;
use leasehold_store_core::recovery::Options;

use crate::connection::StoreArguments;

/// Arguments of `leasehold recover`.
#[derive(Args, Debug)]
pub struct RecoverCommand {
    /// Backups or exports, or directories that contain them.
    ///
    /// The newest one is used, unless a store node has newer data.
    #[arg(value_name = "BACKUP")]
    pub(super) backups: Vec<PathBuf>,
    /// Show the plan without changing anything.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation. This implies none of the other options.
    #[arg(long, short = 'y')]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) options: Assertions,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    pub(super) output: Output,
    #[command(flatten)]
    pub(super) store: StoreArguments,
}

/// Facts that only the operator can confirm.
#[derive(Args, Clone, Debug)]
pub(super) struct Assertions {
    /// Confirm that a store node is off or has lost its disk (repeatable).
    ///
    /// With two nodes, the other one takes over without a restore, or the command refuses. Without a witness, never
    /// do that on both. With more nodes, if the lost nodes are still running behind a network partition, two clusters
    /// will assign the same addresses.
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    lost: Vec<String>,
    /// With --lost and two nodes, restore the cluster instead of taking over.
    #[arg(long, requires = "lost")]
    restore: bool,
    /// Take over although the witness is unreachable or not confirmed (risks duplicate assignments).
    ///
    /// This confirms that the lost node has not taken over, and that this machine was not reverted.
    #[arg(long, requires = "lost", conflicts_with_all = ["restore", "reverted"])]
    without_witness: bool,
    /// Restore a cluster that looks healthy, because its machines were reverted to a snapshot or image.
    ///
    /// This starts the wait after a restore, each time you use it.
    #[arg(long, conflicts_with_all = ["without_waiting", "new_cluster"])]
    reverted: bool,
    /// Confirm that the network configuration and host reservations have not changed since the data was saved.
    ///
    /// Host reservations then work immediately, even if no frontend survived.
    #[arg(long)]
    same_network: bool,
    /// Let clients renew restored leases however old the backup is (risks duplicate assignments).
    #[arg(long)]
    trust_renewals: bool,
    /// End the wait of one pool (repeatable; risks duplicate assignments in that pool).
    #[arg(
        long,
        value_name = "POOL",
        value_delimiter = ',',
        conflicts_with = "new_cluster"
    )]
    open_pool: Vec<String>,
    /// Confirm that no client has a lease in a pool that was added after the restore (repeatable).
    ///
    /// This ends the pool's wait. It is refused if the lost cluster is known to have used the pool's addresses.
    #[arg(
        long,
        value_name = "POOL",
        value_delimiter = ',',
        conflicts_with = "new_cluster"
    )]
    unused_pool: Vec<String>,
    /// Serve new clients immediately (risks duplicate assignments).
    ///
    /// On a running cluster, this ends the wait after a restore and dismisses reports of data loss.
    #[arg(long, conflicts_with = "same_network")]
    without_waiting: bool,
    /// Bootstrap an empty cluster for a site in which no client has a lease.
    #[arg(long, conflicts_with_all = ["backups", "same_network", "trust_renewals", "without_waiting"])]
    new_cluster: bool,
}

impl From<Assertions> for Options {
    fn from(given: Assertions) -> Self {
        Self {
            lost: given.lost,
            restore: given.restore,
            reverted: given.reverted,
            without_witness: given.without_witness,
            same_network: given.same_network,
            trust_renewals: given.trust_renewals,
            open_pools: given.open_pool,
            unused_pools: given.unused_pool,
            without_waiting: given.without_waiting,
            new_cluster: given.new_cluster,
        }
    }
}
