//! Positions in one version of the configuration. They are meaningless in any other.

/// Position of a link in the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LinkAt(pub(super) usize);

/// Position of a relationship in the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RelationshipAt(pub(super) usize);
