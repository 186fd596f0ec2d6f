//! A lease event and its JSON form. Field names are stable.

use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_store_formats::history::ChangeView;
use leasehold_store_formats::lease::ClientLease;
use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventType {
    Assigned,
    Renewed,
    Released,
    Expired,
    Declined,
}

impl EventType {
    pub const ALL: [Self; 5] = [
        Self::Assigned,
        Self::Renewed,
        Self::Released,
        Self::Expired,
        Self::Declined,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Assigned => "assigned",
            Self::Renewed => "renewed",
            Self::Released => "released",
            Self::Expired => "expired",
            Self::Declined => "declined",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Event {
    /// The same in every attempt, on every node.
    pub id: String,
    pub kind: EventType,
    /// A renewal answers a Request.
    pub is_requested: bool,
    pub change: v1::Change,
    /// The lease after the event.
    pub lease: v1::LeaseInfo,
    /// The client's DNS name, or empty.
    pub name: String,
    /// The name is a host's `hostname`.
    pub has_reserved_name: bool,
    pub link_id: u32,
    pub preferred_lifetime_secs: u32,
    pub valid_lifetime_secs: u32,
    /// Set for an accounting hook.
    pub accounting: Option<Box<Accounting>>,
}

/// The contents of an accounting record.
#[derive(Clone, Debug)]
pub struct Accounting {
    pub session: v1::AccountingSession,
    pub change: v1::ChangeKind,
    /// The event starts the session.
    pub is_start: bool,
    pub unix_ms: u64,
    pub prefix: Prefix,
    /// The client, as far as its lease describes it.
    pub client: v1::HostQuery,
}

impl Event {
    /// The envelope of Standard Webhooks around the fields of the lease history.
    pub(crate) fn payload(&self) -> Value {
        let change = ChangeView::from(&self.change);
        let lease = ClientLease::from(&self.lease);

        let mut data = json!(change.holder);
        data["mac"] = json!(lease.mac);
        data["name"] = json!(Some(&self.name).filter(|name| !name.is_empty()));
        data["since"] = json!(change.since);
        data["until"] = json!(change.until);
        data["preferred_lifetime_secs"] = json!(self.preferred_lifetime_secs);
        data["valid_lifetime_secs"] = json!(self.valid_lifetime_secs);
        data["frontend"] = json!(change.frontend);
        data["resource"] = json!(lease);

        let kind = format!("lease.{}", self.kind.name());
        let timestamp = change.made_at.or(change.at);
        json!({ "id": self.id, "type": kind, "timestamp": timestamp, "data": data })
    }
}

pub(crate) fn colon_hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect::<Vec<_>>()
        .join(":")
}

/// Formats a field as an environment variable's value, which cannot contain NUL and should be one line.
pub(crate) fn plain_text(field: &Value) -> String {
    match field {
        Value::Null => String::new(),
        Value::String(text) => text.replace(char::is_control, "\u{fffd}"),
        other => other.to_string(),
    }
}
