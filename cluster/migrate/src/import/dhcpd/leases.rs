//! Reads dhcpd6.leases. The file is a journal: a later entry for an address replaces earlier ones.

use std::path::Path;

use leasehold_proto::types::{IaKind, Prefix};

use super::syntax::{Parser, Statement, Token};
use crate::import::lease_set::{Lease, LeaseSet, State};

pub(in crate::import) fn matches_first_line(line: &str) -> bool {
    [
        "authoring-byte-order",
        "server-duid",
        "ia-",
        "lease ",
        "host ",
        "class ",
        "subclass ",
        "group ",
        "failover ",
    ]
    .iter()
    .any(|first| line.starts_with(first))
}

pub(in crate::import) fn read(file: &Path, text: &str, set: &mut LeaseSet) -> Result<(), String> {
    set.start_source(file.display().to_string());
    let mut reader = Parser::new(file, text);
    let mut is_big_endian = cfg!(target_endian = "big");

    loop {
        let statement = match reader.statement(0) {
            Ok(Some(statement)) => statement,
            Ok(None) => return Ok(()),
            Err(reason) => {
                set.add(
                    reader.line,
                    Err(format!("{reason}; the rest of the file was skipped")),
                );
                return Ok(());
            }
        };

        match statement.words().first().map_or("", String::as_str) {
            "authoring-byte-order" => is_big_endian = statement.joined(1) == "big-endian",
            "server-duid" => set.server_duid = statement.tokens.get(1).and_then(Token::bytes),
            "lease" => {
                return Err(format!(
                    "{}: the file contains DHCPv4 leases; specify dhcpd6.leases",
                    file.display()
                ));
            }
            "host" => set.add(
                statement.line,
                Err("hosts created through OMAPI are not imported; add this one with `leasehold hosts add`"
                    .to_owned()),
            ),
            "ia-na" | "ia-ta" | "ia-pd" => add_leases(&statement, is_big_endian, set),
            _ => {}
        }
    }
}

/// Adds the addresses and prefixes of one IA.
fn add_leases(ia: &Statement, is_big_endian: bool, set: &mut LeaseSet) {
    for entry in ia
        .children()
        .iter()
        .filter(|inner| inner.is("iaaddr") || inner.is("iaprefix"))
    {
        let lease = lease(ia, entry, is_big_endian).ok_or_else(|| {
            "the lease has a missing or invalid client, address, state, lifetime or expiry time"
                .to_owned()
        });

        // An IA keeps an ended lease for an hour, during which another IA may get the address.
        let is_outdated = lease
            .as_ref()
            .is_ok_and(|lease| lease.state == State::Ended && set.is_leased_to_other(lease));
        if !is_outdated {
            set.add(entry.line, lease);
        }
    }
}

fn lease(ia: &Statement, entry: &Statement, is_big_endian: bool) -> Option<Lease> {
    let key = ia.tokens.get(1)?.bytes()?;
    let (iaid, duid) = key.split_first_chunk::<4>()?;
    let field = |key| entry.children().iter().find(|statement| statement.is(key));
    let secs = |key| {
        let text = field(key)?.joined(1);
        text.parse()
            .or_else(|_| text.parse().map(i32::cast_unsigned))
            .ok()
    };

    let (prefix, kind) = if entry.is("iaaddr") {
        let address = entry.joined(1).parse::<std::net::Ipv6Addr>().ok()?;
        (Prefix::address(address.to_bits()), IaKind::Na)
    } else {
        (entry.joined(1).parse().ok()?, IaKind::Pd)
    };

    let ends_unix = match field("ends")?
        .tokens
        .iter()
        .skip(1)
        .map(Token::word)
        .collect::<Vec<_>>()[..]
    {
        ["never"] => i64::MAX,
        ["epoch", secs] => secs.parse().ok()?,
        [_, day, time] => format!("{}T{time}Z", day.replace('/', "-"))
            .parse::<jiff::Timestamp>()
            .ok()?
            .as_second(),
        _ => return None,
    };

    let state = match field("binding")?.joined(2).as_str() {
        "active" if ia.is("ia-ta") => State::NotLeased,
        "active" => State::Active,
        "abandoned" => State::Declined,
        _ => State::Ended,
    };

    Some(Lease {
        prefix,
        kind,
        duid: duid.to_vec(),
        hardware_address: Vec::new(),
        relay: None,
        has_unreadable_relay: false,
        subnet_id: None,
        iaid: if is_big_endian {
            u32::from_be_bytes(*iaid)
        } else {
            u32::from_le_bytes(*iaid)
        },
        preferred_secs: secs("preferred-life")?,
        valid_secs: secs("max-life")?,
        ends_unix,
        state,
    })
}
