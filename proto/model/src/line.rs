//! Identifies a client by its access line instead of its DUID (docs/guides/providers.md).
//!
//! The line follows from what a lease records anyway: its relay data and DUID. Existing leases therefore have a line as
//! soon as the setting is turned on, and need no change when it is turned off.

use std::collections::BTreeSet;

use smallvec::SmallVec;

use crate::expression::{Evaluator, Facts, Input, ParseError, RelayFacts, ValueExpression};
use crate::host::{HostKey, KeyField};
use leasehold_proto::lease::RelayData;

const CLIENT_ID: u16 = 1;
const RELAY_MESSAGE: u16 = 9;
const INTERFACE_ID: u16 = 18;
const REMOTE_ID: u16 = 37;
const SUBSCRIBER_ID: u16 = 38;
const RELAY_ID: u16 = 53;
/// A Remote-Id starts with an enterprise number.
const ENTERPRISE_LEN: usize = 4;

/// The relay options that can be named instead of an expression, each with the host's field for it.
const IDENTIFIERS: [(&str, u16, KeyField); 3] = [
    ("interface_id", INTERFACE_ID, KeyField::InterfaceId),
    ("remote_id", REMOTE_ID, KeyField::RemoteId),
    ("subscriber_id", SUBSCRIBER_ID, KeyField::SubscriberId),
];

/// Maximum terms in an expression, which is evaluated for every message and lease.
const SIZE_MAX: usize = 200;

/// Kea's `replace-client-id` stores this and the line's value in place of the DUID. No DUID has type 0.
pub const PSEUDO_DUID_TYPE: [u8; 2] = [0, 0];

/// An access line on some link.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    pub value: SmallVec<u8, 64>,
    /// The relays among whose lines the value is unique. Empty if it is unique on the link.
    pub scope: SmallVec<u8, 128>,
    /// How many bytes at the end of `scope` are the addresses of inner relays.
    inner_relays_len: usize,
}

impl Line {
    /// The line as log format 6 has it, in which relays behind one load balancer look alike.
    #[must_use]
    pub(crate) fn in_format_6(mut self) -> Self {
        self.scope
            .truncate(self.scope.len() - self.inner_relays_len);
        self.inner_relays_len = 0;
        self
    }

    /// The DUID by which a reservation, or a lease in Kea, names this line.
    #[must_use]
    pub fn pseudo_duid(&self) -> Vec<u8> {
        [&PSEUDO_DUID_TYPE, &self.value[..]].concat()
    }

    /// The line of a lease that was imported from Kea, and that its client has not renewed yet.
    #[must_use]
    pub fn of_pseudo_duid(duid: &[u8]) -> Option<Self> {
        Some(Self {
            value: duid.strip_prefix(&PSEUDO_DUID_TYPE)?.into(),
            scope: SmallVec::new(),
            inner_relays_len: 0,
        })
    }
}

/// Why a value of `identify_by` is invalid.
#[derive(Debug, thiserror::Error)]
pub enum IdentifyByError {
    #[error("expected `interface_id`, `remote_id`, `subscriber_id` or an expression: {0}")]
    Syntax(ParseError),
    #[error("the expression has more than {SIZE_MAX} terms")]
    TooLarge,
    #[error("the expression can read only `relay6` and `duid`, because leases record nothing else")]
    Unrecorded,
    #[error("the expression is the same for all clients")]
    Constant,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    /// The relay option with this code that was added nearest to the client.
    Option(u16),
    Expression(ValueExpression),
}

/// The setting `identify_by`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentifyBy {
    source: Source,
    inputs: BTreeSet<Input>,
}

impl IdentifyBy {
    pub fn parse(text: &str) -> Result<Self, IdentifyByError> {
        if let Some(named) = Self::named(text) {
            return Ok(named);
        }

        let (expression, uses) =
            ValueExpression::parse(text, &[]).map_err(IdentifyByError::Syntax)?;
        let inputs = expression.inputs();
        if uses.size > SIZE_MAX {
            return Err(IdentifyByError::TooLarge);
        }
        if inputs.contains(&Input::Unrecorded)
            || inputs.contains(&Input::RelayOption(RELAY_MESSAGE))
        {
            return Err(IdentifyByError::Unrecorded);
        }
        if inputs.is_empty() {
            return Err(IdentifyByError::Constant);
        }

        Ok(Self {
            source: Source::Expression(expression),
            inputs,
        })
    }

    /// The setting for `interface_id`, `remote_id` or `subscriber_id`.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let (_, code, _) = IDENTIFIERS.into_iter().find(|(known, ..)| *known == name)?;
        Some(Self {
            source: Source::Option(code),
            inputs: [Input::RelayOption(code)].into(),
        })
    }

    /// Whether the host stands for a line: the key names no machine, and contains everything that the setting reads.
    #[must_use]
    pub fn covers(&self, key: &HostKey) -> bool {
        let is_in_key = |input: &Input| {
            IDENTIFIERS.iter().any(|(_, code, field)| {
                *input == Input::RelayOption(*code) && field.is_in(key.shape())
            })
        };
        key.is_port() && self.inputs.iter().all(is_in_key)
    }

    /// Whether a value names a line only together with its relay. An Interface-Id means something only to the relay that
    /// added it (RFC 9915 §21.18).
    #[must_use]
    pub fn is_per_relay(&self) -> bool {
        self.inputs.iter().eq(&[Input::RelayOption(INTERFACE_ID)])
    }

    /// The line of a lease with this relay data, if it has any, and this DUID.
    #[must_use]
    pub fn line_of_lease(&self, relay: Option<RelayData<'_>>, duid: &[u8]) -> Option<Line> {
        if let Some(relay) = relay
            && (relay.relay_source.is_some() || relay.relay_chain.is_empty())
        {
            return self.line(relay, duid);
        }

        // An imported chain lacks the relay's address, without which an Interface-Id names no line.
        let usable = relay.filter(|_| !self.is_per_relay());
        Line::of_pseudo_duid(duid).or_else(|| self.line(usable.unwrap_or(RelayData::NONE), duid))
    }

    /// The line of a client. `None` if its message lacks the identifier.
    #[must_use]
    pub fn line(&self, relay: RelayData<'_>, duid: &[u8]) -> Option<Line> {
        let levels = levels_of(relay.relay_chain);
        let value: SmallVec<_, _> = match &self.source {
            Source::Option(code) => levels
                .iter()
                .rev()
                .find_map(|level| identifier(level, *code))?
                .into(),
            Source::Expression(expression) => self.evaluate(expression, &levels, duid)?.into(),
        };
        if value.is_empty() {
            return None;
        }

        if self.is_per_relay() {
            return line_behind_relays(value, relay, &levels);
        }
        Some(Line {
            value,
            scope: SmallVec::new(),
            inner_relays_len: 0,
        })
    }

    /// `None` if a part of the value is absent. The rest might be the same for many subscribers.
    fn evaluate(
        &self,
        expression: &ValueExpression,
        relays: &[RelayFacts<'_>],
        duid: &[u8],
    ) -> Option<Vec<u8>> {
        let mut reads_options = false;
        let mut has_option = false;
        for input in &self.inputs {
            if let Input::RelayOption(code) = input {
                reads_options = true;
                has_option |= relays
                    .iter()
                    .any(|level| identifier(level, *code).is_some());
            }
        }
        if reads_options && !has_option || relays.is_empty() && !self.inputs.contains(&Input::Duid)
        {
            return None;
        }

        let options = [
            &CLIENT_ID.to_be_bytes(),
            &u16::try_from(duid.len()).ok()?.to_be_bytes(),
            duid,
        ]
        .concat();
        let facts = Facts {
            options: &options,
            relays,
            ..Facts::default()
        };

        let mut evaluator = Evaluator::new(&facts);
        if !evaluator.has_all_parts(expression) {
            return None;
        }
        evaluator.value_of(expression)
    }
}

/// A line whose scope is the relays from the server up to the one that added the client's Interface-Id.
fn line_behind_relays(
    value: SmallVec<u8, 64>,
    relay: RelayData<'_>,
    levels: &[RelayFacts<'_>],
) -> Option<Line> {
    let source = relay
        .relay_source
        .map_or([0; 16], |(address, _)| address.octets());
    let mut scope = SmallVec::new();
    scope.extend_from_slice_copy(&source);

    let last = levels
        .iter()
        .rposition(|level| identifier(level, INTERFACE_ID).is_some())?;
    for (at, level) in levels[..=last].iter().enumerate() {
        scope.extend_from_slice_copy(&level.link_address);

        // The last relay's Interface-Id belongs to the line's value, not to its scope.
        let codes: &[u16] = if at < last {
            &[RELAY_ID, REMOTE_ID, INTERFACE_ID]
        } else {
            &[RELAY_ID, REMOTE_ID]
        };
        for code in codes {
            let id = identifier(level, *code).unwrap_or_default();
            scope.extend_from_slice_copy(&id.len().to_le_bytes()[..2]);
            scope.extend_from_slice_copy(id);
        }
    }

    // Each relay names the next in its peer-address. A lightweight relay (RFC 6221) sends from the client's address.
    let outer_len = scope.len();
    for level in &levels[..last] {
        if level.peer_address != relay.peer_address.octets() {
            scope.extend_from_slice_copy(&level.peer_address);
        }
    }

    Some(Line {
        value,
        inner_relays_len: scope.len() - outer_len,
        scope,
    })
}

/// Whether a host's key has a pseudo-DUID, which stands for a value of the link's `identify_by`.
#[must_use]
pub fn has_pseudo_duid(key: &HostKey) -> bool {
    key.fields()[KeyField::Duid as usize].starts_with(&PSEUDO_DUID_TYPE)
}

/// The identifiers with which the relays of a chain name the client's port.
#[must_use]
pub fn port_of(relay_chain: &[u8]) -> Vec<u8> {
    let mut port = Vec::new();
    for level in levels_of(relay_chain) {
        for value in IDENTIFIERS
            .iter()
            .filter_map(|(_, code, _)| level.option(*code))
        {
            port.extend(value);
            port.push(0);
        }
    }
    port
}

/// The same identifiers for display, those nearest to the client first.
#[must_use]
pub fn port_labels(relay_chain: &[u8]) -> Vec<String> {
    let mut labels = Vec::new();
    for level in levels_of(relay_chain).iter().rev() {
        for (_, code, _) in IDENTIFIERS {
            labels.extend(identifier(level, code).map(label_of));
        }
    }
    labels
}

/// A line's value as text, as `ENTERPRISE:TEXT` if it looks like a Remote-Id, or else in hex.
#[must_use]
pub fn label_of(value: &[u8]) -> String {
    let is_text =
        |bytes: &[u8]| !bytes.is_empty() && bytes.iter().all(|byte| (b' '..=b'~').contains(byte));
    if is_text(value) {
        return String::from_utf8_lossy(value).into_owned();
    }

    if let Some((enterprise @ [0, ..], id)) = value.split_first_chunk::<ENTERPRISE_LEN>()
        && is_text(id)
    {
        return format!(
            "{}:{}",
            u32::from_be_bytes(*enterprise),
            String::from_utf8_lossy(id)
        );
    }
    format!("0x{}", hex_pairs(value).concat())
}

pub(crate) fn hex_pairs(bytes: &[u8]) -> Vec<String> {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The levels of a stored relay chain, from the server towards the client.
#[must_use]
pub fn levels_of(mut chain: &[u8]) -> SmallVec<RelayFacts<'_>, 2> {
    let mut levels = SmallVec::new();
    while let Some(([_type, _hop_count], rest)) = chain.split_first_chunk()
        && let Some((link_address, rest)) = rest.split_first_chunk()
        && let Some((peer_address, options)) = rest.split_first_chunk()
    {
        let level = RelayFacts {
            link_address: *link_address,
            peer_address: *peer_address,
            options,
        };
        chain = level.option(RELAY_MESSAGE).unwrap_or_default();
        levels.push(level);
    }
    levels
}

/// A relay option, unless it is empty.
pub(crate) fn identifier<'a>(level: &RelayFacts<'a>, code: u16) -> Option<&'a [u8]> {
    let len_min = if code == REMOTE_ID {
        ENTERPRISE_LEN + 1
    } else {
        1
    };
    level.option(code).filter(|value| value.len() >= len_min)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv6Addr;

    type Level<'a> = (u8, &'a [(u16, &'a [u8])]);

    /// Each level is the byte that fills its link-address, and its options.
    fn chain(levels: &[Level<'_>]) -> Vec<u8> {
        let option = |code: u16, data: &[u8]| {
            [
                &code.to_be_bytes(),
                &u16::try_from(data.len()).unwrap().to_be_bytes(),
                data,
            ]
            .concat()
        };
        let Some(((link, options), inner)) = levels.split_first() else {
            return Vec::new();
        };
        let mut bytes = [&[12, 0][..], &[*link; 16], &[7; 16]].concat();
        bytes.extend(options.iter().flat_map(|(code, data)| option(*code, data)));
        if !inner.is_empty() {
            bytes.extend(option(RELAY_MESSAGE, &chain(inner)));
        }
        bytes
    }

    fn line(setting: &str, levels: &[Level<'_>]) -> Option<Line> {
        let relay_source = Some((Ipv6Addr::LOCALHOST, 547));
        let relay = RelayData {
            relay_chain: &chain(levels),
            relay_source,
            ..RelayData::NONE
        };
        IdentifyBy::parse(setting).unwrap().line(relay, b"duid")
    }

    #[test]
    fn an_interface_id_is_unique_only_among_the_lines_of_its_relay() {
        let port = (0, &[(18, &b"p1"[..])][..]);
        for setting in ["interface_id", "relay6[-1].option[18].hex"] {
            let lines = [
                line(setting, &[(1, port.1)]),
                line(setting, &[(2, port.1)]),
                line(setting, &[(1, &[(18, b"vlan1")]), port]),
                line(setting, &[(1, &[(18, b"vlan2")]), port]),
                line(
                    setting,
                    &[
                        (1, &[(18, b"vlan2")]),
                        (0, &[(18, b"p1"), (37, b"0000olt")]),
                    ],
                ),
            ];
            assert!(
                lines
                    .iter()
                    .all(|line| line.as_ref().is_some_and(|line| *line.value == *b"p1"))
            );
            assert_eq!(BTreeSet::from(lines).len(), 5);
        }
    }

    #[test]
    fn labels_are_printable() {
        let levels: [Level<'_>; 2] = [
            (1, &[(18, b"\x1b[m")]),
            (0, &[(18, b"p1"), (37, b"\0\0\0\x09olt")]),
        ];
        assert_eq!(port_labels(&chain(&levels)), ["p1", "9:olt", "0x1b5b6d"]);
    }

    #[test]
    fn other_identifiers_are_unique_on_the_link() {
        let options = &[(18, &b"p1"[..]), (37, b"0000olt"), (38, b"alice")];
        for setting in [
            "remote_id",
            "subscriber_id",
            "concat(relay6[0].option[37].hex, relay6[0].option[18].hex)",
        ] {
            assert!(line(setting, &[(1, options)]).is_some());
            assert_eq!(
                line(setting, &[(1, options)]),
                line(setting, &[(2, options)])
            );
        }
    }

    #[test]
    fn a_message_without_the_identifier_has_no_line() {
        for setting in [
            "interface_id",
            "remote_id",
            "concat('port ', relay6[0].option[18].hex)",
        ] {
            assert_eq!(line(setting, &[]), None);
            assert_eq!(line(setting, &[(1, &[(18, b""), (37, b"0000")])]), None);
        }
        assert_eq!(*line("duid", &[]).unwrap().value, *b"duid");
    }

    #[test]
    fn an_expression_needs_all_the_options_that_it_uses() {
        let node = (37, &b"0000olt"[..]);
        let port = (18, &b"p1"[..]);
        let both = "relay6[0].option[37].hex + '/' + relay6[0].option[18].hex";
        assert_eq!(
            *line(both, &[(1, &[node, port])]).unwrap().value,
            *b"0000olt/p1"
        );
        assert_eq!(line(both, &[(1, &[node])]), None);
        assert_eq!(line(both, &[(1, &[port]), (2, &[node])]), None);
        let either = "ifelse(relay6[0].option[37].exists, relay6[0].option[37].hex, relay6[0].option[18].hex)";
        assert_eq!(*line(either, &[(1, &[port])]).unwrap().value, *b"p1");
    }

    #[test]
    fn expressions_read_only_what_leases_record() {
        for setting in [
            "interface-id",
            "'all'",
            "option[16].hex",
            "pkt.src",
            "ifelse(known, duid, '')",
        ] {
            assert!(IdentifyBy::parse(setting).is_err(), "{setting}");
        }
    }
}
