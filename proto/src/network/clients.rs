//! The items by which the configuration tells clients apart: classes, and selectors of links (SV-153,
//! SV-157).
//!
//! All values are opaque and compared octet by octet. Does not know messages: the frontend reads the fields.

use super::{ClientField, Options};
use crate::expression::Expression;
use crate::lifetimes::LifetimeWish;
use crate::v1;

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
    /// The tests, which must all be true.
    pub tests: Vec<ClientTest>,
    /// An expression that must be true as well.
    pub expression: Option<Expression>,
    /// Whether the expression asks for a pool, itself or through another class. It is judged once the leases are chosen.
    pub needs_pools: bool,
    /// Options for members of the class (OP-05).
    pub options: Options,
    /// Lifetimes for members of the class, within the bounds of the pool.
    pub lifetimes: LifetimeWish,
    /// Whether members get no answer (SEC-10).
    pub drop: bool,
    /// The value of the Preference option for members (SV-306).
    pub preference: Option<u8>,
    /// What takes the place of the link's limits for members.
    pub limits: Option<v1::Limits>,
}

impl Class {
    /// Whether any client can be a member, and not only hosts that name the class.
    #[must_use]
    pub const fn has_test(&self) -> bool {
        !self.tests.is_empty() || self.expression.is_some()
    }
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
