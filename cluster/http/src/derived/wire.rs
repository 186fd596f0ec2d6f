//! Lets hand-written routes respond with a Protobuf message in its derived form.

use std::borrow::Cow;

use prost_reflect::{DynamicMessage, MessageDescriptor};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::ser::Error;
use serde::{Serialize, Serializer};

use super::field::fields;
use super::grpc::DESCRIPTORS;
use super::{output, schema};

pub(crate) struct Wire<M>(pub(crate) M);

/// Building the OpenAPI document calls this for every `M`, so a wrong name fails at the start.
fn descriptor<M>() -> MessageDescriptor {
    let name = std::any::type_name::<M>().rsplit("::").next().unwrap_or_default();
    DESCRIPTORS.get_message_by_name(&format!("leasehold.v1.{name}")).expect("a message of our package")
}

impl<M: prost::Message> Serialize for Wire<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut message = DynamicMessage::new(descriptor::<M>());
        message.transcode_from(&self.0).map_err(S::Error::custom)?;
        output::to_json(&message).serialize(serializer)
    }
}

impl<M> JsonSchema for Wire<M> {
    fn schema_name() -> Cow<'static, str> {
        descriptor::<M>().name().to_owned().into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        schema::response(&fields(&descriptor::<M>()), generator).try_into().expect("an object")
    }
}
