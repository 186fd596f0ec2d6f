//! Adds the model's resources to the messages that carry them.

use leasehold_client::model::{Frontend, Node, Pool};
use leasehold_proto::v1;
use leasehold_store_formats::lease::ClientLease;
use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Value, json};

/// The key of a resource whose fields conflict with those of its message.
pub(super) const KEY: &str = "resource";

pub(super) struct Resource {
    /// An object with the fields to add.
    pub(super) fields: fn(&DynamicMessage) -> Value,
    /// The schema of that object.
    pub(super) schema: fn(&mut SchemaGenerator) -> Value,
    /// The message's own fields that the resource replaces.
    pub(super) deprecated: &'static [&'static str],
}

#[derive(Serialize, JsonSchema)]
struct Nested {
    /// The lease as `/v1/leases` shows it, as far as it was recorded. Null for a registration.
    resource: Option<ClientLease>,
}

fn decode<M: Message + Default>(message: &DynamicMessage) -> M {
    message.transcode_to().unwrap_or_default()
}

fn schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Value {
    T::json_schema(generator).into()
}

pub(super) fn of(kind: &MessageDescriptor) -> Option<Resource> {
    Some(match kind.name() {
        "PoolInfo" => Resource {
            fields: |message| json!(Pool::from(&decode::<v1::PoolInfo>(message))),
            schema: schema::<Pool>,
            deprecated: &["slots"],
        },
        "FrontendInfo" => Resource {
            fields: |message| json!(Frontend::from(&decode::<v1::FrontendInfo>(message))),
            schema: schema::<Frontend>,
            deprecated: &[
                "current",
                "live",
                "closed",
                "declared_down",
                "proven_gone",
                "ended",
                "removed",
                "heard",
            ],
        },
        "StoreNodeInfo" => Resource {
            fields: |message| json!(Node::from(&decode::<v1::StoreNodeInfo>(message))),
            schema: schema::<Node>,
            deprecated: &[],
        },
        "HeldLease" => Resource {
            fields: |message| {
                json!(Nested {
                    resource: decode::<v1::HeldLease>(message)
                        .info
                        .as_deref()
                        .map(ClientLease::from)
                })
            },
            schema: schema::<Nested>,
            deprecated: &[
                "prefix",
                "duid",
                "kind",
                "iaid",
                "link",
                "link_address",
                "pool",
                "silent_secs",
                "path",
                "name",
            ],
        },
        "Holding" => Resource {
            fields: |message| {
                json!(Nested {
                    resource: ClientLease::of_assignment(&decode(message))
                })
            },
            schema: schema::<Nested>,
            deprecated: &[],
        },
        "Change" => Resource {
            fields: |message| {
                json!(Nested {
                    resource: ClientLease::of_change(&decode(message))
                })
            },
            schema: schema::<Nested>,
            deprecated: &[],
        },
        _ => return None,
    })
}
