//! Validation errors, which identify the item and field in the network file.

/// The item that an error refers to, with its zero-based position in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Item {
    /// The file as a whole, or a global setting.
    Global,
    Link(usize),
    Pool(usize),
    Relationship(usize),
    Class(usize),
    Host(usize),
    /// An option that the operator defined.
    Definition(usize),
    Zone(usize),
    /// The `[auto]` section.
    Auto,
}

impl std::fmt::Display for Item {
    /// Formats the item as a field prefix with a one-based index, such as `pool[1].`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (table, index) = match self {
            Self::Global => return Ok(()),
            Self::Auto => return f.write_str("auto."),
            Self::Link(i) => ("link", i),
            Self::Pool(i) => ("pool", i),
            Self::Relationship(i) => ("relationship", i),
            Self::Class(i) => ("class", i),
            Self::Host(i) => ("host", i),
            Self::Definition(i) => ("option", i),
            Self::Zone(i) => ("zone", i),
        };
        write!(f, "{table}[{}].", index + 1)
    }
}

/// A validation error or warning.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{item}{field}: {message}")]
pub struct NetworkError {
    pub item: Item,
    /// The key name in the network file.
    pub field: &'static str,
    /// Zero-based index of the offending option, if any.
    pub option: Option<usize>,
    /// What is wrong and what to do.
    pub message: String,
}
