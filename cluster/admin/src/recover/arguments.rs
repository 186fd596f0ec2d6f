//! The command line of `leasehold recover`.

use std::path::PathBuf;

use clap::Args;
use leasehold_common::format::Output;

use crate::client::StoreArguments;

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
    pub(super) options: Options,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    pub(super) output: Output,
    #[command(flatten)]
    pub(super) store: StoreArguments,
}

/// Facts that only the operator can confirm.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct Options {
    /// Confirm that an unreachable store node is permanently lost (repeatable).
    ///
    /// If such nodes are still running behind a network partition, two clusters will assign the same addresses.
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    pub(super) lost: Vec<String>,
    /// Confirm that the network configuration and host reservations have not changed since the data was saved.
    ///
    /// Host reservations and pools as large as a /64 then work immediately, even if no frontend survived.
    #[arg(long)]
    pub(super) same_network: bool,
    /// Let clients renew restored leases however old the backup is (risks duplicate assignments).
    #[arg(long)]
    pub(super) trust_renewals: bool,
    /// Serve new clients immediately (risks duplicate assignments).
    ///
    /// On a running cluster, this ends the wait after a restore and dismisses reports of data loss.
    #[arg(long, conflicts_with = "same_network")]
    pub(super) without_waiting: bool,
    /// Bootstrap an empty cluster for a site in which no client has a lease.
    #[arg(long, conflicts_with_all = ["backups", "same_network", "trust_renewals", "without_waiting"])]
    pub(super) new_cluster: bool,
}
