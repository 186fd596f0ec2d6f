//! Normalises responses for comparison between servers.
//!
//! The normal form is a list of lines that omits what a server is free to choose: option order, status text and the
//! specific lease within a pool. A lease is described by its pool and by whether the request listed it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::Ipv6Addr;

use anyhow::Result;

use super::site;
use crate::dhcp::{Ia, Opt, Parsed, ParsedLevel, code, kind, read_options};
use crate::netns::Prefix;

/// The request details needed to normalise a response.
#[derive(Debug)]
pub struct RequestContext<'a> {
    /// The client's or the outermost relay's message.
    pub sent: &'a [u8],
    /// The transaction id in it, if it has one.
    pub transaction_id: u32,
    /// The server's DUID.
    pub server_id: &'a [u8],
    /// Leases in earlier responses to this client.
    pub known: &'a BTreeSet<Prefix>,
}

/// The normal form.
pub(super) fn normal_form(response: &Parsed, request: &RequestContext<'_>) -> Vec<String> {
    let mut lines = vec![match response.kind {
        kind::ADVERTISE => "Advertise".to_owned(),
        kind::REPLY => "Reply".to_owned(),
        other => format!("message of type {other}"),
    }];
    if response.transaction_id != request.transaction_id {
        lines.push("transaction id of another message".to_owned());
    }
    for (number, level) in response.levels.iter().enumerate() {
        let ParsedLevel {
            hop_count,
            link,
            peer,
            options,
            ..
        } = level;
        let name = format!("relay level {}", number + 1);
        lines.push(format!(
            "{name}: hop-count {hop_count}, link {link}, peer {peer}"
        ));
        lines.extend(
            options
                .iter()
                .map(|option| format!("{name}: {}", format_option(option))),
        );
    }
    for id in [code::CLIENT_ID, code::SERVER_ID] {
        if response.option(id).is_none() {
            lines.push(format!("no {}", name_of(id)));
        }
    }
    for option in &response.options {
        match option.code {
            code::CLIENT_ID if find(request.sent, &option.data).is_some() => {
                lines.push("Client ID as sent".to_owned());
            }
            code::SERVER_ID if option.data == request.server_id => {
                lines.push("own Server ID".to_owned())
            }
            _ => lines.push(format_option(option)),
        }
    }
    for ia in &response.ias {
        lines.extend(ia_lines(ia, request));
    }
    lines.sort();
    lines
}

/// The parts of the response that depend on the configuration, by name. IAs without leases are omitted.
pub(super) fn aspects(response: &Parsed) -> Result<BTreeMap<String, String>> {
    let mut aspects: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut add =
        |aspect: &str, value: String| aspects.entry(aspect.to_owned()).or_default().push(value);
    add("type", response.kind.to_string());
    for ia in &response.ias {
        for lease in &ia.leases {
            add("leases", lease.prefix.to_string());
            add(
                "lifetimes",
                format!("{}/{}", lease.preferred_secs, lease.valid_secs),
            );
            add("timers", format!("{}/{}", ia.t1, ia.t2));
            for inner in &lease.options {
                add("exclusion", format_option(inner));
            }
        }
    }
    for Opt { code, data } in &response.options {
        match (*code, data.as_slice()) {
            (code::VENDOR_OPTS, [e0, e1, e2, e3, rest @ ..]) => {
                let enterprise = u32::from_be_bytes([*e0, *e1, *e2, *e3]);
                for inner in read_options(rest)? {
                    add(
                        &format!("option 17.{enterprise}.{}", inner.code),
                        hexadecimal(&inner.data),
                    );
                }
            }
            (code::CLIENT_FQDN, [flags, name @ ..]) => {
                add("name", format!("{flags} {}", name.escape_ascii()))
            }
            (code::STATUS_CODE, _) => {}
            _ => add(&format!("option {code}"), hexadecimal(data)),
        }
    }
    for values in aspects.values_mut() {
        values.sort();
    }
    Ok(aspects
        .into_iter()
        .map(|(aspect, values)| (aspect, values.join(" ")))
        .collect())
}

fn ia_lines(ia: &Ia, request: &RequestContext<'_>) -> Vec<String> {
    let name = format!("{} {}", name_of(ia.code), ia.iaid);
    let mut lines = vec![format!("{name}: T1 {}, T2 {}", ia.t1, ia.t2)];
    for lease in &ia.leases {
        let pool = site::pool_of(lease.prefix);
        let place = match pool {
            Some(pool) => format!("lease of {pool}"),
            None => format!("lease {} of no pool", lease.prefix),
        };
        let origin = if lists_lease(request.sent, lease.prefix) {
            "as named"
        } else if request.known.contains(&lease.prefix) {
            "as before"
        } else {
            "new"
        };
        lines.push(format!(
            "{name}: {place}, {origin}, {}/{} s",
            lease.preferred_secs, lease.valid_secs
        ));
        lines.extend(
            lease
                .options
                .iter()
                .map(|option| format!("{name}: in the lease: {}", format_option(option))),
        );
    }
    lines.extend(
        ia.options
            .iter()
            .map(|option| format!("{name}: {}", format_option(option))),
    );
    lines
}

/// Whether a message lists a lease. Searches for the address bytes, preceded by the length for a prefix.
fn lists_lease(sent: &[u8], lease: Prefix) -> bool {
    let bytes = lease.address.octets();
    match lease.length {
        128 => find(sent, &bytes).is_some(),
        length => find(sent, &[&[length][..], &bytes].concat()).is_some(),
    }
}

/// Formats a status by its code alone, well-known options as text and the rest as hex.
fn format_option(option: &Opt) -> String {
    let Opt { code, data } = option;
    let name = name_of(*code);
    match *code {
        code::STATUS_CODE => match data.split_first_chunk::<2>() {
            Some((status, _)) => status_name(u16::from_be_bytes(*status)),
            None => "Status Code that is cut".to_owned(),
        },
        code::DNS_SERVERS if data.len().is_multiple_of(16) => {
            let (servers, _) = data.as_chunks::<16>();
            let servers: Vec<String> = servers
                .iter()
                .map(|bytes| Ipv6Addr::from(*bytes).to_string())
                .collect();
            format!("{name}: {}", servers.join(", "))
        }
        code::DOMAIN_LIST => format!("{name}: {}", domain_names(data)),
        code::INFO_REFRESH_TIME | code::SOL_MAX_RT | code::INF_MAX_RT if data.len() == 4 => {
            format!(
                "{name}: {}",
                u32::from_be_bytes([data[0], data[1], data[2], data[3]])
            )
        }
        _ if data.is_empty() => name,
        _ => format!("{name}: {}", hexadecimal(data)),
    }
}

fn domain_names(mut data: &[u8]) -> String {
    let mut text = String::new();
    while let Some((length, rest)) = data.split_first() {
        let Some((label, rest)) = rest.split_at_checked(usize::from(*length)) else {
            break;
        };
        text += &String::from_utf8_lossy(label);
        text += if label.is_empty() { " " } else { "." };
        data = rest;
    }
    text.trim_end().to_owned()
}

fn hexadecimal(data: &[u8]) -> String {
    data.iter().fold(String::new(), |mut text, byte| {
        // Writing into a String cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn status_name(status: u16) -> String {
    let known = [
        "Success",
        "UnspecFail",
        "NoAddrsAvail",
        "NoBinding",
        "NotOnLink",
        "UseMulticast",
        "NoPrefixAvail",
    ];
    known
        .get(usize::from(status))
        .map_or_else(|| format!("status {status}"), |name| (*name).to_owned())
}

fn name_of(code: u16) -> String {
    let name = match code {
        code::CLIENT_ID => "Client ID",
        code::SERVER_ID => "Server ID",
        code::IA_NA => "IA_NA",
        code::IA_TA => "IA_TA",
        code::IA_PD => "IA_PD",
        code::PREFERENCE => "Preference",
        code::SERVER_UNICAST => "Server Unicast",
        code::RAPID_COMMIT => "Rapid Commit",
        code::INTERFACE_ID => "Interface-Id",
        code::DNS_SERVERS => "DNS servers",
        code::DOMAIN_LIST => "search list",
        code::INFO_REFRESH_TIME => "Information Refresh Time",
        code::REMOTE_ID => "Remote-Id",
        code::SUBSCRIBER_ID => "Subscriber-Id",
        code::CLIENT_FQDN => "Client FQDN",
        code::RELAY_ID => "Relay-Id",
        code::ERP_DOMAIN => "ERP domain",
        code::SOL_MAX_RT => "SOL_MAX_RT",
        code::INF_MAX_RT => "INF_MAX_RT",
        code::RELAY_SOURCE_PORT => "Relay Source Port",
        _ => return format!("option {code}"),
    };
    name.to_owned()
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    if wanted.is_empty() {
        return Some(0);
    }
    bytes
        .windows(wanted.len())
        .position(|window| window == wanted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dhcp::{Level, Message, cidr, ia_address, ia_data, option};

    fn lines(response: &[u8], sent: &[u8]) -> Vec<String> {
        let known = BTreeSet::from([cidr("2001:db8:1:0:1::8/128")]);
        let request = RequestContext {
            sent,
            transaction_id: 7,
            server_id: &[0, 2, 9],
            known: &known,
        };
        normal_form(&Parsed::from_server(response).unwrap(), &request)
    }

    #[test]
    fn lease_is_described_by_pool_and_origin() {
        let sent = Message::new(kind::REQUEST, 7)
            .option(code::CLIENT_ID, [0, 3, 1])
            .na(1, &[cidr("2001:db8:1:0:1::7/128")]);
        let inner: Vec<u8> = [
            "2001:db8:1:0:1::7/128",
            "2001:db8:1:0:1::8/128",
            "2001:db8:1:0:1::9/128",
        ]
        .iter()
        .flat_map(|address| ia_address(cidr(address), 10, 20))
        .collect();
        let reply = Message::new(kind::REPLY, 7)
            .option(code::SERVER_ID, [0, 2, 9])
            .option(
                code::IA_NA,
                ia_data(
                    1,
                    5,
                    8,
                    &[inner, option(code::STATUS_CODE, [0, 0, 65])].concat(),
                ),
            )
            .option(code::CLIENT_ID, [0, 3, 1]);
        let expected = [
            "Client ID as sent",
            "IA_NA 1: Success",
            "IA_NA 1: T1 5, T2 8",
            "IA_NA 1: lease of lan-addresses, as before, 10/20 s",
            "IA_NA 1: lease of lan-addresses, as named, 10/20 s",
            "IA_NA 1: lease of lan-addresses, new, 10/20 s",
            "Reply",
            "own Server ID",
        ];
        assert_eq!(lines(reply.bytes(), sent.bytes()), expected);
    }

    #[test]
    fn defects_appear_in_the_normal_form() {
        let sent = Message::new(kind::SOLICIT, 7).option(code::CLIENT_ID, [0, 3, 1]);
        let reply = Message::new(kind::ADVERTISE, 8).option(code::SERVER_ID, [0, 2, 8]);
        let lines = lines(reply.bytes(), sent.bytes());
        for fault in [
            "transaction id of another message",
            "no Client ID",
            "Server ID: 000208",
        ] {
            assert!(lines.iter().any(|line| line == fault), "{fault}: {lines:?}");
        }
        let error = Parsed::from_server(reply.option(code::IA_NA, [0; 11]).bytes()).unwrap_err();
        assert_eq!(error.to_string(), "unreadable IA");
        assert!(Parsed::from_server(&[7, 0, 0]).is_err());
        assert!(Parsed::from_server(&[7, 0, 0, 1, 0, 1, 0, 9, 1]).is_err());
    }

    #[test]
    fn relay_levels_are_unwrapped_outermost_first() {
        let inner = Message::new(kind::REPLY, 7);
        let level = |hop, link: &str| Level::on(link).hop(hop).option(code::INTERFACE_ID, [hop]);
        let message = Message::relayed(
            &level(1, "::"),
            &Message::relayed(&level(0, "2001:db8:2::1"), &inner),
        );
        assert!(Parsed::from_server(message.bytes()).is_err());
        // The layout is the same as a Relay-reply's, except for the type.
        let mut bytes = message.bytes().to_vec();
        let second = find(&bytes[1..], &[kind::RELAY_FORWARD, 0]).unwrap() + 1;
        bytes[0] = kind::RELAY_REPLY;
        bytes[second] = kind::RELAY_REPLY;
        let lines = lines(&bytes, &[]);
        let wanted = [
            "relay level 1: hop-count 1, link ::, peer fe80::77",
            "relay level 1: Interface-Id: 01",
            "relay level 2: hop-count 0, link 2001:db8:2::1, peer fe80::77",
            "relay level 2: Interface-Id: 00",
        ];
        for line in wanted {
            assert!(lines.iter().any(|found| found == line), "{line}: {lines:?}");
        }
    }
}
