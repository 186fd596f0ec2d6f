//! The command line of `leasehold admin`. Subcommands with many arguments have these in their own modules.

use std::net::Ipv6Addr;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1;

use super::{Output, StoreArguments, backup, client, history, hosts, network, reconfigure, trace};

/// Arguments of `leasehold admin`.
#[derive(Args, Debug)]
pub struct AdminCommand {
    #[command(flatten)]
    pub(super) store: StoreArguments,
    /// Output format.
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    pub(super) output: Output,
    #[command(flatten)]
    pub(super) filter: super::filter::RowFilter,
    /// Repeat the command every 2s, or at the given interval (--watch=10s).
    ///
    /// Works with commands that show current state, such as `status`, `pools` and `events`.
    #[arg(long, global = true, value_name = "DURATION", value_parser = super::watch::parse_interval)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "2s")]
    pub(super) watch: Option<Duration>,
    /// Read one node's local state, which may be out of date but needs no quorum.
    #[arg(long, global = true)]
    pub(super) stale: bool,
    #[command(subcommand)]
    pub(super) action: Action,
}

#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Show the leader, lease counts, relationship states and warnings.
    ///
    /// A relationship is a pair of frontends that act as one DHCP server. It is in one of these states (RFC
    /// 8156):
    ///
    /// NORMAL: all of its frontends are serving clients.
    ///
    /// COMMUNICATIONS-INTERRUPTED: the store is receiving no heartbeat from one partner, which may still be
    /// serving clients, or neither partner is serving.
    ///
    /// PARTNER-DOWN: one partner is serving. The other is drained, stopped or declared down, or has never
    /// connected.
    ///
    /// RECOVER: one partner is starting up or shutting down.
    ///
    /// UNKNOWN: the queried node is not the leader, so it cannot determine which frontends are up.
    ///
    /// If the store has no quorum, add --stale.
    Status {
        /// Print only problems, and exit with code 7 if there are any.
        #[arg(long)]
        check: bool,
    },
    /// Search the lease history by address, client or time.
    ///
    /// Given an address or --duid, lists the matching assignments. Given only times, lists every lease change
    /// in that period.
    History(history::HistoryArguments),
    /// Back up a running cluster to a file.
    ///
    /// To restore a backup, use `leasehold store --restore`.
    Backup(backup::BackupArguments),
    /// List leases.
    ///
    /// ACTIVE leases are in use. EXPIRED, RELEASED and PENDING-FREE leases have ended, but cannot be
    /// reassigned yet. ABANDONED leases are quarantined after a Decline or an operator action. RESET leases
    /// are out of quarantine, but cannot be reassigned yet. FREE leases are available, and show the last
    /// client that had them. FREE-BACKUP is an RFC 8156 state that Leasehold does not use.
    Leases(LeaseFilter),
    /// Show, end or quarantine a lease.
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Lease {
        /// Leased address, delegated prefix, or any address within a delegated prefix.
        #[arg(value_parser = parse_lease, required = true)]
        address: Option<Ipv6Addr>,
        #[command(subcommand)]
        action: Option<LeaseAction>,
    },
    /// List self-generated addresses that clients have registered (RFC 9686).
    Registrations(RegistrationFilter),
    /// List or change host reservations.
    Hosts(Box<hosts::HostsCommand>),
    /// List DNS names and the status of their updates.
    ///
    /// The AAAA and PTR columns show the status of each update: `done`, `waiting`, `refused` by the DNS
    /// server, or `taken` if the name is already in use.
    Names(super::names::NamesCommand),
    /// List ranges and the frontends that own them.
    ///
    /// A range is a part of a pool that the store grants to one frontend, which then assigns leases from it.
    Ranges {
        /// Show only ranges of this pool.
        #[arg(long)]
        pool: Option<String>,
    },
    /// Show pool usage.
    ///
    /// Sizes are in addresses, or in prefixes for a prefix pool. The main columns are:
    ///
    /// `granted`: space that the store has granted to frontends, whether leased or not.
    ///
    /// `not granted`: space that the store can still grant (`free` in JSON).
    ///
    /// `closed`, `reopens`: space that belonged to a crashed frontend, and when it can be used again.
    ///
    /// `reserve`: how many new leases each frontend could assign without the store. This is not counted for
    /// pools larger than 65,536; use `leasehold frontend-status` for those.
    ///
    /// A pool is marked `shrinking` while it has leases beyond its new end.
    Pools,
    /// List frontends and their sessions.
    ///
    /// A frontend opens a new session each time it starts. A crashed session stays in the list until it has
    /// fully expired. The main columns are:
    ///
    /// `epoch`: the session number.
    ///
    /// `session`: normally `current`. A session is `superseded` if the frontend has opened a newer one,
    /// `terminated` if its process is known to have exited, `declared down` after `frontend declare-down`,
    /// and `ended` if its autonomy can no longer be extended.
    ///
    /// `up`: whether the frontend is sending heartbeats and serving clients (`live` in JSON). A frontend that
    /// is disconnected from the store may still be serving clients.
    ///
    /// `autonomy renewed`: when the store last extended the session's autonomy.
    ///
    /// `ranges`, `closed`: the number of granted and closed ranges.
    ///
    /// `unreported`: lease updates that the store has not acknowledged yet.
    ///
    /// `sequence`, `acked index`: the last batch of updates that the store applied, and the last log index
    /// that the frontend received.
    ///
    /// `network`, `version`: the versions of the frontend's network configuration and binary.
    Frontends,
    /// Add, drain, retire or remove a frontend, or declare it down.
    #[command(subcommand)]
    Frontend(FrontendAction),
    /// List lease conflicts.
    ///
    /// The kind `two-clients` means that one address was assigned to two clients. The kind `two-addresses`
    /// means that one client IA was assigned two addresses.
    Conflicts {
        /// Show only conflicts numbered higher than N.
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        after: u64,
    },
    /// List cluster events.
    ///
    /// Events include leader changes, relationship and link state changes, full or nearly full pools, and
    /// operator actions. The store keeps the last 10,000.
    Events {
        /// Show only events numbered higher than N.
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        after: u64,
    },
    /// Stream events, lease changes or pool changes.
    ///
    /// Runs until you press Ctrl-C. If a store node fails, the stream resumes on another node. With --output
    /// json, each line is one object.
    #[command(subcommand)]
    Follow(super::follow::FollowTarget),
    /// Show the audit log.
    ///
    /// Each record shows who requested a change or a backup, from which address, with which certificate, and
    /// the result. The store keeps the last 100,000 records. Requires the admin role.
    Audit {
        /// Show only records numbered higher than N.
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        after: u64,
    },
    /// Send Reconfigure messages to clients.
    ///
    /// Makes clients refresh their leases or options immediately. Only clients that have a lease and accept
    /// Reconfigure are contacted, and only on links with `reconfigure = true`.
    Reconfigure(reconfigure::ReconfigureCommand),
    /// Trace one client's messages in real time.
    ///
    /// Shows each message that a frontend receives from the client, the link and classes selected for it, and
    /// the response or the reason why none was sent. Times are in UTC. Up to eight traces can run at a time.
    Trace(trace::TraceArguments),
    /// List store nodes or change the store's membership.
    ///
    /// Membership commands are safe to run again if they are interrupted.
    Nodes {
        #[command(subcommand)]
        action: Option<super::members::NodeAction>,
    },
    /// Apply, show, compare or roll back the network configuration.
    #[command(subcommand)]
    Network(network::NetworkAction),
}

#[derive(Args, Debug)]
pub(super) struct LeaseFilter {
    /// Show only this client (DUID in hex; colons or dashes are optional).
    #[arg(long, value_parser = client::parse_duid)]
    pub(super) duid: Option<Duid>,
    /// Show only leases on this link.
    #[arg(long)]
    pub(super) link: Option<String>,
    /// Show only leases from this pool.
    #[arg(long)]
    pub(super) pool: Option<String>,
    /// Show only leases in this state.
    #[arg(long, value_enum)]
    pub(super) state: Option<StateFilter>,
    /// Maximum number of leases to list [default: no limit].
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(super) limit: u32,
}

#[derive(Args, Debug)]
pub(super) struct RegistrationFilter {
    /// Show only this client (DUID in hex; colons or dashes are optional).
    #[arg(long, value_parser = client::parse_duid)]
    pub(super) duid: Option<Duid>,
    /// Show only registrations on this link.
    #[arg(long)]
    pub(super) link: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum StateFilter {
    Active = v1::LeaseState::Active as isize,
    Expired = v1::LeaseState::Expired as isize,
    Released = v1::LeaseState::Released as isize,
    PendingFree = v1::LeaseState::PendingFree as isize,
    Free = v1::LeaseState::Free as isize,
    FreeBackup = v1::LeaseState::FreeBackup as isize,
    Abandoned = v1::LeaseState::Abandoned as isize,
    Reset = v1::LeaseState::Reset as isize,
}

#[derive(Debug, Subcommand)]
pub(super) enum LeaseAction {
    #[command(flatten)]
    Quarantine(super::quarantine::QuarantineAction),
    /// Forcibly free a lease (risks a duplicate assignment).
    ///
    /// Ends the lease as if its client had released it. Use this for a lease that would otherwise never
    /// become free, such as an infinite lease known to a frontend that is permanently lost.
    ///
    /// If the client is still using the address, the address may be assigned twice. `lease end` does not have
    /// this risk.
    Free {
        /// Leased address or delegated prefix.
        #[arg(value_parser = parse_with_length)]
        address: (Ipv6Addr, u32),
        /// Confirm that no client is using the address (required without a terminal).
        #[arg(long)]
        i_made_sure: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum FrontendAction {
    /// Add a frontend to the network configuration.
    ///
    /// If the configuration has an `[auto]` table, the frontend is added there. Otherwise it becomes the
    /// secondary of every relationship that has none.
    ///
    /// Make the same change in your network file, or the next `network apply` will undo it.
    Add {
        /// Frontend name, as in its certificate.
        frontend: String,
        /// Add the frontend as the secondary of this relationship (repeatable).
        #[arg(long, value_name = "NAME")]
        relationship: Vec<String>,
    },
    /// Drain a frontend and remove it from the network configuration.
    ///
    /// Waits until the frontend has returned its ranges and reported its leases. You can then stop it. The
    /// command fails unless another frontend is serving each of its links.
    ///
    /// Make the same change in your network file, or the next `network apply` will undo it.
    Retire {
        /// Frontend name.
        frontend: String,
        /// Skip the confirmation prompt (shown only in a terminal).
        #[arg(long)]
        yes: bool,
    },
    /// Take a frontend out of service for maintenance.
    ///
    /// The frontend returns its ranges, and its partners take over its clients. It stays drained, even across
    /// restarts, until you run `undrain`.
    Drain {
        /// Frontend name.
        frontend: String,
    },
    /// Return a drained frontend to service.
    Undrain {
        /// Frontend name.
        frontend: String,
    },
    /// Declare a crashed frontend down, so that its ranges reopen sooner.
    ///
    /// The ranges reopen as soon as any leases that the frontend may not have reported have expired. The
    /// command fails if the store is still receiving the frontend's heartbeats.
    ///
    /// If the frontend is still running and is only disconnected from the store, an address may be assigned
    /// twice.
    DeclareDown {
        /// Frontend name.
        frontend: String,
        /// Confirm that the frontend is stopped or cannot reach any client (required without a terminal).
        #[arg(long)]
        i_made_sure: bool,
    },
    /// Remove a frontend that is permanently lost.
    ///
    /// Declares the frontend down, and deletes its sessions once they have fully expired. Remove it from the
    /// network configuration first. For a working frontend, use `retire` instead.
    ///
    /// If the frontend is still running and is only disconnected from the store, an address may be assigned
    /// twice.
    Remove {
        /// Frontend name.
        frontend: String,
        /// Confirm that the frontend is stopped or cannot reach any client (required without a terminal).
        #[arg(long)]
        i_made_sure: bool,
    },
    /// Undo `declare-down`, if the store has not acted on it yet.
    WithdrawDown {
        /// Frontend name.
        frontend: String,
    },
}

/// Parses an address, or a prefix as its first address.
pub(super) fn parse_lease(text: &str) -> Result<Ipv6Addr, String> {
    let address = match text.parse::<Prefix>() {
        Ok(prefix) => Ok(Ipv6Addr::from_bits(prefix.bits())),
        Err(_) => text.parse(),
    };
    address.map_err(|_| "expected an IPv6 address or prefix".to_owned())
}

/// Parses an address with an optional prefix length (0 if absent).
fn parse_with_length(text: &str) -> Result<(Ipv6Addr, u32), String> {
    let length = text.split_once('/').and_then(|(_, length)| length.trim().parse().ok());
    Ok((parse_lease(text)?, length.unwrap_or(0)))
}
