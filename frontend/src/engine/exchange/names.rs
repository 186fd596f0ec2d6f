//! Chooses a client's name and the DNS updates that it is promised, and notes both in its leases. The store makes the
//! updates.
//!
//! Source: RFC 4704.

use super::context::Context;
use super::plan::Plan;
use crate::codec::wire::{msg, opt};
use crate::codec::{IaKind, MessageKind};
use crate::engine::leases::{IaRef, Leases};
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::network::names::{FLAG_N, FLAG_O, FLAG_S, Names, is_within};
use leasehold_proto::options::encode_name;
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1::{NameState, NameUpdates};
use leasehold_proto::words::Prefix;

/// A client's name.
#[derive(Debug)]
pub(super) struct Name {
    /// In small letters, without the last dot.
    text: String,
    is_complete: bool,
    /// As they are answered.
    flags: u8,
}

/// A name, and whether it is complete.
type Wish = (String, bool);

/// Whether a client can have a name at all.
#[inline]
pub(super) fn may_have_one(cx: &Context<'_, '_>) -> bool {
    (cx.link.names.is_some() || cx.host.is_some_and(|host| !host.settings().hostname.is_empty()))
        && matches!(
            cx.message.kind,
            MessageKind::Solicit | MessageKind::Request | MessageKind::Renew | MessageKind::Rebind
        )
}

/// The name of the client's host, the value of the link's rule, its own name, or one that is made of its address.
pub(super) fn choose(cx: &Context<'_, '_>, plan: &Plan, by_rule: Option<&[u8]>) -> Option<Name> {
    let names = cx.link.names.as_deref();
    let sent = cx.message.options.first(opt::CLIENT_FQDN).and_then(<[u8]>::split_first);
    let of_host = cx.host.map(|host| &host.settings().hostname).filter(|name| !name.is_empty());
    if sent.is_none()
        && !names.is_some_and(|names| names.updates() && (names.said.unasked || of_host.is_some()))
    {
        return None;
    }
    let asked = sent.map_or(FLAG_S, |(flags, _)| *flags);
    let mut flags = updates_for(names, asked);
    let address = first_address(plan);
    let (mut text, mut is_complete) = match (of_host, names) {
        (Some(name), _) => (name.trim_end_matches('.').to_ascii_lowercase(), name.contains('.')),
        (None, Some(names)) => {
            // What a rule takes from the message is the client's choice too.
            let fit = |wish: Option<Wish>| allowed(names, wish?, flags == FLAG_S);
            let of_rule = by_rule
                .and_then(|value| fit(cleaned(value.split(|octet| *octet == b'.'), value.ends_with(b"."))));
            let own = || fit(own(sent?.1)).filter(|_| !names.said.replace);
            of_rule.or_else(own).or_else(|| Some(made(names, address?)))?
        }
        (None, None) => return None,
    };
    if let Some(domain) = names.and_then(domain_of).filter(|_| !is_complete) {
        // Some clients send their whole name without the last, empty label.
        if text == domain || !is_within(&text, &domain) {
            text = format!("{text}.{domain}");
        }
        is_complete = true;
    }
    encode_name(&text).ok()?;
    if flags != FLAG_N {
        let network = cx.topology.network();
        let address = address.filter(|_| is_complete);
        let has_forward = flags == FLAG_S && address.is_some() && network.forward_zone(&text).is_some();
        let has_reverse = || address.is_some_and(|address| network.reverse_zone(address.bits()).is_some());
        flags = if has_forward {
            FLAG_S
        } else if has_reverse() {
            0
        } else {
            FLAG_N
        };
    }
    let overridden = if (flags ^ asked) & FLAG_S == 0 { 0 } else { FLAG_O };
    Some(Name { text, is_complete, flags: flags | overridden })
}

/// S, N or neither, for a client with these flags (DN-03).
///
/// Limitation: the N flag is not stored. With `unasked`, a client that sets it only in its Request gets a generated
/// name when it renews without Client FQDN.
fn updates_for(names: Option<&Names>, asked: u8) -> u8 {
    match names.map(|names| names.said.update()).unwrap_or_default() {
        NameUpdates::Unspecified => FLAG_N,
        NameUpdates::Always => FLAG_S,
        _ if asked & FLAG_N != 0 => FLAG_N,
        NameUpdates::Both => FLAG_S,
        NameUpdates::AsAsked => asked & FLAG_S,
    }
}

fn domain_of(names: &Names) -> Option<String> {
    Some(names.said.domain.trim_end_matches('.').to_ascii_lowercase()).filter(|domain| !domain.is_empty())
}

/// What a client may have of the name that it wants. The server adds no AAAA record outside the link's domain.
fn allowed(names: &Names, (text, is_complete): Wish, adds_address: bool) -> Option<Wish> {
    let first = text.split('.').next().filter(|first| !names.forbids(first))?;
    let is_foreign = |domain: String| is_complete && (text == domain || !is_within(&text, &domain));
    if adds_address && domain_of(names).is_some_and(is_foreign) {
        return Some((first.to_owned(), false));
    }
    Some((text, is_complete))
}

/// The name that a client sent. `None` if it is malformed.
fn own(mut sent: &[u8]) -> Option<Wish> {
    let mut labels = Vec::new();
    while let [len @ 1..=63, rest @ ..] = sent {
        let (label, after) = rest.split_at_checked((*len).into())?;
        // Some clients put a whole name into one label.
        labels.extend(label.split(|octet| *octet == b'.'));
        sent = after;
    }
    // dhclient ends even a single label with the empty one.
    let is_complete = !sent.is_empty() && labels.len() > 1;
    cleaned(labels.into_iter(), is_complete).filter(|_| matches!(sent, [] | [0]))
}

/// A name with nothing but what a host name may have. `None` if nothing is left.
fn cleaned<'l>(labels: impl Iterator<Item = &'l [u8]>, is_complete: bool) -> Option<Wish> {
    let clean = |label: &[u8]| {
        let kept = label.iter().filter(|octet| octet.is_ascii_alphanumeric() || **octet == b'-');
        let kept: String = kept.take(63).map(|octet| char::from(octet.to_ascii_lowercase())).collect();
        Some(kept.trim_matches('-').to_owned()).filter(|label| !label.is_empty())
    };
    let labels: Vec<String> = labels.filter_map(clean).collect();
    (!labels.is_empty()).then(|| (labels.join("."), is_complete))
}

/// The lowest address of an answer, so that the order of a client's IAs does not change its name.
fn first_address(plan: &Plan) -> Option<Prefix> {
    let lines = plan.ias.iter().filter(|ia| ia.kind == IaKind::Na).flat_map(|ia| &ia.lines);
    lines.filter(|line| line.valid > Lifetime::ZERO).map(|line| line.prefix).min()
}

fn made(names: &Names, address: Prefix) -> Wish {
    let address = address.ip().to_string().replace([':', '.'], "-");
    let prefix = if names.said.prefix.is_empty() { "host" } else { &names.said.prefix }.to_ascii_lowercase();
    // A label may not end in a dash.
    (format!("{prefix}-{address}{}", if address.ends_with('-') { "0" } else { "" }), false)
}

/// The data of the Client FQDN option. Only a client that sent it and asked for it gets it (DN-02).
pub(super) fn fqdn_option(cx: &Context<'_, '_>) -> Option<Vec<u8>> {
    let name = cx.name.as_ref().filter(|_| cx.message.oro.contains(opt::CLIENT_FQDN))?;
    cx.message.options.first(opt::CLIENT_FQDN).filter(|sent| !sent.is_empty())?;
    let mut data = vec![name.flags];
    data.extend(encode_name(&name.text).ok()?);
    if !name.is_complete {
        data.pop();
    }
    Some(data)
}

pub(super) fn is_updated(cx: &Context<'_, '_>) -> bool {
    cx.link.names.as_ref().is_some_and(|names| names.updates())
}

/// The rare fields for a lease that is extended, with the name that it has. [`note`] changes that name afterwards.
#[inline]
pub(super) fn kept(
    cx: &Context<'_, '_>,
    leases: &Leases,
    (ia, prefix): (IaRef<'_>, Prefix),
    extra: Option<LeaseExtra>,
) -> Option<LeaseExtra> {
    if !is_updated(cx) || !leases.is_extra_of(ia, prefix) {
        return extra;
    }
    let Some(name) = leases.extra_of(prefix).and_then(LeaseExtra::name) else { return extra };
    Some(LeaseExtra::with_name(extra.as_ref(), &name))
}

/// Notes the client's name in the addresses that a Reply gives or extends. An Advertise changes nothing (DN-05).
pub(super) fn note(cx: &Context<'_, '_>, leases: &mut Leases, plan: &Plan) {
    if !is_updated(cx) || plan.message_type != msg::REPLY {
        return;
    }
    let name = cx.name.as_ref().filter(|name| name.flags & FLAG_N == 0);
    let name = name.map(|name| NameState { fqdn: name.text.clone(), flags: name.flags.into(), dns_state: 0 });
    // A client need not repeat its name when it renews.
    let keeps_its_own = matches!(cx.message.kind, MessageKind::Renew | MessageKind::Rebind)
        && cx.message.options.first(opt::CLIENT_FQDN).is_none()
        && cx.host.is_none_or(|host| host.settings().hostname.is_empty());
    let lines = plan.ias.iter().filter(|ia| ia.kind == IaKind::Na).flat_map(|ia| &ia.lines);
    for line in lines.filter(|line| line.extended) {
        let old = leases.extra_of(line.prefix).and_then(LeaseExtra::name);
        if old.as_ref().filter(|old| !old.is_given_up()) != name.as_ref() && !(keeps_its_own && old.is_some())
        {
            // An update without a name would leave the old one in the store.
            leases.rename(line.prefix, &name.clone().unwrap_or_default());
        }
    }
}
