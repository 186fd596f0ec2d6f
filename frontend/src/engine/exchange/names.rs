//! Builds the Client FQDN option: the name of the client's host, its own, or one that is made of its address.
//!
//! Source: RFC 4704.

use super::context::Context;
use super::plan::Plan;
use crate::codec::wire::opt;
use crate::codec::{IaKind, MessageKind};
use leasehold_proto::options::encode_name;
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1::Names;

/// The flags of the option. S: the server is to update the AAAA record. O: the server has overridden the client's S.
/// N: the server updates nothing.
const FLAG_S: u8 = 1;
const FLAG_O: u8 = 2;
const FLAG_N: u8 = 4;

/// A name, and whether it is complete.
type Name = (String, bool);

/// The data of the option. Only a client that sent it and asked for it gets it (DN-02).
pub(super) fn fqdn_option(cx: &Context<'_, '_>, plan: &Plan) -> Option<Vec<u8>> {
    let of_host = cx.host.map(|host| &host.settings().hostname).filter(|name| !name.is_empty());
    let names = cx.link.names.as_ref();
    if of_host.is_none() && names.is_none() {
        return None;
    }
    let is_asked =
        cx.message.kind != MessageKind::InformationRequest && cx.message.oro.contains(opt::CLIENT_FQDN);
    let (flags, sent) = cx.message.options.first(opt::CLIENT_FQDN).filter(|_| is_asked)?.split_first()?;
    let (mut name, mut is_complete) = match of_host {
        Some(name) => (name.clone(), name.contains('.')),
        None => {
            own(sent).filter(|_| names.is_some_and(|names| !names.replace)).or_else(|| made(names?, plan))?
        }
    };
    if let Some(names) = names.filter(|names| !is_complete && !names.domain.is_empty()) {
        // Some clients send their whole name without the last, empty label.
        let domain = format!(".{}", names.domain.trim_end_matches('.').to_ascii_lowercase());
        if !name.ends_with(&domain) {
            name += &domain;
        }
        is_complete = true;
    }
    let mut data = vec![if flags & FLAG_S == 0 { FLAG_N } else { FLAG_N | FLAG_O }];
    data.extend(encode_name(&name).ok()?);
    if !is_complete {
        data.pop();
    }
    Some(data)
}

/// The name that a client sent, with nothing but what a host name may have. `None` if it is malformed, or nothing is left.
fn own(mut sent: &[u8]) -> Option<Name> {
    let mut labels = Vec::new();
    while let [len @ 1..=63, rest @ ..] = sent {
        let (label, after) = rest.split_at_checked((*len).into())?;
        let kept = label.iter().filter(|octet| octet.is_ascii_alphanumeric() || **octet == b'-');
        labels.push(kept.map(|octet| char::from(octet.to_ascii_lowercase())).collect::<String>());
        sent = after;
    }
    labels.retain(|label| !label.is_empty());
    (!labels.is_empty() && matches!(sent, [] | [0])).then(|| (labels.join("."), !sent.is_empty()))
}

/// The name for the first address of an answer.
fn made(names: &Names, plan: &Plan) -> Option<Name> {
    let mut lines = plan.ias.iter().filter(|ia| ia.kind == IaKind::Na).flat_map(|ia| &ia.lines);
    let address =
        lines.find(|line| line.valid > Lifetime::ZERO)?.prefix.ip().to_string().replace([':', '.'], "-");
    let prefix = if names.prefix.is_empty() { "host" } else { &names.prefix };
    // A label may not end in a dash.
    Some((format!("{prefix}-{address}{}", if address.ends_with('-') { "0" } else { "" }), false))
}
