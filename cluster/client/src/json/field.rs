//! The JSON name and form of a Protobuf field.

use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::forms;

/// Stands for a time that never comes, since null means that there is none.
pub const NEVER: &str = "9999-12-31T23:59:59Z";

#[derive(Clone, Debug, PartialEq)]
pub enum Form {
    Bool,
    Text,
    /// The words that are displayed for an event's stable name.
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
pub struct Field {
    pub name: String,
    pub form: Form,
    pub proto: FieldDescriptor,
}

/// The fields that appear in JSON.
pub fn fields(message: &MessageDescriptor) -> Vec<Field> {
    let mut shown = Vec::new();
    for proto in message.fields() {
        if is_in(forms::HIDDEN, &proto) {
            continue;
        }
        let form = form(&proto);
        shown.push(Field {
            name: name(&proto, &form).to_owned(),
            form,
            proto,
        });
    }

    // An event's `what` appears a second time, in words for display.
    if message.name() == "EventInfo"
        && let Some(proto) = message.get_field_by_name("what")
    {
        shown.push(Field {
            name: "label".to_owned(),
            form: Form::EventLabel,
            proto,
        });
    }
    shown
}

fn name<'a>(field: &'a FieldDescriptor, form: &Form) -> &'a str {
    match (field.name(), form) {
        ("link_name", _) => "link",
        ("unix_ms", _) => "time",
        (name, Form::UnixMillis | Form::UnixSeconds | Form::ClusterTime) => name
            .trim_end_matches("_ms")
            .trim_end_matches("_secs")
            .trim_end_matches("_unix"),
        (name, _) => name,
    }
}

fn is_in(declared: &[&str], field: &FieldDescriptor) -> bool {
    field
        .full_name()
        .strip_prefix("leasehold.v1.")
        .is_some_and(|name| declared.contains(&name))
}

fn form(field: &FieldDescriptor) -> Form {
    match field.kind() {
        Kind::Bool => return Form::Bool,
        Kind::String => return Form::Text,
        Kind::Enum(values) => return Form::Enum(enum_names(&values)),
        Kind::Message(message) if message.name() == "Prefix" => return Form::Prefix,
        Kind::Message(message) => return Form::Message(message),
        _ => {}
    }

    for (declared, form) in [
        (forms::ADDRESS, Form::Address),
        (forms::CLUSTER_TIME, Form::ClusterTime),
        (forms::DECIMAL, Form::Decimal),
        (forms::DUID, Form::Duid),
        (forms::HEX, Form::Hex),
        (forms::MAC, Form::Mac),
        (forms::RELAY_OPTION, Form::RelayOption),
        (forms::REMOTE_ID, Form::RemoteId),
        (forms::UNIX_MILLIS, Form::UnixMillis),
        (forms::UNIX_SECONDS, Form::UnixSeconds),
    ] {
        if is_in(declared, field) {
            return form;
        }
    }

    // Building the OpenAPI document visits every field, so this fails at the start.
    assert!(
        field.kind() != Kind::Bytes,
        "declare {} in json/forms.rs",
        field.full_name()
    );
    Form::Number
}

/// `LEASE_STATE_ACTIVE` becomes `active`.
fn enum_names(values: &EnumDescriptor) -> Vec<(i32, String)> {
    let prefix_words = values.name().matches(char::is_uppercase).count();

    let mut names = Vec::new();
    for value in values.values() {
        let words = value.name().splitn(prefix_words + 1, '_');
        let name = words.last().unwrap_or(value.name()).to_lowercase();
        if name != "unspecified" {
            names.push((value.number(), name));
        }
    }
    names
}
