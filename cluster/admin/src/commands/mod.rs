//! The admin commands, one module each with its arguments, calls and output.
//!
//! To add one, write its module (`ranges` is a small example), then add a variant to `Action` and an arm to
//! `execute`. If it only reads, also list it in `Action::kind`. If it lists a resource, add it to `resources`.

pub(crate) mod access;
pub mod audit;
pub(crate) mod backup;
mod check;
pub mod conflicts;
pub mod events;
pub mod find;
pub mod follow;
pub mod frontend;
pub mod frontends;
pub mod history;
mod history_csv;
pub mod hooks;
pub mod hosts;
pub mod lease;
pub mod leases;
pub mod links;
pub mod lookups;
pub mod names;
pub mod network;
pub mod nodes;
pub mod pools;
pub mod ranges;
pub mod reconfigure;
pub mod registrations;
mod replace_machine;
mod samples;
pub mod status;
pub mod token;
pub mod trace;
mod wait;

use std::net::Ipv6Addr;
use std::time::Duration;

use clap::Subcommand;
use leasehold_client::StoreAccess;
use leasehold_client::selectors::parse_lease;
use leasehold_common::exit::Failure;
use leasehold_config::parse_duration;

use crate::hints::hint_if;
use crate::options::{CommandKind, GlobalOptions};
use frontends::FrontendsCommand;
use lease::LeaseAction;
use leases::LeaseFilter;
use network::NetworkAction;
use registrations::RegistrationFilter;

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Show the leader, lease counts, relationship states and warnings.
    ///
    /// A relationship is a pair of frontends that act as one DHCP server. It is in one of these states (RFC
    /// 8156):
    ///
    /// NORMAL: all of its frontends are up.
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
        /// First wait until it is safe to restart the next process, or exit with code 7 after this time [default: 2m].
        ///
        /// All store nodes must vote and have caught up, and all relationships must be NORMAL.
        #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "2m", value_parser = parse_duration)]
        wait: Option<Duration>,
    },
    /// Find a client by address, MAC address, DUID, name, link or port.
    ///
    /// Shows the matching leases, registered addresses, host reservations and lease history. For a client that was not
    /// served, it shows why, and what to do.
    Find(find::FindArguments),
    /// Search the lease history by address, client or time.
    ///
    /// Given an address, --duid or --mac, lists the matching assignments. Given only times, lists every lease
    /// change in that period.
    History(history::HistoryArguments),
    /// Back up a running cluster to a file, directory or pipe.
    ///
    /// To restore a backup, use `leasehold recover FILE`.
    Backup(backup::BackupArguments),
    /// List, show, reserve, end or quarantine leases.
    ///
    /// ACTIVE leases are in use. EXPIRED, RELEASED and PENDING-FREE leases have ended, but cannot be
    /// reassigned yet. ABANDONED leases are quarantined after a Decline or an operator action. RESET leases
    /// are out of quarantine, but cannot be reassigned yet. FREE leases are available, and show the last
    /// client that had them. FREE-BACKUP is an RFC 8156 state that Leasehold does not use.
    Leases {
        #[command(flatten)]
        filter: LeaseFilter,
        #[command(subcommand)]
        action: Option<LeaseAction>,
    },
    /// Show, reserve, end or quarantine a lease.
    #[command(
        hide = true,
        args_conflicts_with_subcommands = true,
        subcommand_negates_reqs = true
    )]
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
    Names(names::NamesCommand),
    /// List lease hooks and the state of their queues.
    Hooks(hooks::HooksCommand),
    /// List lookups in outside systems, or refresh one client.
    Lookups(lookups::LookupsCommand),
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
    /// `usage`, `in use`: space that is leased, reserved, registered or not yet reusable.
    ///
    /// `available`: the rest of the pool, except what is closed. In JSON, it includes that.
    ///
    /// `notes`: restrictions on new leases. Space is `closed` to new clients while its frontend is down, and for a
    /// while after a crash or a restore. A pool is `shrinking` while it has leases beyond its new end.
    ///
    /// With --wide, counts are exact and there are more columns:
    ///
    /// `granted`: space that the store has granted to frontends, whether leased or not.
    ///
    /// `not granted`: space that the store can still grant (`free` in JSON).
    ///
    /// `reserve`: how many new leases each frontend could assign without the store. This is not counted for
    /// pools larger than 65,536; use `leasehold frontend-status` for those.
    Pools(pools::PoolFilter),
    /// List links with their usage and state.
    ///
    /// `usage` is that of the link's fullest pool. Pools with the same delegated length and classes count as one.
    /// A link is `degraded` if only one of two partners serves it, and `down` if neither does.
    Links {
        /// Show only the links with these names, separated by commas.
        #[arg(long, value_name = "NAMES")]
        name: Option<String>,
    },
    /// Show the traffic and pool usage of the last day.
    Samples {
        /// Also show the usage of each pool on this link.
        #[arg(long)]
        link: Option<String>,
    },
    /// List frontends and their state, or add, drain or remove one.
    ///
    /// `state`: normally `up`, also for a standby. A frontend that is `down` is sending no heartbeats, but may
    /// still be serving clients. It is `ended` once its autonomy can no longer be extended.
    ///
    /// `unreported`: lease updates that the store has not acknowledged yet.
    ///
    /// `network`, `version`: the versions of the frontend's network configuration and binary.
    ///
    /// A frontend opens a new session each time it starts. --wide also lists earlier sessions until they have
    /// fully expired, as `superseded`, or `terminated` if the process is known to have exited. It adds these
    /// columns:
    ///
    /// `epoch`: the session number.
    ///
    /// `up`: whether the session is sending heartbeats and can serve clients.
    ///
    /// `autonomy renewed`: when the store last extended the session's autonomy.
    ///
    /// `ranges`, `closed ranges`: the number of granted and closed ranges.
    ///
    /// `sequence`, `acked index`: the last batch of updates that the store applied, and the last log index
    /// that the frontend received.
    Frontends(FrontendsCommand),
    /// Add, drain, retire or remove a frontend, or declare it down.
    #[command(subcommand_required = true)]
    Frontend(FrontendsCommand),
    /// List lease conflicts.
    ///
    /// The kind `two-clients` means that one address was assigned to two clients. The kind `two-addresses`
    /// means that one client IA was assigned two addresses. The kind `disputed` means that, after a restore, a client
    /// renewed an address that the restored data lists for another. Neither lease is extended until a frontend
    /// confirms one.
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
    Follow(follow::FollowTarget),
    /// Show the audit log.
    ///
    /// Each record shows who requested a change or a backup, from which address, with which certificate or
    /// token, and the result. The store keeps the last 100,000 records. Requires the admin role.
    Audit {
        /// Show only records numbered higher than N.
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        after: u64,
        /// Show only the newest N records.
        #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
        last: u32,
        /// In JSON, include `previous_hosts` even for records that have more than 10.
        #[arg(long)]
        all_hosts: bool,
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
        action: Option<nodes::NodeAction>,
    },
    /// Declare a machine lost, and print the command that sets up its replacement.
    ///
    /// Revokes the machine's certificates and profiles, declares its frontend down, and creates join tokens for
    /// the same names. The store needs a quorum and a signing key. It is safe to run this command again.
    ///
    /// If the frontend is still running and is only disconnected from the store, an address may be assigned
    /// twice.
    ReplaceMachine(replace_machine::ReplaceArguments),
    /// Apply, show, compare or roll back the network configuration.
    #[command(subcommand)]
    Network(NetworkAction),
    /// List who has access, with what and until when, or revoke a user or node.
    Access {
        #[command(subcommand)]
        action: Option<access::AccessAction>,
    },
    /// Create, list or revoke tokens for `leasehold join` and the HTTP API.
    Tokens {
        #[command(subcommand)]
        action: Option<token::TokenAction>,
    },
}

impl Action {
    pub(crate) fn kind(&self) -> CommandKind {
        match self {
            Self::Leases { action: None, .. }
            | Self::Registrations(_)
            | Self::Ranges { .. }
            | Self::Pools(_)
            | Self::Links { .. }
            | Self::Samples { .. }
            | Self::Frontends(FrontendsCommand { action: None, .. })
            | Self::Frontend(FrontendsCommand { action: None, .. })
            | Self::Conflicts { .. }
            | Self::Events { .. }
            | Self::Nodes { action: None }
            | Self::Audit { .. }
            | Self::Access {
                action: None | Some(access::AccessAction::List),
            }
            | Self::Tokens {
                action: None | Some(token::TokenAction::List),
            }
            | Self::Network(NetworkAction::History) => CommandKind::List,
            Self::Leases {
                action: Some(action),
                ..
            }
            | Self::Lease {
                action: Some(action),
                ..
            } => action.kind(),
            Self::Hosts(hosts) => hosts.kind(),
            Self::Names(names) if names.is_list() => CommandKind::List,
            Self::Hooks(hooks) if hooks.is_list() => CommandKind::List,
            Self::Lookups(lookups) if lookups.is_list() => CommandKind::List,
            Self::History(_) | Self::Follow(_) => CommandKind::Stream,
            Self::Status {
                check: false,
                wait: None,
            }
            | Self::Find(_)
            | Self::Lease { action: None, .. }
            | Self::Network(NetworkAction::Show { dir: None, .. } | NetworkAction::Diff { .. }) => {
                CommandKind::Show
            }
            Self::Status { .. }
            | Self::Network(NetworkAction::Show { .. })
            | Self::Backup(_)
            | Self::Trace(_) => CommandKind::ReadOnce,
            // The safe default: new commands cannot be watched until listed above.
            _ => CommandKind::Mutation,
        }
    }
}

/// Runs one command and returns the text to print.
pub(crate) async fn execute(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: &Action,
) -> Result<String, Failure> {
    match action {
        Action::Find(arguments) => find::run(global, &access.sticky(), arguments).await,
        Action::History(arguments) => history::run(global, access, arguments).await,
        Action::Backup(backup) => backup.run(global, access).await,
        Action::Status { check, wait } => {
            if let Some(limit) = wait {
                wait::until_restart_is_safe(&access.sticky(), *limit).await?;
            }
            if *check {
                check::run(global, access).await
            } else {
                status::run(global, access).await
            }
        }
        Action::Leases {
            filter,
            action: None,
        } => leases::run(global, access, filter).await,
        Action::Leases { filter, .. } if *filter != LeaseFilter::default() => Err(Failure::usage(
            "options such as --link are list filters; put them after `list`",
        )),
        Action::Leases {
            action: Some(action),
            ..
        }
        | Action::Lease {
            action: Some(action),
            ..
        } => lease::run(global, access, action).await,
        Action::Links { name } => links::run(global, access, name.as_deref()).await,
        Action::Samples { link } => samples::run(global, access, link.as_deref()).await,
        Action::Follow(target) => follow::run(global, access, target).await,
        Action::Audit {
            after,
            last,
            all_hosts,
        } => audit::run(global, &access.sticky(), *after, *last, *all_hosts).await,
        Action::Lease { address, .. } => lease::show(global, access, *address).await,
        Action::Registrations(filter) => registrations::run(global, access, filter).await,
        Action::Ranges { pool } => ranges::run(global, access, pool.as_deref()).await,
        Action::Frontends(command) | Action::Frontend(command) => {
            frontends::run(global, access, command).await
        }
        Action::Pools(filter) => pools::run(global, access, filter).await,
        Action::Conflicts { after } => conflicts::run(global, access, *after).await,
        Action::Events { after } => events::run(global, access, *after).await,
        Action::Reconfigure(arguments) => reconfigure::run(global, access, arguments).await,
        Action::Trace(arguments) => {
            hint_if(true, arguments.hint());
            trace::run(global.output, access, arguments, &mut std::io::stdout()).await?;
            Ok(String::new())
        }
        Action::Nodes {
            action: Some(action),
        } => nodes::run(global, access, action).await,
        Action::Nodes { action: None } => nodes::list(global, access).await,
        Action::Hosts(hosts) => hosts::run(global, &access.sticky(), hosts).await,
        Action::ReplaceMachine(arguments) => {
            replace_machine::run(global, &access.sticky(), arguments).await
        }
        Action::Access { action } => access::run(global, access, action.as_ref()).await,
        Action::Tokens { action } => {
            token::run(
                global,
                access,
                action.as_ref().unwrap_or(&token::TokenAction::List),
            )
            .await
        }
        Action::Names(names) => names::run(global, &access.sticky(), names).await,
        Action::Lookups(lookups) => lookups::run(global, access, lookups).await,
        Action::Hooks(hooks) => hooks::run(global, access, hooks).await,
        Action::Network(action) => network::run(global, access, action).await,
    }
}
