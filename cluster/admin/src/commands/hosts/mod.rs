//! `leasehold hosts`: manages the host reservations kept in the store, outside the network file
//! (docs/guides/reservations.md).

pub(super) mod change;
mod export;
mod import;
mod list;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use leasehold_client::StoreAccess;
use leasehold_client::hosts::{SyncOptions, notation};
use leasehold_common::exit::Failure;
use leasehold_config::{HostNotation, IDENTIFIER_KEYS};
use leasehold_proto::v1;

use crate::confirm::LeaseLoss;
use crate::options::{CommandKind, GlobalOptions};
pub(super) use list::format_hosts;

/// Without a subcommand, hosts are listed.
#[derive(Args, Debug)]
pub(crate) struct HostsCommand {
    #[command(flatten)]
    filter: list::Filter,
    #[command(subcommand)]
    action: Option<HostsAction>,
}

impl HostsCommand {
    pub(crate) fn kind(&self) -> CommandKind {
        match self.action {
            None | Some(HostsAction::List(_)) => CommandKind::List,
            Some(HostsAction::Export { .. }) => CommandKind::ReadOnce,
            Some(_) => CommandKind::Mutation,
        }
    }
}

#[derive(Debug, Subcommand)]
enum HostsAction {
    /// List host reservations and pending changes (the default).
    ///
    /// Includes reservations from the store and the network file, and answers to lookups.
    List(list::Filter),
    /// Add a host reservation to the store.
    ///
    /// Identify the client by its DUID, its hardware address, or the options that its relay adds. If the
    /// reservation cannot take effect immediately, for example because the address is leased to another
    /// client, the command reports how long it will take.
    Add(Box<NewHost>),
    /// Remove host reservations from the store.
    ///
    /// The audit log keeps their settings; see `hosts export --before`.
    Remove {
        /// Reservation names.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Import host reservations from a CSV or JSON file.
    ///
    /// Each row updates the reservation of the same name; in another tool's export, only if it is the same
    /// machine. An empty cell clears its field, and fields without a column are kept. Without --sync, other
    /// reservations are kept. If some rows are invalid, the others are still imported and the exit code is 3.
    Import {
        /// CSV file with a header row, such as `name,mac,address`, or `-` for standard input.
        ///
        /// CSV exports from phpIPAM, Infoblox, NetBox and Windows DHCP Server are also accepted, as is JSON: an
        /// array of objects with the same keys, or the output of `hosts --output json`.
        file: PathBuf,
        /// List the changes without making them.
        #[arg(long)]
        dry_run: bool,
        /// Make exactly the changes of the dry run that printed this ID, or fail if a new one would differ.
        #[arg(long, value_name = "ID", conflicts_with = "dry_run")]
        expected_plan: Option<String>,
        /// Also remove the reservations that earlier imports from this source added and that the file lacks.
        ///
        /// SOURCE is a name of your choice, such as `netbox`. Nothing is removed if the file has no reservations or
        /// some rows are refused. Removals are held back, with exit code 3, if the file looks damaged or they exceed a
        /// tenth of the source's reservations (at least 5, at most 1,000).
        #[arg(long, value_name = "SOURCE")]
        sync: Option<String>,
        /// With --sync, take over existing reservations that have the name of a row.
        #[arg(long, requires = "sync")]
        adopt: bool,
        /// With --sync, make the removals that were held back, if there are exactly N.
        #[arg(long, requires = "sync", value_name = "N")]
        confirm_removals: Option<usize>,
        #[command(flatten)]
        lease_loss: LeaseLoss,
    },
    /// Print the store's host reservations as CSV.
    ///
    /// The output can be read by `import`. Reservations in the network file and answers to lookups are not included.
    Export {
        /// Print only the reservations that these audit records changed or removed, as they were before.
        ///
        /// RECORDS is a number from `leasehold audit`, or a range such as 17-42. Requires the admin role.
        #[arg(long, value_name = "RECORDS", value_parser = parse_records)]
        before: Option<RangeInclusive<u64>>,
    },
}

fn parse_records(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<u64>(), last.parse::<u64>()) {
        (Ok(first), Ok(last)) if (1..=last).contains(&first) => Ok(first..=last),
        _ => Err("expected the number of an audit record, or a range such as 17-42".to_owned()),
    }
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("known_by").args(IDENTIFIER_KEYS).required(true).multiple(true)))]
struct NewHost {
    /// Reservation name (lowercase letters, digits, `-` and `.`).
    name: String,
    /// Client DUID in hex.
    #[arg(long, conflicts_with = "link_layer")]
    duid: Option<String>,
    /// Client hardware address (repeatable, for a machine with several interfaces).
    #[arg(long, visible_alias = "mac", value_name = "MAC")]
    link_layer: Vec<String>,
    /// Match only the IA with this IAID (decimal, or hex prefixed with 0x).
    #[arg(long)]
    iaid: Option<String>,
    /// Interface-Id sent by the relay (a string, or hex prefixed with 0x).
    #[arg(long, value_name = "ID")]
    interface_id: Option<String>,
    /// Remote-Id sent by the relay.
    #[arg(long, value_name = "ENTERPRISE:ID")]
    remote_id: Option<String>,
    /// Subscriber-Id sent by the relay.
    #[arg(long, value_name = "ID")]
    subscriber_id: Option<String>,
    /// Address of the relay that sends this Interface-Id.
    #[arg(long, value_name = "ADDRESS", requires = "interface_id")]
    relay: Option<String>,
    /// Let any router with this identifier take over the reservation at once.
    #[arg(long, value_name = "IDENTIFIER", value_parser = ["interface_id", "remote_id", "subscriber_id"])]
    identify_by: Option<String>,
    /// Link name, if it cannot be inferred from the reserved addresses. Without one, a prefix follows its client.
    #[arg(long)]
    link: Option<String>,
    /// Address to reserve, or a suffix such as ::53 that follows the link's prefixes (repeatable).
    #[arg(long)]
    address: Vec<String>,
    /// Delegated prefix to reserve, or a subnet of the link's prefix pool such as 0:0:0:700::/56 (repeatable).
    #[arg(long)]
    prefix: Vec<String>,
    /// Domain name to assign to the client.
    #[arg(long)]
    hostname: Option<String>,
    /// Free text, such as an order number or asset tag.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Preferred lifetime, such as 12h or infinite.
    #[arg(long, value_name = "DURATION")]
    preferred_lifetime: Option<String>,
    /// Valid lifetime, such as 1d or infinite.
    #[arg(long, value_name = "DURATION")]
    valid_lifetime: Option<String>,
    /// Class to assign the client to (repeatable).
    #[arg(long)]
    class: Vec<String>,
    /// Comma-separated DHCP options in network file syntax.
    ///
    /// Example: 'dns_servers = ["2001:db8::53"]'
    #[arg(long, value_name = "TOML")]
    options: Option<String>,
    /// Replace any reservation of the same name, discarding all of its settings.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    lease_loss: LeaseLoss,
}

impl NewHost {
    fn host(&self, notation: &mut HostNotation) -> Result<v1::Host, String> {
        let mut host = v1::Host {
            name: self.name.clone(),
            ..Default::default()
        };
        for (key, texts) in [
            ("link", self.link.as_slice()),
            ("duid", self.duid.as_slice()),
            ("link_layer", self.link_layer.as_slice()),
            ("iaid", self.iaid.as_slice()),
            ("interface_id", self.interface_id.as_slice()),
            ("remote_id", self.remote_id.as_slice()),
            ("subscriber_id", self.subscriber_id.as_slice()),
            ("relay", self.relay.as_slice()),
            ("addresses", &self.address),
            ("prefixes", &self.prefix),
            ("hostname", self.hostname.as_slice()),
            ("identify_by", self.identify_by.as_slice()),
            ("description", self.description.as_slice()),
            ("preferred_lifetime", self.preferred_lifetime.as_slice()),
            ("valid_lifetime", self.valid_lifetime.as_slice()),
            ("classes", &self.class),
            ("options", self.options.as_slice()),
        ] {
            for text in texts {
                notation.set(&mut host, key, text)?;
            }
        }
        Ok(host)
    }
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    hosts: &HostsCommand,
) -> Result<String, Failure> {
    match &hosts.action {
        None => match global.selection.name() {
            Some(name) => list::show(global, access, name).await,
            None => list::list(global, access, &hosts.filter).await,
        },
        Some(_) if hosts.filter != list::Filter::default() => Err(Failure::usage(
            "--name, --address, --link, --mac, --source, --waiting and --limit are list filters; put them after `list`",
        )),
        Some(HostsAction::List(filter)) => list::list(global, access, filter).await,
        Some(HostsAction::Export { before }) => {
            export::run(access, global.stale, before.clone()).await
        }
        Some(HostsAction::Add(new)) => {
            let host = new
                .host(&mut notation(access, false).await?)
                .map_err(Failure::usage)?;
            change::add(
                global,
                access,
                host,
                new.replace,
                new.lease_loss.is_refused(),
            )
            .await
        }
        Some(HostsAction::Remove { names }) => change::remove(global, access, names).await,
        Some(HostsAction::Import {
            file,
            dry_run,
            expected_plan,
            sync,
            adopt,
            confirm_removals,
            lease_loss,
        }) => {
            let sync = sync.clone().map(|source| SyncOptions {
                source,
                adopt: *adopt,
                confirm_removals: *confirm_removals,
                confirmation_syntax: |count| format!("--confirm-removals {count}"),
            });
            import::run(
                global,
                access,
                file,
                *dry_run,
                expected_plan.clone(),
                lease_loss.is_refused(),
                sync,
            )
            .await
        }
    }
}
