//! The JSON name and form of a Protobuf field, which follow from its type and our naming conventions.

use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

/// Stands for a time that never comes, since null means that there is none.
pub(super) const NEVER: &str = "9999-12-31T23:59:59Z";

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Form {
    Bool,
    Text,
    /// An event's stable name in today's words.
    EventLabel,
    Number,
    /// A number as a string, because it may exceed the 53 bits that JavaScript keeps.
    Decimal,
    UnixMillis,
    UnixSeconds,
    ClusterTime,
    Address,
    Prefix,
    Mac,
    Duid,
    /// Printable text, or hex after `0x`.
    RelayOption,
    /// An enterprise number, a colon and a [`Form::RelayOption`].
    RemoteId,
    Hex,
    /// The values' numbers and names.
    Enum(Vec<(i32, String)>),
    Message(MessageDescriptor),
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) form: Form,
    pub(super) proto: FieldDescriptor,
}

/// The fields that appear in JSON.
pub(super) fn fields(message: &MessageDescriptor) -> Vec<Field> {
    let is_internal = |field: &FieldDescriptor| match field.name() {
        "cluster_time_ms" => true,
        "link" | "pool" => field.kind() == Kind::Uint32,
        // Superseded by `unix_ms`.
        "at_ms" => message.get_field_by_name("unix_ms").is_some(),
        _ => false,
    };
    let field = |proto| {
        let form = form(&proto);
        Field { name: name(&proto, &form).to_owned(), form, proto }
    };
    let what = message.get_field_by_name("what").filter(|_| message.name() == "EventInfo");
    let label = what.map(|proto| Field { name: "label".to_owned(), form: Form::EventLabel, proto });
    message.fields().filter(|field| !is_internal(field)).map(field).chain(label).collect()
}

fn name<'a>(field: &'a FieldDescriptor, form: &Form) -> &'a str {
    match (field.name(), form) {
        ("link_name", _) => "link",
        ("unix_ms", _) => "time",
        (name, Form::UnixMillis | Form::UnixSeconds | Form::ClusterTime) => {
            name.trim_end_matches("_ms").trim_end_matches("_secs").trim_end_matches("_unix")
        }
        (name, _) => name,
    }
}

fn form(field: &FieldDescriptor) -> Form {
    let name = field.name();
    let ends = |endings: &[&str]| endings.iter().any(|ending| name.ends_with(ending));
    match field.kind() {
        Kind::Bool => Form::Bool,
        Kind::String => Form::Text,
        Kind::Enum(values) => Form::Enum(enum_names(&values)),
        Kind::Message(message) if message.name() == "Prefix" => Form::Prefix,
        Kind::Message(message) => Form::Message(message),
        Kind::Bytes => match name {
            "slots" | "granted" | "closed" | "free" => Form::Decimal,
            "mac" | "link_layer" | "hardware_address" => Form::Mac,
            "interface_id" | "subscriber_id" => Form::RelayOption,
            "remote_id" => Form::RemoteId,
            _ if ends(&["address", "addresses", "first", "last", "relay", "peer"]) => Form::Address,
            _ if ends(&["duid"]) => Form::Duid,
            _ => Form::Hex,
        },
        Kind::Uint64 if name == "id" || ends(&["_id", "client_interface", "handover_from"]) => Form::Decimal,
        _ if ends(&["unix_ms"]) => Form::UnixMillis,
        _ if ends(&["unix_secs"]) => Form::UnixSeconds,
        // Its `at_ms` is on the frontend's own clock.
        _ if field.parent_message().name() == "FrontendActivity" => Form::Number,
        _ if ends(&["at_ms", "since_ms", "until_ms", "first_ms", "last_ms"]) => Form::ClusterTime,
        _ => Form::Number,
    }
}

/// `LEASE_STATE_ACTIVE` becomes `active`.
fn enum_names(values: &EnumDescriptor) -> Vec<(i32, String)> {
    let prefix_words = values.name().matches(char::is_uppercase).count();
    let short = |name: &str| name.splitn(prefix_words + 1, '_').last().unwrap_or(name).to_lowercase();
    let names = values.values().map(|value| (value.number(), short(value.name())));
    names.filter(|(_, name)| name != "unspecified").collect()
}
