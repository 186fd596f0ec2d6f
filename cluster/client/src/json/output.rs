//! Converts responses to JSON.

use std::collections::BTreeMap;
use std::sync::Arc;

use leasehold_common::bytes::hex;
use leasehold_proto::event::event_label;
use leasehold_store_formats::history::{format_timestamp, text_or_hex};
use leasehold_store_formats::wall_clock::WallClock;
use parking_lot::Mutex;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, Value as Proto};
use serde_json::{Map, Value, json};

use super::field::{Field, Form, NEVER, fields};
use super::resource;
use crate::view::{address, prefix_text};

/// Converts a response. Its own clock fields turn cluster times into wall-clock times.
pub fn to_json(response: &DynamicMessage) -> Value {
    let now = response
        .get_field_by_name("cluster_time_ms")
        .and_then(|now| now.as_u64());
    let readings = response.get_field_by_name("clock");
    let readings = readings.iter().filter_map(|list| list.as_list()).flatten();
    let readings =
        Vec::from_iter(readings.filter_map(|reading| reading.as_message()?.transcode_to().ok()));

    with_clock(
        response,
        &WallClock::of_response(&readings, now.unwrap_or(0), 0),
    )
}

pub(super) fn with_clock(message: &DynamicMessage, clock: &WallClock) -> Value {
    let kind = message.descriptor();

    let mut object = Map::new();
    for Field { name, form, proto } in cached_fields(&kind).iter() {
        let is_set = !proto.supports_presence() || message.has_field(proto);
        let value = if is_set {
            field_value(form, &message.get_field(proto), clock)
        } else {
            None
        };
        object.insert(name.clone(), value.unwrap_or(Value::Null));
    }

    if let Some(resource) = resource::of(&kind) {
        match (resource.fields)(message) {
            Ok(Value::Object(added)) => object.extend(added),
            Ok(_) => {}
            // Missing fields are better than invented ones.
            Err(error) => {
                tracing::debug!(kind = kind.name(), %error, "cannot convert a message to its resource");
            }
        }
    }
    object.into()
}

/// Looking up the forms for each item would slow down long lists.
fn cached_fields(kind: &MessageDescriptor) -> Arc<[Field]> {
    static CACHE: Mutex<BTreeMap<String, Arc<[Field]>>> = Mutex::new(BTreeMap::new());

    let mut cache = CACHE.lock();
    let found = cache
        .entry(kind.full_name().to_owned())
        .or_insert_with(|| fields(kind).into());
    Arc::clone(found)
}

/// Returns `None` for what JSON shows as null.
fn field_value(form: &Form, value: &Proto, clock: &WallClock) -> Option<Value> {
    let time = |text: Option<String>| json!(text.as_deref().unwrap_or(NEVER));
    Some(match (form, value) {
        (_, Proto::List(items)) => items
            .iter()
            .map(|item| field_value(form, item, clock))
            .collect(),
        (Form::Prefix, Proto::Message(prefix)) => prefix_text(&prefix.transcode_to().ok()?).into(),
        (_, Proto::Message(message)) => with_clock(message, clock),
        (_, Proto::Bytes(bytes)) => bytes_text(form, bytes)?.into(),
        (Form::Enum(names), Proto::EnumNumber(number)) => {
            json!(names.iter().find(|(known, _)| known == number)?.1)
        }
        (
            Form::UnixMillis | Form::UnixSeconds | Form::ClusterTime,
            Proto::U64(0) | Proto::I64(0),
        ) => {
            return None;
        }
        (Form::UnixMillis, Proto::U64(ms)) => time(format_timestamp(*ms)),
        (Form::UnixSeconds, Proto::I64(secs)) => {
            time(format_timestamp(secs.unsigned_abs().saturating_mul(1000)))
        }
        (Form::ClusterTime, Proto::U64(ms)) => time(clock.text(*ms)),
        (Form::Decimal, Proto::U64(number)) => number.to_string().into(),
        (_, Proto::U64(number)) => json!(number),
        (_, Proto::U32(number)) => json!(number),
        (_, Proto::Bool(flag)) => json!(flag),
        (Form::EventLabel, Proto::String(what)) => json!(event_label(what)),
        _ => value.as_str()?.into(),
    })
}

fn bytes_text(form: &Form, bytes: &[u8]) -> Option<String> {
    Some(match form {
        _ if bytes.is_empty() => return None,
        Form::Address => address(bytes)?.to_string(),
        Form::Decimal => u128::from_be_bytes(bytes.try_into().ok()?).to_string(),
        Form::Mac => bytes.chunks(1).map(hex).collect::<Vec<_>>().join(":"),
        Form::RelayOption => text_or_hex(bytes),
        Form::RemoteId => {
            let (enterprise, id) = bytes.split_first_chunk()?;
            format!("{}:{}", u32::from_be_bytes(*enterprise), text_or_hex(id))
        }
        _ => hex(bytes),
    })
}
