//! What the frontends of each release understand.

/// A frontend ignores unknown Protobuf fields, so it would silently misread a newer network or host. The store
/// therefore refuses frontends below the level that its configuration needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FrontendLevel(pub u32);

impl FrontendLevel {
    /// Release 0.1.0: hosts with only a DUID and options, and classes with only field tests.
    pub const FIRST: Self = Self(0);
    /// Release 0.2.0: reservations (R10), and classes with expressions, preferences and limits.
    pub const SECOND: Self = Self(1);
    /// Release 0.3.0.
    pub const THIRD: Self = Self(2);
    /// Release 0.4.0: clients identified by line, and reserved prefixes without a link.
    pub const FOURTH: Self = Self(3);
    /// The release after 0.4.0: `urlencode()` in expressions, traces of a line, and records of unserved clients.
    pub const FIFTH: Self = Self(4);
    /// The level of this binary.
    pub const CURRENT: Self = Self::FIFTH;
}
