//! Runs a configuration in ISC dhcpd and, after `import dhcpd`, in Leasehold, and compares the Replies.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::conversation::Sockets;
use super::{ours, response};
use crate::cluster::binary;
use crate::dhcp::{Level, Message, Parsed, code, kind};
use crate::migration::old_server::OldServer;
use crate::netns::{Lab, Prefix};

/// Each server ignores some clients.
const TIMEOUT: Duration = Duration::from_secs(2);
const REQUESTED: [u16; 9] = [17, 23, 24, 31, 39, 59, 60_001, 60_002, 60_003];

/// A relayed client that asks for an address and a prefix.
#[derive(Debug, Clone, Copy)]
pub struct Client {
    pub name: &'static str,
    pub link_address: &'static str,
    pub port: &'static str,
    pub mac: [u8; 6],
    pub options: &'static [(u16, &'static [u8])],
}

#[derive(Debug)]
pub struct Difference {
    pub client: &'static str,
    /// Such as `timers` or `option 23`.
    pub aspect: String,
    pub ours: Option<String>,
    pub dhcpd: Option<String>,
}

/// Returns the import's report, and the differences. `then` runs while both servers are still up.
///
/// # Errors
/// If a server does not start, or the import or `then` fails.
pub fn compare(
    [our_lab, old_lab]: [&Lab; 2],
    config: &str,
    clients: &[Client],
    then: impl FnOnce() -> Result<()>,
) -> Result<(String, Vec<Difference>)> {
    let old = OldServer::dhcpd(old_lab)?;
    fs::write(old_lab.dir().join(old.file), config)?;
    let _dhcpd = old.start()?;

    let import = Command::new(binary())
        .args([
            "import",
            "dhcpd",
            old.file,
            "--frontend",
            "fe-a",
            "--keys",
            "imported.keys",
        ])
        .current_dir(old_lab.dir())
        .output()?;
    let report = String::from_utf8(import.stderr)?;
    ensure!(import.status.success(), "{report}");

    let keys = old_lab.dir().join("imported.keys");
    let dns = if keys.exists() {
        format!("[dns]\nkeys = {keys:?}\n")
    } else {
        String::new()
    };
    let network = String::from_utf8(import.stdout)?;
    let _ours = ours::start(our_lab, our_lab.dir(), &network, None, &dns)?;

    let sockets = [Sockets::open(our_lab)?, Sockets::open(old_lab)?];
    let mut differences = Vec::new();
    for (number, client) in (1..).zip(clients) {
        let ours = describe(&sockets[0], client, number)?;
        let dhcpd = describe(&sockets[1], client, number)?;

        let aspects: BTreeSet<&String> = ours.keys().chain(dhcpd.keys()).collect();
        for aspect in aspects
            .into_iter()
            .filter(|aspect| ours.get(*aspect) != dhcpd.get(*aspect))
        {
            differences.push(Difference {
                client: client.name,
                aspect: aspect.clone(),
                ours: ours.get(aspect).cloned(),
                dhcpd: dhcpd.get(aspect).cloned(),
            });
        }
    }

    then()?;
    Ok((report, differences))
}

/// The aspects of the Reply to the client's Request. Empty if it gets no lease.
fn describe(sockets: &Sockets, client: &Client, number: u32) -> Result<BTreeMap<String, String>> {
    let Some(offer) =
        exchange(sockets, client, 2 * number, None)?.filter(|offer| !offer.assigned().is_empty())
    else {
        return Ok(BTreeMap::new());
    };
    let Some(reply) = exchange(sockets, client, 2 * number + 1, Some(&offer))? else {
        return Ok([("type".to_owned(), "none".to_owned())].into());
    };

    // Servers choose freely within a pool, and only reserved addresses end in a small number.
    let origin = |lease: &Prefix| {
        let last = lease.address.to_bits() & u128::from(u64::MAX);
        (
            lease.address.segments()[2],
            lease.length,
            (last < 0x100).then_some(last),
        )
    };
    let mut aspects = response::aspects(&reply)?;
    aspects.insert(
        "leases".to_owned(),
        format!(
            "{:x?}",
            BTreeSet::from_iter(reply.assigned().iter().map(origin))
        ),
    );
    aspects.remove(&format!("option {}", code::SERVER_ID));
    Ok(aspects)
}

/// Sends a Solicit, or the Request for an offer.
fn exchange(
    sockets: &Sockets,
    client: &Client,
    transaction_id: u32,
    offer: Option<&Parsed>,
) -> Result<Option<Parsed>> {
    let listed = |ia_code| offer.map_or(Vec::new(), |offer| offer.assigned_to(ia_code, 1));
    let mut message = match offer.and_then(Parsed::server_id) {
        Some(server_id) => {
            Message::new(kind::REQUEST, transaction_id).option(code::SERVER_ID, server_id)
        }
        None => Message::new(kind::SOLICIT, transaction_id),
    };
    message = message
        .option(code::CLIENT_ID, [&[0, 3, 0, 1], &client.mac[..]].concat())
        .option(code::ELAPSED_TIME, [0, 0])
        .oro(&REQUESTED)
        .na(1, &listed(code::IA_NA))
        .pd(1, &listed(code::IA_PD));
    for (code, data) in client.options {
        message = message.option(*code, data);
    }

    let level = Level::on(client.link_address).option(code::INTERFACE_ID, client.port);
    sockets.request(&Message::relayed(&level, &message), transaction_id, TIMEOUT)
}
