//! Identifies a client by its access line, on links and for hosts with `identify_by` (docs/guides/providers.md).

use crate::codec::{Discard, IaKind, MessageKind, RelayChain};
use crate::engine::exchange::message::{Sender, listed_prefixes};
use crate::engine::exchange::relay_data;
use crate::engine::leases::{ClientLine, Leases, LineMatch};
use leasehold_model::host::{Access, Host, Reservation};
use leasehold_model::identity::{Device, Identity};
use leasehold_model::line::{IdentifyBy, Line};
use leasehold_model::lookup::AnswerKeys;
use leasehold_model::network::Link;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Iaid, Prefix};
use smallvec::SmallVec;
use std::sync::Arc;

/// The sender's line, unless its message lacks the identifier.
pub(crate) fn of_sender(setting: &IdentifyBy, sender: Sender<'_, '_>) -> Option<Line> {
    let Sender {
        message,
        relay,
        packet,
    } = sender;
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
    host: Option<&Host>,
    line: &Line,
) -> Result<Option<ClientLine>, Discard> {
    let records = leases.records();
    let message = sender.message;

    // Until the index is complete, a line that has leases could appear to have none.
    if records.is_indexing_lines() {
        return Err(Discard::NoConfiguration);
    }

    let duid = message.client_id.unwrap_or_default();

    let is_listed = |iaid, prefix| {
        message
            .ias
            .iter()
            .filter(|ia| Iaid(ia.iaid) == iaid)
            .flat_map(listed_prefixes)
            .any(|listed| listed == prefix)
    };
    let is_usable = |prefix| {
        if records.is_reserved(prefix) {
            host.is_some_and(|host| host.fixed.contains(&prefix))
        } else {
            leases.own_network().pool_of(prefix).is_some()
        }
    };

    let ias: SmallVec<(IaKind, Iaid), 2> = message
        .ias
        .iter()
        .map(|ia| (ia.kind, Iaid(ia.iaid)))
        .collect();
    let has_reserved_namesake = host.is_none() && namesakes(leases, link, line).next().is_some();
    let found = with_identity(sender, |router| {
        records.client_line(link.id, router, line, &ias, has_reserved_namesake)
    });
    let Some(mut found) = found else {
        return Ok(None);
    };

    // A router that has been replaced cannot end its successor's leases.
    if !matches!(message.kind, MessageKind::Release | MessageKind::Decline) {
        let client = (link.id, duid, &device_of(sender));
        records.find_predecessors(&mut found, client, &ias, is_listed, is_usable);
    }

    Ok(Some(found))
}

pub(crate) fn device_of(sender: Sender<'_, '_>) -> Device {
    let link_layer = sender.relay.and_then(RelayChain::client_link_layer);
    Device::new(sender.peer_address(), link_layer)
}

/// The keys under which the answer to the sender's lookup is stored.
pub(crate) fn answer_keys(
    link: &Link,
    sender: Sender<'_, '_>,
    line: Option<&Line>,
) -> Option<AnswerKeys> {
    if line.is_some_and(|line| !line.scope.is_empty()) {
        return with_identity(sender, |client| AnswerKeys::new(link, client, line))?;
    }
    AnswerKeys::new(link, Identity::new(sender.message.client_id?, None), line)
}

/// The hosts that name a port like this line's, behind any relay.
fn namesakes<'l>(
    leases: &'l Leases,
    link: &'l Link,
    line: &'l Line,
) -> impl Iterator<Item = &'l Arc<Host>> {
    let is_per_relay = !line.scope.is_empty();
    let hosts = is_per_relay.then(|| leases.fixed().hosts()).flatten();
    hosts
        .into_iter()
        .flat_map(|hosts| hosts.namesakes(&link.name, &line.value))
}

/// The host that names the sender's line by the other of two redundant relays. That takes a promise through the
/// named relay: the holder of a reservation that has just moved is on another line.
pub(crate) fn host_behind_other_relay(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
    line: &Line,
) -> Option<Arc<Host>> {
    let mut hosts = namesakes(leases, link, line).peekable();
    hosts.peek()?;

    let is_held_by = |client: Identity<'_>, prefix: Prefix| {
        let reservation = leases.records().reservation(prefix);
        let holder = reservation.and_then(|reservation| leases.fixed().client_of(reservation));
        holder.is_some_and(|holder| holder.is_same_subscriber(client, link.identify_by.as_deref()))
    };
    with_identity(sender, |client| {
        hosts
            .find(|host| host.fixed.iter().any(|prefix| is_held_by(client, *prefix)))
            .cloned()
    })?
}

/// Whether a host that the sender matches is in use by another subscriber, and so is not meant for the sender.
pub(crate) fn is_host_of_another(
    leases: &Leases,
    now: LocalTime,
    link: &Link,
    sender: Sender<'_, '_>,
    host: &Host,
) -> bool {
    let now = leases.session().cluster_time_at_most(now);
    let is_in_use = |reservation: &Reservation| {
        let lease = reservation.lease.as_ref();
        reservation.access == Access::Open
            && lease.is_some_and(|lease| {
                lease.state == LeaseState::Active && now.is_none_or(|now| now < lease.valid_until)
            })
    };

    host.fixed.iter().any(|&prefix| {
        leases.records().reservation(prefix).is_some_and(is_in_use)
            && is_leased_elsewhere(leases, link, sender, Some(host), prefix)
    })
}

/// Calls `read` with what a lease would record about the sender.
fn with_identity<T>(sender: Sender<'_, '_>, read: impl FnOnce(Identity<'_>) -> T) -> Option<T> {
    let duid = sender.message.client_id?;
    let source = (sender.packet.source, sender.packet.source_port);
    relay_data::read(sender.relay, source, |relay| {
        read(Identity::new(duid, Some(relay)))
    })
}

/// R10: whether the sender is on the line that has one of its host's reservations.
pub(crate) fn match_holder(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
    host: &Host,
    prefix: Prefix,
) -> LineMatch {
    let Some(reservation) = leases.records().reservation(prefix) else {
        return LineMatch::Unrestricted;
    };

    let setting = link.line_setting_of(host);
    if setting.is_none() && is_first_use_on_a_line(leases, link, sender, host, reservation) {
        return LineMatch::Unclaimed;
    }

    // A reservation without a holder restricts the line only if it is open and can match a line
    // behind each relay.
    let matches_several_lines = setting
        .as_ref()
        .is_some_and(|setting| setting.is_per_relay());
    if reservation.holder.is_none()
        && !(matches_several_lines && reservation.access == Access::Open)
    {
        return LineMatch::Unrestricted;
    }

    let setting = setting.as_deref().or(link.identify_by.as_deref());
    let is_same = match leases.fixed().line_of(reservation) {
        Some(holder) => with_identity(sender, |own| {
            // A prefix without a link follows its subscriber, but not while it waits.
            let is_roaming = host.is_roaming() && reservation.access == Access::Open;
            let link = if is_roaming {
                holder.binding.link
            } else {
                link.id
            };
            holder.includes(link, own, setting)
        }),
        // The store chooses among the relays that have the port. The key of an answer names its relay.
        None if host.answer().is_none() => return LineMatch::Unclaimed,
        None => return LineMatch::Unrestricted,
    };

    if is_same == Some(true) {
        LineMatch::Same
    } else {
        LineMatch::Other
    }
}

/// Whether the store must choose among the routers that share a host's DUID, because two frontends could each choose
/// a different one. A frontend that is disconnected from the store uses the reservation without waiting.
fn is_first_use_on_a_line(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
    host: &Host,
    reservation: &Reservation,
) -> bool {
    let Some(setting) = &link.identify_by else {
        return false;
    };
    reservation.access == Access::Open
        && !host.key.is_port()
        && leases.session().is_connected()
        && host.answer().is_none()
        && leases.fixed().line_of(reservation).is_none()
        && of_sender(setting, sender).is_some()
}

/// Whether a fixed lease was last promised to another router on another line, which may have the sender's DUID.
pub(crate) fn is_leased_elsewhere(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
    host: Option<&Host>,
    prefix: Prefix,
) -> bool {
    let setting = host.and_then(|host| link.line_setting_of(host));
    let Some(setting) = setting.as_deref().or(link.identify_by.as_deref()) else {
        return false;
    };
    let Some(holder) = leases
        .records()
        .reservation(prefix)
        .and_then(|reservation| leases.fixed().line_of(reservation))
    else {
        return false;
    };

    let holder = holder.identity();
    with_identity(sender, |own| {
        own.is_same_router(holder) || own.is_same_subscriber(holder, Some(setting))
    }) != Some(true)
}

/// Whether the sender may be on a line that has leases, although this copy of its message does not show it.
pub(crate) fn is_ambiguous(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
    host: Option<&Host>,
    line: Option<&ClientLine>,
) -> bool {
    let has_ambiguous_pool_lease = line.is_some_and(|line| line.is_ambiguous);
    let Some(host) = host.filter(|host| !host.fixed.is_empty()) else {
        return has_ambiguous_pool_lease;
    };

    let of_host = link.line_setting_of(host);
    let setting = of_host.as_deref().or(link.identify_by.as_deref());
    let Some(setting) = setting.filter(|setting| setting.is_per_relay()) else {
        return false;
    };

    let is_behind_other_relay = |prefix: &Prefix| {
        is_leased_elsewhere(leases, link, sender, Some(host), *prefix)
            && has_value_of_holder(leases, setting, sender, *prefix) == Some(true)
    };
    host.fixed.iter().any(is_behind_other_relay) || of_host.is_none() && has_ambiguous_pool_lease
}

/// Whether the sender's line has the same identifier as that of a reservation's holder, whatever their relays.
fn has_value_of_holder(
    leases: &Leases,
    setting: &IdentifyBy,
    sender: Sender<'_, '_>,
    prefix: Prefix,
) -> Option<bool> {
    let holder = leases
        .fixed()
        .line_of(leases.records().reservation(prefix)?)?;
    let Identity { duid, relay, .. } = holder.identity();
    Some(setting.line_of_lease(relay, duid)?.value == of_sender(setting, sender)?.value)
}
