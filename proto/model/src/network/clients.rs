//! Client classes and link selectors (SV-153, SV-157). Values are opaque and compared byte for byte.

use crate::expression::Expression;
use crate::options::Options;
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::v1;
use leasehold_proto::v1::ClientField;

/// A test that is true if the field has one of the values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientTest {
    /// If several relays set the field, the one closest to the client wins.
    pub field: ClientField,
    /// The values, of which one must match.
    pub values: Vec<Vec<u8>>,
}

/// A class of clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Class {
    pub name: String,
    /// The tests, which must all be true.
    pub tests: Vec<ClientTest>,
    /// An expression that must be true as well.
    pub expression: Option<Expression>,
    /// Whether the expression depends on `pool()`, directly or through another class. If so, it is evaluated after
    /// leases are chosen.
    pub needs_pools: bool,
    /// Options for members of the class (OP-05).
    pub options: Options,
    /// Lifetimes for members of the class, within the bounds of the pool.
    pub lifetimes: LifetimeHint,
    /// Whether members get no answer (SEC-10).
    pub drop: bool,
    /// The value of the Preference option for members (SV-306).
    pub preference: Option<u8>,
    /// Overrides the link's limits for members.
    pub limits: Option<v1::Limits>,
}

impl Class {
    /// If false, only host reservations that list the class are members.
    #[must_use]
    pub const fn has_test(&self) -> bool {
        !self.tests.is_empty() || self.expression.is_some()
    }
}

/// Selects a link by one relay's data. Unset fields match anything.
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
