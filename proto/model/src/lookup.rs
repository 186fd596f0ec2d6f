//! What frontends and the store must agree on about lookups (docs/guides/lookups.md): the key under which an answer
//! is stored, and what a query says about its client.

use prost::Message;
use siphasher::sip128::SipHasher13;

use crate::expression::{Evaluator, Facts, ValueExpression};
use crate::host::{Host, HostKey, KeyField, KeyFields};
use crate::identity::Identity;
use crate::line::{
    Line, PSEUDO_DUID_TYPE, has_pseudo_duid, hex_pairs, levels_of, port_labels, port_of,
};
use crate::network::Link;
use crate::relay_path::{self, REMOTE_ID, SUBSCRIBER_ID};
use leasehold_proto::lease::RelayData;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;

/// A longer line value would not fit in a DUID, together with a hash.
const VALUE_LEN_MAX: usize = 96;
const HASH_LEN: usize = 16;
const CLIENT_ID: u16 = 1;

/// A link's lookup settings. Each list has at most one class, and is empty if those clients are not served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkLookup {
    pub name: String,
    /// For clients that the outside system does not know.
    pub unknown: Vec<String>,
    /// For new clients while lookups fail.
    pub fallback: Vec<String>,
}

/// Whether the value in an answer's pseudo-DUID may stand for a line with this value, behind any relay.
#[must_use]
pub fn is_hashed_form(in_pseudo_duid: &[u8], value: &[u8]) -> bool {
    let start = &value[..value.len().min(VALUE_LEN_MAX)];
    in_pseudo_duid
        .strip_prefix(start)
        .is_some_and(|hash| hash.len() == HASH_LEN)
}

/// The value of the line to which an answer belongs, or the start of a long one. `None` if it belongs to a DUID.
#[must_use]
pub fn line_of_answer(host: &v1::Host) -> Option<&[u8]> {
    let value = host.duid.strip_prefix(&PSEUDO_DUID_TYPE)?;
    if host.answer.as_ref()?.alias.is_empty() && value.len() <= VALUE_LEN_MAX {
        Some(value)
    } else {
        value.get(..value.len().checked_sub(HASH_LEN)?)
    }
}

/// The keys of a client's answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnswerKeys {
    /// The link with the client's DUID, or with a pseudo-DUID for its line.
    pub key: HostKey,
    /// For a line whose identifier is unique only behind one relay: a key that the
    /// [same router](Identity::is_heard_twice) has behind all of them.
    pub alias: Option<HostKey>,
}

impl AnswerKeys {
    /// `None` for a client that could claim another's line with its DUID. The relay data matters only for an alias.
    #[must_use]
    pub fn new(link: &Link, client: Identity<'_>, line: Option<&Line>) -> Option<Self> {
        let key_of = |duid: &[u8]| {
            let mut fields: KeyFields<'_> = Default::default();
            fields[KeyField::Link as usize] = link.name.as_bytes();
            fields[KeyField::Duid as usize] = duid;
            HostKey::new(&fields)
        };

        let Some(Line { value, scope, .. }) = line else {
            let is_forged =
                link.identify_by.is_some() && client.duid.starts_with(&PSEUDO_DUID_TYPE);
            return (!is_forged).then(|| Self {
                key: key_of(client.duid),
                alias: None,
            });
        };

        let mut pseudo_duid =
            [&PSEUDO_DUID_TYPE, &value[..value.len().min(VALUE_LEN_MAX)]].concat();
        if !scope.is_empty() || value.len() > VALUE_LEN_MAX {
            let hash: [u8; HASH_LEN] = SipHasher13::new()
                .hash(&[&scope[..], value].concat())
                .as_bytes();
            pseudo_duid.extend(hash);
        }

        let has_alias = !scope.is_empty() && value.len() <= HostKey::FIELD_LEN_MAX;
        Some(Self {
            key: key_of(&pseudo_duid),
            alias: has_alias.then(|| alias_of(link, client, value)),
        })
    }

    /// The keys of the client of a lease or a query.
    #[must_use]
    pub fn of_client(link: &Link, client: Identity<'_>) -> Option<Self> {
        Duid::new(client.duid).ok()?;

        let relay = client.relay.unwrap_or(RelayData::NONE);
        let setting = link.identify_by.as_ref();
        let mut line = setting.and_then(|setting| setting.line(relay, client.duid));
        if client.is_format_6 {
            line = line.map(Line::in_format_6);
        }
        Self::new(link, client, line.as_ref())
    }

    /// The keys as log format 5 has them, in which routers with one DUID share an alias.
    #[must_use]
    pub fn in_format_5(mut self) -> Self {
        if let Some(alias) = &mut self.alias {
            let mut fields = alias.fields();
            fields[KeyField::LinkLayer as usize] = &[];
            *alias = HostKey::new(&fields);
        }
        self
    }

    /// Identifies the pending lookup of the client with this DUID. Copies of a message from redundant relays share it, but
    /// two routers on one line do not.
    #[must_use]
    pub fn pending(&self, duid: &[u8]) -> HostKey {
        let mut fields = self.alias.as_ref().unwrap_or(&self.key).fields();
        fields[KeyField::SubscriberId as usize] = duid;
        HostKey::new(&fields)
    }

    /// Whether the client had these keys and this [port](port_of) when the system was asked.
    #[must_use]
    pub fn were_asked_for(&self, answer: &v1::HostAnswer, port: &[u8]) -> bool {
        self.alias
            .as_ref()
            .is_none_or(|alias| alias.as_bytes() == answer.alias)
            && v1::HostQuery::decode(&answer.query[..])
                .is_ok_and(|query| port_of_query(&query) == port)
    }
}

/// A key made of everything that [`Identity::is_heard_twice`] compares.
fn alias_of(link: &Link, client: Identity<'_>, interface_id: &[u8]) -> HostKey {
    let relay = client.relay.unwrap_or(RelayData::NONE);
    let mut device = relay.peer_address.octets().to_vec();
    let mut port = Vec::new();
    if !client.is_format_6 {
        let typed = relay_path::link_layer(relay).unwrap_or_default();
        device.extend(typed.iter().skip(2));
        port.extend(relay_path::nearest(relay, REMOTE_ID));
        port.extend(relay_path::nearest(relay, SUBSCRIBER_ID));
    }

    let mut fields: KeyFields<'_> = Default::default();
    fields[KeyField::Link as usize] = link.name.as_bytes();
    fields[KeyField::InterfaceId as usize] = interface_id;
    fields[KeyField::RemoteId as usize] = &port;
    fields[KeyField::LinkLayer as usize] = &device;
    fields[KeyField::Duid as usize] = client.duid;
    HostKey::new(&fields)
}

/// The query for which an answer was given.
#[must_use]
pub fn stored_query(host: &Host) -> Option<v1::HostQuery> {
    v1::HostQuery::decode(&host.answer()?.query[..]).ok()
}

/// The client's MAC address or, if that is unknown, its DUID.
#[must_use]
pub fn device_label(query: &v1::HostQuery) -> String {
    if query.mac.is_empty() {
        hex_pairs(&query.duid).concat()
    } else {
        hex_pairs(&query.mac).join(":")
    }
}

/// Names a client in a message, such as `client 02:00:00:00:00:ab (line eth0/1)`.
#[must_use]
pub fn describe_client(query: &v1::HostQuery) -> String {
    /// Anyone who can pose as a relay chooses the identifiers.
    const LINE_LEN_MAX: usize = 64;

    let device = device_label(query);
    let line = port_labels(query.relay.as_ref().map_or(&[], |relay| &relay.relay_chain)).join(", ");
    if line.is_empty() {
        format!("client {device}")
    } else {
        format!("client {device} (line {line:.LINE_LEN_MAX$})")
    }
}

/// Names a host in a message. An answer's own name would tell the reader nothing.
#[must_use]
pub fn describe_host(host: &Host) -> String {
    match stored_query(host) {
        Some(query) => describe_client(&query),
        None => format!("host {}", host.name),
    }
}

/// Whether two queries are about one device, whatever its DUID. The same MAC address elsewhere may be a clone's.
#[must_use]
pub fn is_same_device(one: &v1::HostQuery, other: &v1::HostQuery) -> bool {
    let relay_of = |query: &v1::HostQuery| Some(query.relay_data()?.relay_source?.0);
    !one.mac.is_empty()
        && one.mac == other.mac
        && one.link == other.link
        && relay_of(one) == relay_of(other)
        && port_of_query(one) == port_of_query(other)
}

/// Whether two answers are for different DUIDs of one device.
#[must_use]
pub fn is_for_same_device(one: &Host, other: &Host) -> bool {
    if one.key == other.key || has_pseudo_duid(&one.key) || has_pseudo_duid(&other.key) {
        return false;
    }

    let queries = stored_query(one).zip(stored_query(other));
    queries.is_some_and(|(one, other)| is_same_device(&one, &other))
}

/// The User-Name for which a RADIUS server gave this answer.
#[must_use]
pub fn login_of(host: &Host) -> Option<&[u8]> {
    host.answer()?.radius.as_ref().map(login_name)
}

#[must_use]
pub fn login_name(user: &v1::RadiusUser) -> &[u8] {
    user.login.as_ref().map_or(&user.name, |login| &login.name)
}

#[must_use]
pub fn port_of_query(query: &v1::HostQuery) -> Vec<u8> {
    port_of(query.relay.as_ref().map_or(&[], |relay| &relay.relay_chain))
}

/// Evaluates an expression for the client. The result is empty if the client lacks a part of it, because the rest
/// might name another client.
#[must_use]
pub fn evaluate(query: &v1::HostQuery, expression: &ValueExpression) -> Vec<u8> {
    let relays = levels_of(query.relay.as_ref().map_or(&[], |relay| &relay.relay_chain));
    let duid_len = u16::try_from(query.duid.len()).unwrap_or(0).to_be_bytes();
    let options = [
        &CLIENT_ID.to_be_bytes(),
        &duid_len,
        &query.duid[..],
        &query.options,
    ]
    .concat();
    let mac = query.mac.as_slice().try_into().ok();
    let facts = Facts {
        options: &options,
        relays: &relays,
        link: &query.link,
        mac,
        ..Facts::default()
    };

    let mut evaluator = Evaluator::new(&facts);
    if !evaluator.has_all_parts(expression) {
        return Vec::new();
    }
    evaluator.value_of(expression).unwrap_or_default()
}
