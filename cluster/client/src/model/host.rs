//! A host reservation.

use leasehold_config::{HostNotation, host_cell};
use leasehold_model::line::label_of;
use leasehold_model::lookup::{device_label, line_of_answer};
use leasehold_model::relay_path;
use leasehold_proto::v1;
use leasehold_store_formats::history::ClientView;
use prost::Message;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::view::{non_empty, prefix_text};

/// A host reservation. It needs a DUID, a MAC address or a relay identifier.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(example = json!({ "mac": "52:54:00:12:34:56", "addresses": ["2001:db8:1::9"] }))]
pub struct HostReservation {
    /// In a request, either omitted or the same as in the path.
    pub name: Option<String>,
    /// Inferred from the reserved addresses if omitted. Without one, a prefix follows its client.
    pub link: Option<String>,
    pub duid: Option<String>,
    /// The client's hardware addresses.
    pub macs: Vec<String>,
    /// Short for `macs` with one address.
    #[serde(skip_serializing)]
    pub mac: Option<String>,
    pub iaid: Option<u32>,
    /// Text, or hex prefixed with `0x`.
    pub interface_id: Option<String>,
    /// `ENTERPRISE:ID`.
    pub remote_id: Option<String>,
    pub subscriber_id: Option<String>,
    /// The address of the relay that sends `interface_id`.
    pub relay: Option<String>,
    /// `interface_id`, `remote_id` or `subscriber_id`: any router with that identifier takes over the reservation.
    pub identify_by: Option<String>,
    /// Addresses, or suffixes such as `::53` that follow the link's prefixes.
    pub addresses: Vec<String>,
    /// Delegated prefixes.
    pub prefixes: Vec<String>,
    /// The domain name to assign to the client.
    pub hostname: Option<String>,
    /// Free text, such as an order number or asset tag.
    pub description: Option<String>,
    /// A duration such as `12h`, or `infinite`.
    pub preferred_lifetime: Option<String>,
    pub valid_lifetime: Option<String>,
    pub classes: Vec<String>,
    /// DHCP options as in the network file: an object, or TOML text.
    #[schemars(extend("type" = ["object", "string", "null"]))]
    pub options: Value,
    /// What the suffixes currently stand for. Has no effect in a request.
    pub resolved: Vec<String>,
    /// `store`, `file` if it can only be changed in the network file, or `lookup` for an outside system's answer. Has no
    /// effect in a request.
    pub source: Option<String>,
    /// For an answer, the client that was looked up. Has no effect in a request.
    pub client: Option<LookupClient>,
    /// The source whose synchronising imports manage the reservation.
    pub inventory: Option<String>,
    /// `waiting` until all of its addresses and prefixes can be assigned to it, then `in_effect`, or `in_use` if it has
    /// a lease of one. Has no effect in a request.
    pub state: Option<HostState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HostState {
    Waiting,
    InEffect,
    InUse,
}

/// The client for which an outside system gave an answer.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct LookupClient {
    /// For display: the line if the answer belongs to one, or else the MAC address or DUID.
    pub label: String,
    pub duid: String,
    pub mac: Option<String>,
    pub interface_id: Option<String>,
    pub remote_id: Option<String>,
    pub subscriber_id: Option<String>,
}

impl LookupClient {
    fn of(host: &v1::Host) -> Option<Self> {
        let query = v1::HostQuery::decode(&host.answer.as_ref()?.query[..]).ok()?;
        let device = device_label(&query);
        let view = ClientView::from(&v1::Holder {
            duid: query.duid.clone(),
            path: query.relay_data().and_then(relay_path::parse),
            ..Default::default()
        });
        Some(Self {
            label: line_of_answer(host).map_or_else(|| device.clone(), label_of),
            duid: view.duid,
            mac: (!query.mac.is_empty()).then_some(device),
            interface_id: view.interface_id,
            remote_id: view.remote_id,
            subscriber_id: view.subscriber_id,
        })
    }
}

impl HostReservation {
    #[must_use]
    pub fn new(notation: &HostNotation, info: v1::HostInfo) -> Self {
        let state = match info.state() {
            v1::HostState::Unspecified => None,
            v1::HostState::Waiting => Some(HostState::Waiting),
            v1::HostState::InEffect => Some(HostState::InEffect),
            v1::HostState::InUse => Some(HostState::InUse),
        };

        let source = Some(info.source().to_owned());
        let wire = info.host.unwrap_or_default();
        let resolved = wire.resolved.iter().map(prefix_text).collect();
        let mut host = Self {
            state,
            source,
            client: LookupClient::of(&wire),
            resolved,
            inventory: non_empty(&wire.inventory),
            iaid: wire.iaid,
            ..Self::default()
        };

        for (key, value) in notation.values(wire) {
            let text = value.as_str().map(str::to_owned);
            let items = || {
                host_cell(key, &value)
                    .split_whitespace()
                    .map(str::to_owned)
                    .collect()
            };
            match key {
                "name" => host.name = text,
                "link" => host.link = text,
                "duid" => host.duid = text,
                "link_layer" => host.macs = items(),
                "interface_id" => host.interface_id = text,
                "remote_id" => host.remote_id = text,
                "subscriber_id" => host.subscriber_id = text,
                "relay" => host.relay = text,
                "identify_by" => host.identify_by = text,
                "addresses" => host.addresses = items(),
                "prefixes" => host.prefixes = items(),
                "hostname" => host.hostname = text,
                "description" => host.description = text,
                "preferred_lifetime" => host.preferred_lifetime = text,
                "valid_lifetime" => host.valid_lifetime = text,
                "classes" => host.classes = items(),
                "options" => host.options = json!(value),
                _ => {}
            }
        }
        host
    }
}
