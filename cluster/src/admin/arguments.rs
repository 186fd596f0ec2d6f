//! The command line of `leasehold admin`. Subcommands with many arguments have these in their own modules.

use std::net::Ipv6Addr;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use leasehold_proto::v1;
use leasehold_proto::words::{Duid, Prefix};

use super::{Output, StoreArguments, backup, client, history, hosts, network, reconfigure, trace};

/// Arguments of `leasehold admin`.
#[derive(Args, Debug)]
pub struct AdminCommand {
    #[command(flatten)]
    pub(super) store: StoreArguments,
    /// How to print.
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    pub(super) output: Output,
    #[command(flatten)]
    pub(super) filter: super::filter::RowFilter,
    /// Ask again and again: every 2 s, or as in --watch=10s.
    #[arg(long, global = true, value_name = "SPAN", value_parser = super::watch::parse_pause)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "2s")]
    pub(super) watch: Option<Duration>,
    /// Take what the node asked knows, which may be old; also answered without a quorum.
    #[arg(long, global = true)]
    pub(super) stale: bool,
    #[command(subcommand)]
    pub(super) action: Action,
}

#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// The cluster at a glance.
    Status {
        /// Print only what needs a person, and end with code 7 if anything does.
        #[arg(long)]
        check: bool,
    },
    /// Who had an address, or what a client had; without either, all changes of a span of time.
    History(history::HistoryArguments),
    /// Write the state of the cluster into a file, while it serves.
    Backup(backup::BackupArguments),
    /// Leases, all or some.
    Leases(LeaseFilter),
    /// The lease of an address, or of the delegated prefix that it lies in.
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Lease {
        /// The address; a prefix may be written as it is listed.
        #[arg(value_parser = parse_lease, required = true)]
        address: Option<Ipv6Addr>,
        #[command(subcommand)]
        action: Option<LeaseAction>,
    },
    /// Addresses that clients chose themselves and registered (RFC 9686).
    Registrations(RegistrationFilter),
    /// Hosts with fixed addresses and prefixes: list, add, remove, import, export.
    Hosts(Box<hosts::HostsCommand>),
    /// The names of leases in the DNS, and their updates.
    Names(super::names::NamesCommand),
    /// Who owns which ranges.
    Ranges {
        /// Of this pool only.
        #[arg(long)]
        pool: Option<String>,
    },
    /// How pools stand: granted, closed and until when, free, leased.
    Pools,
    /// Frontends and their sessions.
    Frontends,
    /// Adds, retires or drains a frontend, or declares it down.
    #[command(subcommand)]
    Frontend(FrontendAction),
    /// What reconciliation found: one address of two clients, two addresses of one binding.
    Conflicts {
        /// Only those of a higher number.
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        after: u64,
    },
    /// What happened: states of relationships, full pools, changes of the leader, operators' acts.
    Events {
        /// Only those of a higher number.
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        after: u64,
    },
    /// Print each change of events, leases or pools, until Ctrl-C. It goes on through a change of the leader.
    #[command(subcommand)]
    Follow(super::follow::Followed),
    /// Who changed what, from where, and with which certificate.
    Audit {
        /// Only records of a higher number.
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        after: u64,
    },
    /// Has clients come: asks those that accepted Reconfigure and have a lease.
    Reconfigure(reconfigure::ReconfigureCommand),
    /// One client's messages, live: what came, what was decided, and why.
    Trace(trace::TraceArguments),
    /// Store nodes: list, add, promote, remove, replace, move, lead.
    Nodes {
        #[command(subcommand)]
        action: Option<super::members::NodeAction>,
    },
    /// The network configuration, and its earlier versions.
    #[command(subcommand)]
    Network(network::NetworkAction),
}

#[derive(Args, Debug)]
pub(super) struct LeaseFilter {
    /// Of this client: its DUID in hexadecimal, with colons, dashes or neither.
    #[arg(long, value_parser = client::parse_duid)]
    pub(super) duid: Option<Duid>,
    /// On this link.
    #[arg(long)]
    pub(super) link: Option<String>,
    /// From this pool.
    #[arg(long)]
    pub(super) pool: Option<String>,
    /// In this state.
    #[arg(long, value_enum)]
    pub(super) state: Option<StateFilter>,
    /// List at most this number of leases.
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(super) limit: u32,
}

#[derive(Args, Debug)]
pub(super) struct RegistrationFilter {
    /// Of this client: its DUID in hexadecimal, with colons, dashes or neither.
    #[arg(long, value_parser = client::parse_duid)]
    pub(super) duid: Option<Duid>,
    /// On this link.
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
    /// End a lease, also if a frontend that never comes back holds it for ever. If its client still uses the address,
    /// the address may get two owners.
    Free {
        /// The address; a prefix may be written as it is listed.
        #[arg(value_parser = parse_with_length)]
        address: (Ipv6Addr, u32),
        /// Required: you have made sure that nobody uses the address.
        #[arg(long)]
        i_made_sure: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum FrontendAction {
    /// Name it in the network in force: under `auto` if there is that, else as the secondary wherever one is missing.
    Add {
        /// Its name, as in its certificate.
        frontend: String,
        /// As the secondary of this relationship instead; may be repeated.
        #[arg(long, value_name = "NAME")]
        relationship: Vec<String>,
    },
    /// Drain it, wait until it has handed everything back, and take it out of the network in force.
    Retire {
        /// Its name.
        frontend: String,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Have it hand everything back and leave its clients to its partners; until `undrain`.
    Drain {
        /// Its name.
        frontend: String,
    },
    /// Let it serve again.
    Undrain {
        /// Its name.
        frontend: String,
    },
    /// Say that it is down: its ranges open as soon as its last promises are over. If it lives and is only cut off, an
    /// address may get two owners.
    DeclareDown {
        /// Its name.
        frontend: String,
        /// Required: you have made sure that it does not run, or cannot reach any client.
        #[arg(long)]
        i_made_sure: bool,
    },
    /// Say that it never comes back: declares it down, and has it forgotten. It must not be configured any more.
    Remove {
        /// Its name.
        frontend: String,
        /// Required: you have made sure that it does not run, or cannot reach any client.
        #[arg(long)]
        i_made_sure: bool,
    },
    /// Take a declaration back, before anything followed from it.
    WithdrawDown {
        /// Its name.
        frontend: String,
    },
}

/// Reads an address, or the prefix that begins with it.
pub(super) fn parse_lease(text: &str) -> Result<Ipv6Addr, String> {
    let address = match text.parse::<Prefix>() {
        Ok(prefix) => Ok(Ipv6Addr::from_bits(prefix.bits())),
        Err(_) => text.parse(),
    };
    address.map_err(|_| "write an IPv6 address, or a prefix as `leases` lists it".to_owned())
}

/// An address, and the prefix length after it; 0 if there is none.
fn parse_with_length(text: &str) -> Result<(Ipv6Addr, u32), String> {
    let length = text.split_once('/').and_then(|(_, length)| length.trim().parse().ok());
    Ok((parse_lease(text)?, length.unwrap_or(0)))
}
