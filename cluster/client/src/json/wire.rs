//! Converts the generated Rust types of messages to JSON.

use std::borrow::Cow;

use leasehold_store_formats::wall_clock::WallClock;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Serialize, Serializer};

use super::field::fields;
use super::{DESCRIPTORS, output, schema};

/// A message that serialises in its JSON form. If it has cluster times but no clock, use [`Timed`] instead.
pub struct Wire<M>(pub M);

fn descriptor<M>() -> MessageDescriptor {
    let name = std::any::type_name::<M>()
        .rsplit("::")
        .next()
        .unwrap_or_default();
    DESCRIPTORS
        .get_message_by_name(&format!("leasehold.v1.{name}"))
        .expect("a message of our package")
}

fn dynamic<M: prost::Message>(message: &M) -> DynamicMessage {
    let mut dynamic = DynamicMessage::new(descriptor::<M>());
    dynamic
        .transcode_from(message)
        .expect("the descriptor is that of `M`");
    dynamic
}

/// A message with the clock of the response that it was part of.
pub struct Timed<'a, M> {
    pub message: &'a M,
    pub clock: &'a WallClock,
}

impl<M: prost::Message> Serialize for Timed<'_, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        output::with_clock(&dynamic(self.message), self.clock).serialize(serializer)
    }
}

impl<M: prost::Message> Serialize for Wire<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        output::to_json(&dynamic(&self.0)).serialize(serializer)
    }
}

impl<M> JsonSchema for Wire<M> {
    /// A resource is inlined as a reference, so that it has the same schema as in its list.
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("v1.{}", descriptor::<M>().name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let kind = descriptor::<M>();
        // The status is flattened into another object, which needs its fields.
        let schema = match kind.name() {
            "StatusAnswer" => schema::response(&fields(&kind), generator),
            _ => schema::reference(&kind, generator),
        };
        schema.try_into().expect("an object")
    }
}
