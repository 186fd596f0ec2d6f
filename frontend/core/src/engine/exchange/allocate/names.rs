//! Chooses a client's DNS name and update flags (RFC 4704), and records them in its leases. The store performs the
//! DNS updates.

use super::context::{Context, Name};
use super::plan::Plan;
use crate::codec::wire::{msg, opt};
use crate::codec::{IaKind, MessageKind};
use crate::engine::leases::{IaRef, Leases};
use leasehold_model::network::names::{
    FLAG_N, FLAG_O, FLAG_RETURNED, FLAG_S, NAME_LEN_MAX, Names, is_within,
};
use leasehold_model::options::encode_name;
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::{NameState, NameUpdates};

/// A name that a client may get.
struct Candidate {
    text: String,
    is_qualified: bool,
}

/// Whether naming applies to this client and message.
#[inline]
pub(crate) fn is_applicable(cx: &Context<'_, '_>) -> bool {
    (cx.link.names.is_some() || cx.message.has_fqdn || reserved_name(cx).is_some())
        && matches!(
            cx.message.kind,
            MessageKind::Solicit | MessageKind::Request | MessageKind::Renew | MessageKind::Rebind
        )
}

fn reserved_name<'a>(cx: &Context<'a, '_>) -> Option<&'a str> {
    cx.host
        .map(|host| host.settings().hostname.as_str())
        .filter(|name| !name.is_empty())
}

fn parse_reserved(name: &str) -> Candidate {
    Candidate {
        text: name.trim_end_matches('.').to_ascii_lowercase(),
        is_qualified: name.contains('.'),
    }
}

/// Appends the link's domain to a partial name.
fn qualify(names: Option<&Names>, candidate: Candidate) -> Candidate {
    let Some(domain) = names.and_then(Names::domain) else {
        return candidate;
    };

    // Some clients send a fully qualified name without the root label.
    let Candidate { text, is_qualified } = candidate;
    let text = if !is_qualified && (text == domain || !is_within(&text, &domain)) {
        format!("{text}.{domain}")
    } else {
        text
    };
    Candidate {
        text,
        is_qualified: true,
    }
}

/// Chooses the first available of: the host's name, the link rule's result, the client's own name, and one generated
/// from its address.
pub(crate) fn choose(cx: &Context<'_, '_>, plan: &Plan, by_rule: Option<&[u8]>) -> Option<Name> {
    let names = cx.link.names.as_deref();
    let sent = cx
        .message
        .options
        .first(opt::CLIENT_FQDN)
        .and_then(<[u8]>::split_first);
    let from_host = reserved_name(cx);

    // A client that sends no Client FQDN is named only for the DNS, or because its host's name may be sent to it.
    let has_records =
        names.is_some_and(|names| names.updates() && (names.config.unasked || from_host.is_some()));
    let gets_host_name = from_host.is_some() && gets_fqdn_option(cx);
    if sent.is_none() && !has_records && !gets_host_name {
        return None;
    }

    let requested = sent.map_or(FLAG_S, |(flags, _)| *flags);
    let sent_name = sent.map_or(&[][..], |(_, name)| name);
    let mut flags = updates_for(names, requested, sent_name);
    let address = first_address(plan);
    let mut is_unchecked = false;
    let candidate = match (from_host, names) {
        (Some(name), _) => parse_reserved(name),
        (None, Some(names)) => {
            // A rule's result can come from the message, so it gets the same checks as the client's own name.
            let check = |candidate: Option<Candidate>| restrict(names, candidate?, flags != FLAG_N);
            let from_rule = by_rule.and_then(|value| {
                check(sanitise(
                    value.split(|byte| *byte == b'.'),
                    value.ends_with(b"."),
                ))
            });
            let from_client = || match sent {
                Some((_, name)) if !names.config.replace => {
                    let own = check(parse_name(name))?;
                    // Without a domain, only the operator's names may enter the DNS.
                    is_unchecked = names.domain().is_none();
                    Some(own)
                }
                _ => None,
            };
            from_rule
                .or_else(from_client)
                .or_else(|| Some(generate(names, address?)))?
        }
        (None, None) => return None,
    };

    let Candidate { text, is_qualified } = qualify(names, candidate);
    encode_name(&text).ok()?;

    // Report only updates that can happen: they need a qualified name, an address and a configured
    // zone. Without S or N, the server updates only the PTR record.
    if flags != FLAG_N {
        let network = cx.topology.network();
        let address = address.filter(|_| is_qualified && !is_unchecked);
        let has_forward =
            flags == FLAG_S && address.is_some() && network.forward_zone(&text).is_some();
        let has_reverse =
            || address.is_some_and(|address| network.reverse_zone(address.bits()).is_some());
        flags = if has_forward {
            FLAG_S
        } else if has_reverse() {
            0
        } else {
            FLAG_N
        };
    }

    let overridden = if (flags ^ requested) & FLAG_S == 0 {
        0
    } else {
        FLAG_O
    };
    Some(Name {
        text,
        is_qualified,
        flags: flags | overridden,
    })
}

/// S, N or neither, for a client with these flags and this name (DN-03).
fn updates_for(names: Option<&Names>, requested: u8, sent_name: &[u8]) -> u8 {
    let is_qualified = || parse_name(sent_name).is_some_and(|name| name.text.contains('.'));

    match names.map(|names| names.config.update()).unwrap_or_default() {
        NameUpdates::Unspecified => FLAG_N,
        NameUpdates::Always => FLAG_S,
        _ if requested & FLAG_N != 0 => FLAG_N,
        NameUpdates::AsAsked => requested & FLAG_S,
        NameUpdates::UnlessQualified if is_qualified() => requested & FLAG_S,
        NameUpdates::Both | NameUpdates::UnlessQualified => FLAG_S,
    }
}

/// Restricts a client-supplied name. The server adds no record for a name outside the link's domain.
fn restrict(names: &Names, candidate: Candidate, adds_records: bool) -> Option<Candidate> {
    let Candidate { text, is_qualified } = candidate;
    let first = text
        .split('.')
        .next()
        .filter(|first| !names.forbids(first))?;

    let is_foreign =
        |domain: String| is_qualified && (text == domain || !is_within(&text, &domain));
    if adds_records && names.domain().is_some_and(is_foreign) {
        return Some(Candidate {
            text: first.to_owned(),
            is_qualified: false,
        });
    }

    Some(Candidate { text, is_qualified })
}

/// Parses the name that a client sent. `None` if it is malformed.
fn parse_name(mut sent: &[u8]) -> Option<Candidate> {
    let mut labels = Vec::new();
    while let [len @ 1..=63, rest @ ..] = sent {
        let (label, after) = rest.split_at_checked((*len).into())?;
        // Some clients put a whole name into one label.
        labels.extend(label.split(|byte| *byte == b'.'));
        sent = after;
    }

    // Only the root label may follow.
    if !matches!(sent, [] | [0]) {
        return None;
    }

    // dhclient appends the root label even to a single label.
    let is_qualified = !sent.is_empty() && labels.len() > 1;
    sanitise(labels.into_iter(), is_qualified)
}

/// Strips characters that are invalid in a host name. `None` if nothing is left.
fn sanitise<'l>(labels: impl Iterator<Item = &'l [u8]>, is_qualified: bool) -> Option<Candidate> {
    let labels: Vec<String> = labels.filter_map(sanitise_label).collect();
    if labels.is_empty() {
        return None;
    }

    Some(Candidate {
        text: labels.join("."),
        is_qualified,
    })
}

fn sanitise_label(label: &[u8]) -> Option<String> {
    let valid: String = label
        .iter()
        .filter(|byte| byte.is_ascii_alphanumeric() || **byte == b'-')
        .take(63)
        .map(|byte| char::from(byte.to_ascii_lowercase()))
        .collect();
    Some(valid.trim_matches('-').to_owned()).filter(|label| !label.is_empty())
}

/// The lowest address of an answer, so that the order of a client's IAs does not change its name.
fn first_address(plan: &Plan) -> Option<Prefix> {
    let entries = plan
        .ias
        .iter()
        .filter(|ia| ia.kind == IaKind::Na)
        .flat_map(|ia| &ia.entries);
    entries
        .filter(|entry| entry.valid > Lifetime::ZERO)
        .map(|entry| entry.prefix)
        .min()
}

fn generate(names: &Names, address: Prefix) -> Candidate {
    let address = address.ip().to_string().replace([':', '.'], "-");
    let prefix = if names.config.prefix.is_empty() {
        "host"
    } else {
        &names.config.prefix
    }
    .to_ascii_lowercase();

    // A label may not end in a dash.
    let suffix = if address.ends_with('-') { "0" } else { "" };
    Candidate {
        text: format!("{prefix}-{address}{suffix}"),
        is_qualified: false,
    }
}

/// DN-02: whether the client has both sent and requested Client FQDN, or the one that the network lets suffice.
fn gets_fqdn_option(cx: &Context<'_, '_>) -> bool {
    let network = cx.topology.network().to_wire();
    let is_requested = cx.message.oro.contains(opt::CLIENT_FQDN);
    let sent = cx.message.options.first(opt::CLIENT_FQDN);

    if sent.is_some_and(|sent| !sent.is_empty()) {
        is_requested || network.name_if_sent
    } else {
        is_requested && network.name_if_requested
    }
}

/// The data of the Client FQDN option, if the client gets one.
pub(crate) fn fqdn_option(cx: &Context<'_, '_>) -> Option<Vec<u8>> {
    let name = cx.name.as_ref().filter(|_| gets_fqdn_option(cx))?;

    let mut data = vec![name.flags];
    data.extend(encode_name(&name.text).ok()?);

    // A partial name has no root label.
    if !name.is_qualified {
        data.pop();
    }
    Some(data)
}

pub(super) fn updates_enabled(cx: &Context<'_, '_>) -> bool {
    cx.link.names.as_ref().is_some_and(|names| names.updates())
}

/// Copies a lease's current name into the extra fields of a fixed lease, or clears it if it was another client's.
/// [`record_name`] updates the name afterwards.
#[inline]
pub(super) fn preserve_name(
    leases: &Leases,
    ia: IaRef<'_>,
    prefix: Prefix,
    extra: Option<LeaseExtra>,
) -> Option<LeaseExtra> {
    let Some(name) = leases.extra_of(prefix).and_then(|extra| extra.name()) else {
        return extra;
    };

    let name = if leases.is_extra_of(ia, prefix) {
        name
    } else {
        NameState::default()
    };
    Some(LeaseExtra::with_name(extra.as_ref(), &name))
}

/// The name that identifies a device to operators and hooks if the server assigns none: the host's, or the one that
/// the client sent.
fn unassigned_name(cx: &Context<'_, '_>) -> Option<String> {
    if let Some(name) = reserved_name(cx) {
        let text = qualify(cx.link.names.as_deref(), parse_reserved(name)).text;
        return encode_name(&text).is_ok().then_some(text);
    }

    let sent = cx
        .message
        .options
        .first(opt::CLIENT_FQDN)?
        .get(1..)
        .filter(|sent| sent.len() <= NAME_LEN_MAX)?;
    parse_name(sent).map(|candidate| candidate.text)
}

/// Records the client's name on the leases that a Reply assigns or extends, and gives up the DNS records of those
/// that it withdraws. An Advertise changes nothing (DN-05).
pub(crate) fn record_name(cx: &Context<'_, '_>, leases: &mut Leases, plan: &Plan) {
    if plan.message_type != msg::REPLY {
        return;
    }

    let has_hostname = reserved_name(cx).is_some();
    let dns_state = if has_hostname {
        NameState::FROM_HOST
    } else {
        NameState::FROM_CLIENT
    };
    let chosen = cx.name.as_ref().map(|name| (name.text.clone(), name.flags));
    let name = chosen.or_else(|| Some((unassigned_name(cx)?, FLAG_N)));
    let name = name.map(|(fqdn, flags)| NameState {
        fqdn,
        flags: flags.into(),
        dns_state,
    });

    for ia in &cx.message.ias {
        let answers = plan
            .ias
            .iter()
            .filter(|answer| (answer.kind, answer.iaid) == (ia.kind, ia.iaid));
        for entry in answers.flat_map(|answer| &answer.entries) {
            let old = leases
                .extra_of(entry.prefix)
                .and_then(|extra| extra.name())
                .filter(|old| !old.is_cleared());

            if entry.extended {
                let new = next_name(cx, old.as_ref(), name.as_ref());
                if new != old {
                    // An update without a name would leave the old one in the store.
                    leases.rename(entry.prefix, &new.unwrap_or_default());
                }
            } else if entry.valid == Lifetime::ZERO
                && old.is_some_and(|old| !old.has_flag(FLAG_N))
                && leases.may_rename(cx.now, cx.ia_ref(ia), entry.prefix)
            {
                leases.rename(entry.prefix, &NameState::default());
            }
        }
    }
}

/// The name to record for a lease that has the name `old`, when this message yields `chosen`.
fn next_name(
    cx: &Context<'_, '_>,
    old: Option<&NameState>,
    chosen: Option<&NameState>,
) -> Option<NameState> {
    let kept = old.filter(|old| keeps_name(cx, old, chosen));
    let mut name = kept.or(chosen)?.clone();

    name.flags &= !u32::from(FLAG_RETURNED);
    if old.is_some() && cx.message.kind != MessageKind::Renew && !name.has_flag(FLAG_N) {
        name.flags |= u32::from(FLAG_RETURNED);
    }
    Some(name)
}

/// Whether a lease keeps its `old` name, although this message yields `new`. A client need not repeat its name when it
/// renews, but its reservation or the link's settings may have changed.
fn keeps_name(cx: &Context<'_, '_>, old: &NameState, new: Option<&NameState>) -> bool {
    let is_renewal = matches!(cx.message.kind, MessageKind::Renew | MessageKind::Rebind);
    if !is_renewal || cx.message.has_fqdn {
        return false;
    }

    let gains_records = old.has_flag(FLAG_N) && new.is_some_and(|new| !new.has_flag(FLAG_N));
    if gains_records {
        return false;
    }

    if reserved_name(cx).is_some() {
        cx.name.is_none() && new.is_none_or(|new| new.fqdn == old.fqdn)
    } else {
        old.dns_state != NameState::FROM_HOST
    }
}
