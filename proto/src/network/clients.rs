//! The items by which the configuration tells clients apart: classes, and selectors of links (SV-153,
//! SV-157).
//!
//! All values are opaque and compared octet by octet. Does not know messages: the frontend reads the fields.

use super::{ClientField, Options};
use crate::lifetimes::LifetimeWish;

/// A test that is true if the field has one of the values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientTest {
    /// The field. If several relays have filled it in, the one next to the client counts.
    pub field: ClientField,
    /// The values, of which one must match.
    pub values: Vec<Vec<u8>>,
}

/// A class of clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Class {
    /// Its name.
    pub name: String,
    /// The tests, which must all be true. Without any, only hosts that name the class are members.
    pub tests: Vec<ClientTest>,
    /// Options for members of the class (OP-05).
    pub options: Options,
    /// Lifetimes for members of the class, within the bounds of the pool.
    pub lifetimes: LifetimeWish,
    /// Whether members get no answer (SEC-10).
    pub drop: bool,
}

/// Selects a link by what one relay says. A field that is not given matches anything.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LinkSelector {
    /// The source address of the relay.
    pub relay: Option<u128>,
    /// The relay's DUID.
    pub relay_id: Option<Vec<u8>>,
    /// Interface-Id.
    pub interface_id: Option<Vec<u8>>,
    /// Remote-Id with its enterprise number.
    pub remote_id: Option<Vec<u8>>,
    /// Subscriber-Id.
    pub subscriber_id: Option<Vec<u8>>,
}
