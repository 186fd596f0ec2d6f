//! Reads dhcpd6.leases. It is a log: what comes later replaces what an address had before.

use std::path::Path;

use leasehold_proto::words::{IaKind, Prefix};

use super::syntax::{Reader, Statement, Token};
use crate::import::leases::{Found, Lease, State};

pub(in crate::import) fn may_begin_with(line: &str) -> bool {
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

pub(in crate::import) fn read(file: &Path, text: &str, found: &mut Found) -> Result<(), String> {
    found.begin(file.display().to_string());
    let (mut reader, mut is_big_endian) = (Reader::new(file, text), cfg!(target_endian = "big"));
    loop {
        let statement = match reader.statement(0) {
            Ok(Some(statement)) => statement,
            Ok(None) => return Ok(()),
            Err(why) => {
                found.add(reader.line, Err(format!("{why}; the rest of the file was skipped")));
                return Ok(());
            }
        };
        match statement.words().first().map_or("", String::as_str) {
            "authoring-byte-order" => is_big_endian = statement.joined(1) == "big-endian",
            "server-duid" => found.server_duid = statement.tokens.get(1).and_then(Token::octets),
            "lease" => {
                return Err(format!(
                    "{}: the file contains DHCPv4 leases; specify dhcpd6.leases",
                    file.display()
                ));
            }
            "host" => found.add(
                statement.line,
                Err("hosts created through OMAPI are not imported; add this one with `admin hosts add`"
                    .to_owned()),
            ),
            "ia-na" | "ia-ta" | "ia-pd" => {
                for held in
                    statement.inside().iter().filter(|inner| inner.is("iaaddr") || inner.is("iaprefix"))
                {
                    let wrong = || {
                        "the lease has a missing or invalid client, address, state, lifetime or expiry \
                             time"
                            .to_owned()
                    };
                    let lease = lease(&statement, held, is_big_endian).ok_or_else(wrong);
                    // An IA keeps its ended lease for an hour, while another may have the address.
                    if !lease
                        .as_ref()
                        .is_ok_and(|lease| lease.state == State::Ended && found.is_anothers(lease))
                    {
                        found.add(held.line, lease);
                    }
                }
            }
            _ => {}
        }
    }
}

fn lease(ia: &Statement, held: &Statement, is_big_endian: bool) -> Option<Lease> {
    let key = ia.tokens.get(1)?.octets()?;
    let (iaid, duid) = key.split_first_chunk::<4>()?;
    let said = |key| held.inside().iter().find(|statement| statement.is(key));
    let secs = |key| {
        let text = said(key)?.joined(1);
        text.parse().or_else(|_| text.parse().map(i32::cast_unsigned)).ok()
    };
    let (prefix, kind) = match held.is("iaaddr") {
        true => (Prefix::address(held.joined(1).parse::<std::net::Ipv6Addr>().ok()?.to_bits()), IaKind::Na),
        false => (held.joined(1).parse().ok()?, IaKind::Pd),
    };
    let ends_unix = match said("ends")?.tokens.iter().skip(1).map(Token::word).collect::<Vec<_>>()[..] {
        ["never"] => i64::MAX,
        ["epoch", secs] => secs.parse().ok()?,
        [_, day, time] => {
            format!("{}T{time}Z", day.replace('/', "-")).parse::<jiff::Timestamp>().ok()?.as_second()
        }
        _ => return None,
    };
    let state = match said("binding")?.joined(2).as_str() {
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
        iaid: if is_big_endian { u32::from_be_bytes(*iaid) } else { u32::from_le_bytes(*iaid) },
        preferred_secs: secs("preferred-life")?,
        valid_secs: secs("max-life")?,
        ends_unix,
        state,
    })
}
