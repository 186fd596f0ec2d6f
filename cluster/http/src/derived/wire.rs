//! Lets hand-written routes respond with a Protobuf message in its derived form.

use std::borrow::Cow;

use leasehold_store_formats::wall_clock::WallClock;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Serialize, Serializer};
use serde_json::Value;

use super::field::fields;
use super::grpc::DESCRIPTORS;
use super::{output, resource, schema};

pub(crate) struct Wire<M>(pub(crate) M);

/// Building the OpenAPI document calls this for every `M`, so a wrong name fails at the start.
fn descriptor<M>() -> MessageDescriptor {
    let name = std::any::type_name::<M>()
        .rsplit("::")
        .next()
        .unwrap_or_default();
    DESCRIPTORS
        .get_message_by_name(&format!("leasehold.v1.{name}"))
        .expect("a message of our package")
}

impl<M: prost::Message> Wire<M> {
    fn dynamic(&self) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor::<M>());
        message
            .transcode_from(&self.0)
            .expect("the descriptor is that of `M`");
        message
    }

    /// The JSON of a message that was part of a response with this cluster time.
    pub(crate) fn at(&self, cluster_time_ms: u64) -> Value {
        output::with_clock(
            &self.dynamic(),
            WallClock::of_response(&[], cluster_time_ms, 0),
        )
    }
}

impl<M: prost::Message> Serialize for Wire<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        output::to_json(&self.dynamic()).serialize(serializer)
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
        let schema = match resource::of(&kind) {
            Some(_) => schema::reference(&kind, generator),
            None => schema::response(&fields(&kind), generator),
        };
        schema.try_into().expect("an object")
    }
}
