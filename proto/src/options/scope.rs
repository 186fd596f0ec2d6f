//! Encoded option values, set on the network, a link, a pool, a class or a host (OP-05).

use super::catalogue::enterprise_of;
use crate::v1;

/// One instance of an option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OptionValue {
    pub code: u16,
    /// Its data, without code and length.
    pub data: Vec<u8>,
    /// Whether it is sent even to clients that do not ask for it (SV-202).
    pub forced: bool,
}

impl OptionValue {
    /// `None` if the code is out of range.
    pub(crate) fn from_wire(raw: &v1::DhcpOption) -> Option<Self> {
        Some(Self { code: u16::try_from(raw.code).ok()?, data: raw.data.clone(), forced: raw.forced })
    }

    /// The code and, for Vendor Class and Vendor Opts, the enterprise number (OP-02). A value overrides those of
    /// lower precedence with the same key.
    #[must_use]
    pub fn key(&self) -> (u16, u32) {
        (self.code, enterprise_of(self.code, &self.data).unwrap_or(0))
    }
}

/// The options of one scope, in file order.
pub type Options = Vec<OptionValue>;

/// Converts a scope's stored options without validating them.
pub(crate) fn stored_options(raw: Option<&v1::DhcpOptions>) -> Options {
    raw.map(|raw| raw.options.as_slice())
        .unwrap_or_default()
        .iter()
        .filter_map(OptionValue::from_wire)
        .collect()
}
