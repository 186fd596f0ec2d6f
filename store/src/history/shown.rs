//! Changes as people and programs read them, in the log file and from `leasehold admin history`. Field names are stable.

use std::net::Ipv6Addr;

use hmac::{Hmac, Mac};
use leasehold_proto::v1::{self, ChangeKind, IaKind};
use serde::Serialize;
use sha2::Sha256;

/// How many hexadecimal digits of a hash are kept.
const HASH_DIGITS: usize = 32;

/// A client and what it has.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "docs/guides/history.md has a table of the fields")]
pub struct ShownHolder {
    pub lease: String,
    pub duid: String,
    pub ia: &'static str,
    pub iaid: Option<u32>,
    pub link: String,
    pub pool: Option<String>,
    pub relay: Option<String>,
    pub link_address: Option<String>,
    pub peer_address: Option<String>,
    pub interface_id: Option<String>,
    pub remote_id: Option<String>,
    pub subscriber_id: Option<String>,
    pub link_layer: Option<String>,
}

/// One change.
#[derive(Debug, Serialize)]
#[expect(missing_docs, reason = "docs/guides/history.md has a table of the fields")]
pub struct ShownChange {
    pub at: Option<String>,
    pub id: String,
    pub change: &'static str,
    #[serde(flatten)]
    pub holder: ShownHolder,
    pub since: Option<String>,
    pub until: Option<String>,
    pub frontend: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inherited: bool,
}

impl From<&v1::Holder> for ShownHolder {
    fn from(holder: &v1::Holder) -> Self {
        let (prefix, path) =
            (holder.prefix.clone().unwrap_or_default(), holder.path.clone().unwrap_or_default());
        let first = address(&prefix.address).unwrap_or_default();
        Self {
            lease: if prefix.length_bits == 128 { first } else { format!("{first}/{}", prefix.length_bits) },
            duid: hex(&holder.duid),
            ia: match holder.kind() {
                IaKind::Na => "na",
                IaKind::Pd => "pd",
                IaKind::Unspecified => "registered",
            },
            iaid: (holder.kind() != IaKind::Unspecified).then_some(holder.iaid),
            link: holder.link.clone(),
            pool: some(holder.pool.clone()),
            relay: address(&path.relay),
            link_address: address(&path.link_address),
            peer_address: address(&path.peer_address),
            interface_id: some(text_or_hex(&path.interface_id)),
            remote_id: path
                .remote_id
                .split_first_chunk()
                .map(|(enterprise, id)| format!("{}:{}", u32::from_be_bytes(*enterprise), text_or_hex(id))),
            subscriber_id: some(text_or_hex(&path.subscriber_id)),
            link_layer: some(hex(&path.link_layer)),
        }
    }
}

impl From<&v1::Change> for ShownChange {
    fn from(change: &v1::Change) -> Self {
        Self {
            at: moment_text(change.at_unix_ms),
            id: format!("{}-{}-{}", change.at_unix_ms, change.index, change.place),
            change: match change.kind() {
                ChangeKind::Leased => "leased",
                ChangeKind::Renewed => "renewed",
                ChangeKind::Released => "released",
                ChangeKind::Expired => "expired",
                ChangeKind::Declined => "declined",
                ChangeKind::Ended => "ended",
                ChangeKind::Registered => "registered",
                ChangeKind::Unspecified => "unknown",
            },
            holder: change.holder.as_ref().unwrap_or(&v1::Holder::default()).into(),
            since: moment_text(change.since_unix_ms),
            until: moment_text(change.until_unix_ms),
            frontend: some(change.frontend.clone()),
            inherited: change.is_inherited,
        }
    }
}

impl ShownHolder {
    /// Puts a keyed hash in place of everything that names the client or its subscriber (SEC-08). A hash without a key
    /// would hide nothing: there are few enough hardware addresses to try them all.
    pub(super) fn hide(&mut self, key: &Hmac<Sha256>) {
        let others =
            [&mut self.peer_address, &mut self.remote_id, &mut self.subscriber_id, &mut self.link_layer];
        for text in others.into_iter().flatten().chain([&mut self.duid]) {
            *text = hex(&key.clone().chain_update(&text).finalize().into_bytes());
            text.truncate(HASH_DIGITS);
        }
    }
}

/// A time of day as RFC 3339 has it, in UTC. None for never.
#[must_use]
pub fn moment_text(unix_ms: u64) -> Option<String> {
    Some(format!("{:.3}", jiff::Timestamp::from_millisecond(unix_ms.try_into().ok()?).ok()?))
}

fn some(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn address(octets: &[u8]) -> Option<String> {
    <[u8; 16]>::try_from(octets).ok().map(|octets| Ipv6Addr::from(octets).to_string())
}

fn hex(octets: &[u8]) -> String {
    let digits = octets.iter().flat_map(|octet| [octet >> 4, octet & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// Octets as text if they are printable ASCII, else as `0x` and hexadecimal digits.
fn text_or_hex(octets: &[u8]) -> String {
    if octets.iter().all(|octet| (b' '..=b'~').contains(octet)) && !octets.starts_with(b"0x") {
        String::from_utf8_lossy(octets).into_owned()
    } else {
        format!("0x{}", hex(octets))
    }
}
