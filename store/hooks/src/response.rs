//! What an outside system says about a client.

use leasehold_proto::v1;

#[derive(Debug, PartialEq)]
pub enum Response {
    /// A host in the notation of the HTTP API.
    Json(Vec<u8>),
    /// A host without a name or identifiers.
    Host(Box<v1::Host>),
    /// With the system's message, which may be empty.
    Refused(String),
    /// The RADIUS user with this name has reached its limit of sessions.
    LoggedIn(Vec<u8>),
    Unknown,
    Invalid(String),
}
