//! The output format of changes, for the log file and `leasehold history`. Field names are stable.

use std::net::Ipv6Addr;

use hmac::{Hmac, Mac};
use leasehold_proto::v1::{self, ChangeKind, IaKind};
use serde::Serialize;
use sha2::Sha256;

use crate::history_record;

/// How many hexadecimal digits of a hash are kept.
const HASH_DIGITS: usize = 32;

/// A client and its lease.
#[derive(Debug, Serialize)]
#[expect(
    missing_docs,
    reason = "docs/guides/history.md has a table of the fields"
)]
pub struct ClientView {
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

#[derive(Debug, Serialize)]
#[expect(
    missing_docs,
    reason = "docs/guides/history.md has a table of the fields"
)]
pub struct ChangeView {
    pub at: Option<String>,
    pub id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub made_at: Option<String>,
    pub change: &'static str,
    #[serde(flatten)]
    pub holder: ClientView,
    pub since: Option<String>,
    pub until: Option<String>,
    pub frontend: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inherited: bool,
}

impl From<&v1::Holder> for ClientView {
    fn from(holder: &v1::Holder) -> Self {
        let prefix = holder.prefix.clone().unwrap_or_default();
        let path = holder.path.clone().unwrap_or_default();
        let first = address(&prefix.address).unwrap_or_default();

        Self {
            lease: if prefix.length_bits == 128 {
                first
            } else {
                format!("{first}/{}", prefix.length_bits)
            },
            duid: hex(&holder.duid),
            ia: match holder.kind() {
                IaKind::Na => "na",
                IaKind::Pd => "pd",
                IaKind::Unspecified => "registered",
            },
            iaid: (holder.kind() != IaKind::Unspecified).then_some(holder.iaid),
            link: holder.link.clone(),
            pool: non_empty(holder.pool.clone()),
            relay: address(&path.relay),
            link_address: address(&path.link_address),
            peer_address: address(&path.peer_address),
            interface_id: non_empty(text_or_hex(&path.interface_id)),
            remote_id: path.remote_id.split_first_chunk().map(|(enterprise, id)| {
                format!("{}:{}", u32::from_be_bytes(*enterprise), text_or_hex(id))
            }),
            subscriber_id: non_empty(text_or_hex(&path.subscriber_id)),
            link_layer: non_empty(hex(&path.link_layer)),
        }
    }
}

impl From<&v1::Change> for ChangeView {
    fn from(change: &v1::Change) -> Self {
        let made_at = match change.delay_ms {
            0 => None,
            _ => format_timestamp(history_record::made_unix_ms(change)),
        };

        Self {
            at: format_timestamp(change.at_unix_ms),
            id: format!("{}-{}-{}", change.at_unix_ms, change.index, change.place),
            made_at,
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
            holder: change
                .holder
                .as_ref()
                .unwrap_or(&v1::Holder::default())
                .into(),
            since: format_timestamp(change.since_unix_ms),
            until: format_timestamp(change.until_unix_ms),
            frontend: non_empty(change.frontend.clone()),
            inherited: change.is_inherited,
        }
    }
}

impl ClientView {
    /// Replaces client and subscriber identifiers with keyed hashes (SEC-08). Unkeyed hashes of hardware addresses
    /// could be brute-forced.
    pub fn pseudonymise(&mut self, key: &Hmac<Sha256>) {
        let others = [
            &mut self.peer_address,
            &mut self.remote_id,
            &mut self.subscriber_id,
            &mut self.link_layer,
        ];
        for text in others.into_iter().flatten().chain([&mut self.duid]) {
            *text = hex(&key.clone().chain_update(&text).finalize().into_bytes());
            text.truncate(HASH_DIGITS);
        }
    }
}

/// Formats a wall-clock time as RFC 3339 in UTC. Returns `None` for "never".
#[must_use]
pub fn format_timestamp(unix_ms: u64) -> Option<String> {
    let timestamp = jiff::Timestamp::from_millisecond(unix_ms.try_into().ok()?).ok()?;
    Some(format!("{timestamp:.3}"))
}

pub(crate) fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn address(bytes: &[u8]) -> Option<String> {
    <[u8; 16]>::try_from(bytes)
        .ok()
        .map(|bytes| Ipv6Addr::from(bytes).to_string())
}

#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

/// Formats bytes as text if they are printable ASCII, otherwise as `0x`-prefixed hex.
#[must_use]
pub fn text_or_hex(bytes: &[u8]) -> String {
    if bytes.iter().all(|byte| (b' '..=b'~').contains(byte)) && !bytes.starts_with(b"0x") {
        String::from_utf8_lossy(bytes).into_owned()
    } else {
        format!("0x{}", hex(bytes))
    }
}
