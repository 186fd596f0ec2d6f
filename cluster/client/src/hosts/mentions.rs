//! Searches a file for hosts that none of its imported rows describes.
//!
//! The search ignores rows and columns, so it works however the file's structure was damaged.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::Ipv6Addr;

use leasehold_common::bytes::hex;
use leasehold_model::host::Host;

use super::names;

/// Longer cells are not names.
const WORD_BYTES_MAX: usize = 512;

/// The parts of a file that did not become hosts.
#[derive(Default)]
pub(super) struct Leftovers {
    /// Text that may hide a reservation: lines above the header, comments, skipped rows and cells with line breaks.
    unread: String,
    /// Rows that say that they are not to be reserved.
    excluded: String,
}

impl Leftovers {
    pub(super) fn add_unread(&mut self, text: &str) {
        self.unread.extend([text, "\n"]);
    }

    pub(super) fn add_excluded(&mut self, text: &str) {
        self.excluded.extend([text, "\n"]);
    }
}

/// Something by which text can refer to a host.
#[derive(PartialEq, Eq, Hash)]
pub(super) enum Mark {
    /// A normalised name, hostname or relay identifier. It must fill a cell, because it may be an ordinary word.
    Word(String),
    /// A DUID or hardware address in hex.
    Client(String),
    Address(u128),
}

fn words(host: &Host) -> Vec<Mark> {
    let [_, interface_id, _, subscriber_id, ..] = host.key.fields();
    [
        host.name.as_bytes(),
        host.settings().hostname.as_bytes(),
        interface_id,
        subscriber_id,
    ]
    .into_iter()
    .map(|word| names::normalized(str::from_utf8(word).unwrap_or_default()))
    .filter(|word| !word.is_empty())
    .map(Mark::Word)
    .collect()
}

pub(super) fn clients(host: &Host) -> Vec<Mark> {
    let [.., duid, _, _] = host.key.fields();
    let hardware = host.key.link_layers().filter_map(|typed| typed.get(2..));
    hardware
        .chain([duid])
        .filter(|bytes| !bytes.is_empty())
        .map(|bytes| Mark::Client(hex(bytes)))
        .collect()
}

pub(super) fn addresses(host: &Host) -> Vec<Mark> {
    let prefixes = host.fixed.iter().chain(&host.settings().suffixes);
    prefixes
        .map(|prefix| Mark::Address(prefix.bits()))
        .collect()
}

/// The first line of `text` on which each of the wanted marks occurs.
fn search<'m>(text: &str, wanted: &'m HashSet<Mark>) -> HashMap<&'m Mark, usize> {
    let mut lengths = BTreeSet::new();
    #[expect(clippy::iter_over_hash_type, reason = "the lengths are sorted")]
    for mark in wanted {
        if let Mark::Client(digits) = mark {
            lengths.insert(digits.len());
        }
    }

    let mut found = HashMap::new();
    for (number, line) in (1..).zip(text.lines()) {
        let mut note = |mark: Mark| {
            if let Some(mark) = wanted.get(&mark) {
                found.entry(mark).or_insert(number);
            }
        };
        for cell in line.split([',', ';', '\t', '|', '"']) {
            if (1..=WORD_BYTES_MAX).contains(&cell.len()) {
                note(Mark::Word(names::normalized(cell)));
            }
        }

        for token in line.split(|c: char| !c.is_ascii_hexdigit() && !":-.".contains(c)) {
            if let Ok(address) = token.parse::<Ipv6Addr>() {
                note(Mark::Address(address.to_bits()));
                continue;
            }
            // After a lost line break, the end of the previous row precedes the identifier.
            let digits = token.replace([':', '-', '.'], "");
            for len in lengths.range(..=digits.len()) {
                note(Mark::Client(
                    digits[digits.len() - len..].to_ascii_lowercase(),
                ));
            }
        }
    }
    found
}

/// One of `hosts` that the file still names, and on which line. `listed` has the clients and addresses of the rows
/// that were read, whose presence in the text says nothing about other hosts.
pub(super) fn find<'h>(
    hosts: &[&'h Host],
    text: &str,
    leftovers: &Leftovers,
    listed: &HashSet<Mark>,
) -> Option<(&'h Host, Option<usize>)> {
    if hosts.is_empty() {
        return None;
    }

    let marks = |host: &Host| [clients(host), addresses(host), words(host)];
    let wanted = hosts
        .iter()
        .flat_map(|host| marks(host))
        .flatten()
        .collect();
    let anywhere = search(text, &wanted);
    let unread = search(&leftovers.unread, &wanted);
    let excluded = search(&leftovers.excluded, &wanted);

    let is_unread = |mark: &&Mark| unread.contains_key(mark);
    let is_stray = |mark: &&Mark| {
        anywhere.contains_key(mark) && !listed.contains(*mark) && !excluded.contains_key(mark)
    };
    for &host in hosts {
        let [clients, addresses, words] = marks(host);
        let mut mention = addresses.iter().find(is_unread);

        // A machine whose address was retired may still have other rows, such as one for IPv4.
        if !addresses.iter().any(|mark| excluded.contains_key(mark)) {
            mention = mention
                .or(clients.iter().chain(&words).find(is_unread))
                // In a row that was read, a name may just describe another host.
                .or(clients.iter().chain(&addresses).find(is_stray));
        }
        if let Some(mark) = mention {
            return Some((host, anywhere.get(mark).copied()));
        }
    }
    None
}
