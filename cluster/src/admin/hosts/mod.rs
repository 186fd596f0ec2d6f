//! `leasehold admin hosts`: the hosts that the store keeps beside the network file (docs/hosts.md).
//!
//! Has the arguments. The store judges each host; here only its notation is checked.

mod change;
mod columns;
pub(super) mod list;
mod names;
mod sheet;
mod units;
pub(super) mod waits;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, Subcommand};
use leasehold_proto::v1;

use super::connect::StoreAccess;
use super::{AdminCommand, Purpose};
use crate::config::{HostNotation, KNOWN_BY};
use crate::exit::{ExitKind, Failure};

/// Without a subcommand, hosts are listed.
#[derive(Args, Debug)]
pub(super) struct HostsCommand {
    #[command(flatten)]
    filter: list::Filter,
    #[command(subcommand)]
    action: Option<HostsAction>,
}

impl HostsCommand {
    pub(super) fn purpose(&self) -> Purpose {
        match self.action {
            None | Some(HostsAction::List(_)) => Purpose::Lists,
            Some(HostsAction::Export) => Purpose::Reads,
            Some(_) => Purpose::Acts,
        }
    }
}

#[derive(Debug, Subcommand)]
enum HostsAction {
    /// The hosts of the store and of the network file, and the reservations that wait.
    List(list::Filter),
    /// Add a host to the store.
    Add(Box<NewHost>),
    /// Remove hosts from the store.
    Remove {
        /// Their names.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Add the hosts of a CSV file. Each takes the place of its namesake, and all others stay.
    Import {
        /// The file.
        file: PathBuf,
    },
    /// Print the hosts of the store as CSV, which `import` reads.
    Export,
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("known_by").args(KNOWN_BY).required(true).multiple(true)))]
struct NewHost {
    /// Its name: small letters, digits, `-` and `.`.
    name: String,
    /// Its DUID in hexadecimal.
    #[arg(long, conflicts_with = "link_layer")]
    duid: Option<String>,
    /// Its hardware address, as a relay tells it or as its DUID holds it.
    #[arg(long, visible_alias = "mac", value_name = "MAC")]
    link_layer: Option<String>,
    /// The Interface-Id that its relay tells: text, or hexadecimal after 0x.
    #[arg(long, value_name = "ID")]
    interface_id: Option<String>,
    /// The Remote-Id that its relay tells.
    #[arg(long, value_name = "ENTERPRISE:ID")]
    remote_id: Option<String>,
    /// The Subscriber-Id that its relay tells.
    #[arg(long, value_name = "ID")]
    subscriber_id: Option<String>,
    /// Its link, if that does not follow from its addresses.
    #[arg(long)]
    link: Option<String>,
    /// A fixed address; may be repeated.
    #[arg(long)]
    address: Vec<String>,
    /// A fixed delegated prefix; may be repeated.
    #[arg(long)]
    prefix: Vec<String>,
    /// The domain name that it is told.
    #[arg(long)]
    hostname: Option<String>,
    /// As 12h, or infinite.
    #[arg(long, value_name = "SPAN")]
    preferred_lifetime: Option<String>,
    /// As 1d, or infinite.
    #[arg(long, value_name = "SPAN")]
    valid_lifetime: Option<String>,
    /// A class of which it is a member; may be repeated.
    #[arg(long)]
    class: Vec<String>,
    /// Its options as in the network file, with commas between them: 'dns_servers = ["2001:db8::53"]'.
    #[arg(long, value_name = "TOML")]
    options: Option<String>,
    /// Take the place of the host of this name. Nothing of that one is kept.
    #[arg(long)]
    replace: bool,
}

impl NewHost {
    fn host(&self, notation: &mut HostNotation) -> Result<v1::Host, String> {
        let mut host = v1::Host { name: self.name.clone(), ..Default::default() };
        for (key, texts) in [
            ("link", self.link.as_slice()),
            ("duid", self.duid.as_slice()),
            ("link_layer", self.link_layer.as_slice()),
            ("interface_id", self.interface_id.as_slice()),
            ("remote_id", self.remote_id.as_slice()),
            ("subscriber_id", self.subscriber_id.as_slice()),
            ("addresses", &self.address),
            ("prefixes", &self.prefix),
            ("hostname", self.hostname.as_slice()),
            ("preferred_lifetime", self.preferred_lifetime.as_slice()),
            ("valid_lifetime", self.valid_lifetime.as_slice()),
            ("classes", &self.class),
            ("options", self.options.as_slice()),
        ] {
            texts.iter().try_for_each(|text| notation.set(&mut host, key, text))?;
        }
        Ok(host)
    }
}

pub(super) async fn act(
    command: &AdminCommand,
    access: &StoreAccess,
    hosts: &HostsCommand,
) -> Result<String, Failure> {
    match &hosts.action {
        None => list::list(command, access, &hosts.filter).await,
        Some(_) if hosts.filter != list::Filter::default() => Err(Failure::new(
            ExitKind::Usage,
            "--name, --address, --waiting and --limit choose what is listed: write them after `list`",
        )),
        Some(HostsAction::List(filter)) => list::list(command, access, filter).await,
        Some(HostsAction::Export) => list::export(access, command.stale).await,
        Some(HostsAction::Add(new)) => {
            let host = new
                .host(&mut notation(access, false).await?)
                .map_err(|why| Failure::new(ExitKind::Usage, why))?;
            change::add(command, access, host, new.replace).await
        }
        Some(HostsAction::Remove { names }) => change::remove(command, access, names).await,
        Some(HostsAction::Import { file }) => change::import(command, access, file).await,
    }
}

/// The notation with the options that the network in force defines.
pub(super) async fn notation(access: &StoreAccess, stale: bool) -> Result<HostNotation, Failure> {
    let request = v1::ShowNetworkRequest { stale, version: 0 };
    Ok(HostNotation::new(
        &access.call(async |mut store| store.show_network(request).await).await?.definitions,
    ))
}

/// All hosts of a CSV file, or the first error in it.
pub(crate) fn read_hosts(file: &Path, definitions: &[v1::OptionDefinition]) -> Result<Vec<v1::Host>, String> {
    let wrong = |why| format!("{}: {why}", file.display());
    let (text, is_guessed) = sheet::read(file).map_err(wrong)?;
    let (mut sheet, mut notation) =
        (sheet::Sheet::new(&text, is_guessed).map_err(wrong)?, HostNotation::new(definitions));
    let host = |(row, error): (sheet::Row, Option<String>)| match error {
        None => Ok(row.host),
        Some(why) => Err(format!("{}:{}: {why}", file.display(), row.line.unwrap_or(0))),
    };
    std::iter::from_fn(|| sheet.next_row(&mut notation)).map(host).collect()
}
