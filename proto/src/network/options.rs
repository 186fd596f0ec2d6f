//! Encoded option values, set on the network, a link, a pool, a class or a host (OP-05). [`crate::options`] defines
//! their formats.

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
    /// The code and, for Vendor Class and Vendor Opts, the enterprise number (OP-02). A value overrides those of
    /// lower precedence with the same key.
    #[must_use]
    pub fn key(&self) -> (u16, u32) {
        (self.code, crate::options::enterprise_of(self.code, &self.data).unwrap_or(0))
    }
}

/// The options of one scope, in file order.
pub type Options = Vec<OptionValue>;
