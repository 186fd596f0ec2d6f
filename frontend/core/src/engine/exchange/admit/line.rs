//! Identifies a client by its access line, on links and for hosts with `identify_by` (docs/guides/providers.md).

use crate::codec::{Discard, IaKind, MessageKind, RelayChain};
use crate::engine::exchange::message::{Sender, listed_prefixes};
use crate::engine::exchange::relay_data;
use crate::engine::leases::{ClientLine, Leases};
use leasehold_model::host::{Host, KeyField};
use leasehold_model::line::{IdentifyBy, Line, PSEUDO_DUID_TYPE};
use leasehold_model::network::Link;
use leasehold_proto::types::{Iaid, Prefix};
use smallvec::SmallVec;
use std::borrow::Cow;

/// The sender's line, unless its message lacks the identifier.
pub(crate) fn of_sender(
    setting: &IdentifyBy,
    Sender {
        message,
        relay,
        packet,
    }: Sender<'_, '_>,
) -> Option<Line> {
    let duid = message.client_id?;
    relay_data::read(relay, (packet.source, packet.source_port), |data| {
        setting.line(data, duid)
    })?
}

/// Finds the pool leases of a line, and which of them the sender takes over.
pub(crate) fn find_leases(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
    line: &Line,
) -> Result<ClientLine, Discard> {
    let (records, message) = (leases.records(), sender.message);
    if records.is_indexing_lines() {
        return Err(Discard::NoConfiguration);
    }
    let duid = message.client_id.unwrap_or_default();
    let peer_address = sender
        .relay
        .map_or(sender.packet.source, RelayChain::client_address);
    let is_listed = |prefix| {
        message
            .ias
            .iter()
            .flat_map(listed_prefixes)
            .any(|listed| listed == prefix)
    };
    let ias: SmallVec<[(IaKind, Iaid); 2]> = message
        .ias
        .iter()
        .map(|ia| (ia.kind, Iaid(ia.iaid)))
        .collect();
    let mut found = records.client_line((link.id, duid, peer_address), line, &ias, is_listed);
    // A router that has been replaced cannot end its successor's leases.
    if !matches!(message.kind, MessageKind::Release | MessageKind::Decline) {
        records.find_predecessors(&mut found, (link.id, duid), &ias, is_listed);
    }
    Ok(found)
}

/// What identifies the line to which a host's fixed leases belong. `None` if they belong to one client.
pub(crate) fn setting_of<'l>(host: &Host, link: &'l Link) -> Option<Cow<'l, IdentifyBy>> {
    let of_link = link.identify_by.as_deref();
    if of_link.is_some() && is_known_by_value(host) {
        return of_link.map(Cow::Borrowed);
    }
    host.identified_by(if KeyField::Link.is_in(host.key.shape()) {
        of_link
    } else {
        None
    })
}

/// Whether the host has a pseudo-DUID, which stands for a value of the link's `identify_by`.
pub(crate) fn is_known_by_value(host: &Host) -> bool {
    host.key.fields()[KeyField::Duid as usize].starts_with(&PSEUDO_DUID_TYPE)
}

/// Whether a fixed lease is in use behind another relay, where the same Interface-Id may be another line.
pub(crate) fn is_leased_elsewhere(
    leases: &Leases,
    setting: &IdentifyBy,
    sender: Sender<'_, '_>,
    prefix: Prefix,
) -> bool {
    other_line(leases, setting, sender, prefix).is_some()
}

/// The line of the client that has a fixed lease, unless that is the sender or on the sender's line.
fn other_line(
    leases: &Leases,
    setting: &IdentifyBy,
    sender: Sender<'_, '_>,
    prefix: Prefix,
) -> Option<Line> {
    let (holder, _) = leases.fixed().holder(leases.records(), prefix)?;
    let duid = holder.duid.as_bytes();
    if sender.message.client_id == Some(duid) {
        return None;
    }
    let extra = leases.extra_of(prefix)?.unpack();
    let recorded = setting.line(extra.relay()?, duid)?;
    (of_sender(setting, sender).as_ref() != Some(&recorded)).then_some(recorded)
}

/// Whether the sender may be on a line that has leases, although this copy of its message does not show it.
pub(crate) fn is_ambiguous(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
    host: Option<&Host>,
    line: Option<&ClientLine>,
) -> bool {
    if let Some(host) = host.filter(|host| !host.fixed.is_empty())
        && let Some(setting) = setting_of(host, link)
    {
        let has_same_value =
            |other: Line| of_sender(&setting, sender).is_some_and(|own| own.value == other.value);
        return host.fixed.iter().any(|prefix| {
            other_line(leases, &setting, sender, *prefix).is_some_and(has_same_value)
        });
    }
    line.is_some_and(|line| line.is_ambiguous)
}
