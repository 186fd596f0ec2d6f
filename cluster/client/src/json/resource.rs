//! Adds the model's resources to the messages that carry them.

use leasehold_config::HostNotation;
use leasehold_proto::v1;
use leasehold_store_formats::lease::ClientLease;
use prost::{DecodeError, Message};
use prost_reflect::{DynamicMessage, MessageDescriptor};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Value, json};

use crate::model::{Frontend, HostReservation, Pool};

/// The key of the lease in a watch event or a history record.
pub const KEY: &str = "resource";

pub struct Resource {
    /// An object with the fields to add.
    pub(super) fields: fn(&DynamicMessage) -> Result<Value, DecodeError>,
    /// The schema of that object.
    pub(super) schema: fn(&mut SchemaGenerator) -> Value,
}

#[derive(Serialize, JsonSchema)]
struct Nested {
    /// The lease as `/v1/leases` shows it, as far as it was recorded. Null for a registration.
    resource: Option<ClientLease>,
}

#[derive(Serialize, JsonSchema)]
struct PreviousHosts {
    /// The host reservations that the request changed or removed, as they were before. Null if there are more than 10
    /// and `all_hosts` is not set, or if the store has dropped them.
    previous_hosts: Option<Vec<HostReservation>>,
}

fn audit_fields(message: &DynamicMessage) -> Result<Value, DecodeError> {
    let info: v1::AuditInfo = message.transcode_to()?;
    let record = info.record.unwrap_or_default();
    let v1::PreviousHosts { hosts, definitions } = Message::decode(record.previous_hosts)?;
    if hosts.is_empty() {
        let previous_hosts = (record.previous_host_count == 0).then(Vec::new);
        return Ok(json!(PreviousHosts { previous_hosts }));
    }

    let notation = HostNotation::new(&definitions);
    let mut resources = Vec::new();
    for host in hosts {
        let info = v1::HostInfo {
            host: Some(host),
            ..Default::default()
        };
        resources.push(HostReservation::new(&notation, info));
    }
    Ok(json!(PreviousHosts {
        previous_hosts: Some(resources)
    }))
}

fn pool_fields(message: &DynamicMessage) -> Result<Value, DecodeError> {
    let info: v1::PoolInfo = message.transcode_to()?;
    Ok(json!(Pool::from(&info)))
}

fn frontend_fields(message: &DynamicMessage) -> Result<Value, DecodeError> {
    let info: v1::FrontendInfo = message.transcode_to()?;
    Ok(json!(Frontend::from(&info)))
}

fn held_lease_fields(message: &DynamicMessage) -> Result<Value, DecodeError> {
    let held: v1::HeldLease = message.transcode_to()?;
    let resource = held.info.as_deref().map(ClientLease::from);
    Ok(json!(Nested { resource }))
}

fn holding_fields(message: &DynamicMessage) -> Result<Value, DecodeError> {
    let holding: v1::Holding = message.transcode_to()?;
    let resource = ClientLease::of_assignment(&holding);
    Ok(json!(Nested { resource }))
}

fn change_fields(message: &DynamicMessage) -> Result<Value, DecodeError> {
    let change: v1::Change = message.transcode_to()?;
    let resource = ClientLease::of_change(&change);
    Ok(json!(Nested { resource }))
}

fn schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Value {
    T::json_schema(generator).into()
}

/// The resource that this kind of message carries, if any.
pub fn of(kind: &MessageDescriptor) -> Option<Resource> {
    Some(match kind.name() {
        "AuditInfo" => Resource {
            fields: audit_fields,
            schema: schema::<PreviousHosts>,
        },
        "PoolInfo" => Resource {
            fields: pool_fields,
            schema: schema::<Pool>,
        },
        "FrontendInfo" => Resource {
            fields: frontend_fields,
            schema: schema::<Frontend>,
        },
        "HeldLease" => Resource {
            fields: held_lease_fields,
            schema: schema::<Nested>,
        },
        "Holding" => Resource {
            fields: holding_fields,
            schema: schema::<Nested>,
        },
        "Change" => Resource {
            fields: change_fields,
            schema: schema::<Nested>,
        },
        _ => return None,
    })
}
