//! JSON schemas of Protobuf messages, with their comments as descriptions.

use prost_reflect::{FileDescriptor, Kind, MessageDescriptor};
use schemars::SchemaGenerator;
use serde_json::{Value, json};

use super::field::{Field, Form, NEVER, fields};
use super::resource;

/// The comment above an element of a `.proto` file, on one line.
pub fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let mut locations = file
        .file_descriptor_proto()
        .source_code_info
        .iter()
        .flat_map(|info| &info.location);
    let text = locations
        .find(|location| location.path == path)
        .map_or("", |found| found.leading_comments());
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// In a request, every field is optional and no other is allowed.
pub fn request<'a>(members: impl IntoIterator<Item = &'a Field>) -> Value {
    let mut properties = json!({});
    for field in members {
        properties[&field.name] = of_field(field, true, &mut nested_request);
    }
    json!({ "type": "object", "properties": properties, "additionalProperties": false })
}

fn nested_request(kind: &MessageDescriptor) -> Value {
    let mut schema = request(&fields(kind));
    if resource::of(kind).is_some() {
        schema["properties"][resource::KEY] = json!({ "description": "Ignored." });
    }
    schema
}

/// In a response, every field is present and later releases may add more.
pub fn response(members: &[Field], generator: &mut SchemaGenerator) -> Value {
    let mut reference = |kind: &MessageDescriptor| reference(kind, generator);
    let mut properties = json!({});
    for field in members {
        let is_plain =
            field.proto.is_list() || matches!(field.form, Form::Bool | Form::Text | Form::Number);
        let is_nullable = field.proto.supports_presence() || !is_plain;
        properties[&field.name] = of_field(field, is_nullable, &mut reference);
    }

    let required = Vec::from_iter(members.iter().map(|field| &field.name));
    json!({ "type": "object", "properties": properties, "required": required })
}

/// Defines the schema of a message, with the fields of its resource, and refers to it.
pub fn reference(kind: &MessageDescriptor, generator: &mut SchemaGenerator) -> Value {
    let mut schema = response(&fields(kind), generator);
    if let Some(resource) = resource::of(kind) {
        for (name, property) in (resource.schema)(generator)["properties"]
            .as_object()
            .into_iter()
            .flatten()
        {
            if schema["properties"].get(name).is_none() {
                schema["properties"][name] = property.clone();
                schema["required"]
                    .as_array_mut()
                    .expect("a list")
                    .push(json!(name));
            }
        }
    }

    let name = format!("v1.{}", kind.name());
    generator.definitions_mut().insert(name.clone(), schema);
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

fn of_field(
    field: &Field,
    is_nullable: bool,
    of_message: &mut dyn FnMut(&MessageDescriptor) -> Value,
) -> Value {
    let like = |example: &str| json!({ "type": "string", "examples": [example] });
    let mut schema = match &field.form {
        Form::Bool => json!({ "type": "boolean" }),
        Form::Text => json!({ "type": "string" }),
        Form::EventLabel => {
            return json!({ "type": "string", "description": "`what`, for display." });
        }
        Form::Number if field.proto.kind() == Kind::Uint32 => {
            json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX })
        }
        Form::Number => json!({ "type": "integer", "minimum": 0 }),
        Form::Decimal => json!({ "type": "string", "pattern": "^[0-9]+$" }),
        Form::UnixMillis | Form::UnixSeconds | Form::ClusterTime => {
            json!({ "type": "string", "format": "date-time" })
        }
        Form::Address => like("2001:db8::5"),
        Form::Prefix => like("2001:db8:100::/56"),
        Form::Mac => like("02:00:5e:10:00:01"),
        Form::Duid | Form::Hex => like("0003000102005e100001"),
        Form::RelayOption => like("port-7"),
        Form::RemoteId => like("3561:port-7"),
        Form::Enum(names) => {
            json!({ "type": "string", "enum": Vec::from_iter(names.iter().map(|(_, name)| name)) })
        }
        Form::Message(message) => of_message(message),
    };

    if field.proto.is_list() {
        schema = json!({ "type": "array", "items": schema });
    }

    // A reference has no `type` to extend, and an `enum` would still exclude null.
    if is_nullable && (schema["type"].is_null() || schema["enum"].is_array()) {
        schema = json!({ "anyOf": [schema, { "type": "null" }] });
    } else if is_nullable {
        schema["type"] = json!([schema["type"], "null"]);
    }

    schema["description"] = description(field).into();
    schema
}

/// The field's comment, without what applies only to the wire form.
fn description(field: &Field) -> String {
    let edits: &[_] = match field.form {
        Form::Bool | Form::Text | Form::Number | Form::Decimal => {
            &[("Unset", "Null"), ("_unix_ms", "")]
        }
        Form::UnixMillis | Form::UnixSeconds | Form::ClusterTime => &[
            (", as Unix time in milliseconds", ""),
            (", in seconds of Unix time", ""),
            (", in milliseconds", ""),
            ("Unix time", "time"),
            ("cluster time", "time"),
            (". 0 ", ". Null "),
            ("2^64-1", NEVER),
        ],
        _ => &[
            (" (16 bytes)", ""),
            (" (16 bytes each)", ""),
            ("Empty matches", "The default matches"),
            (
                "Empty",
                if field.proto.is_list() {
                    "Empty"
                } else {
                    "Null"
                },
            ),
            ("Unset", "Null"),
            ("Unspecified", "Null"),
        ],
    };

    let text = comment(&field.proto.parent_file(), field.proto.path());
    edits
        .iter()
        .fold(text, |text, (old, new)| text.replace(old, new))
}
