//! The keys and types that a reader declares while parsing. The JSON Schema is generated from them, so it cannot
//! diverge from the parser.

/// The type of a key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Flag,
    Text,
    /// One of these strings.
    Choice([&'static str; 2]),
    /// A duration, or the given keyword.
    Duration(Option<&'static str>),
    /// An integer within bounds.
    Number(u64, u64),
    /// An integer within bounds, or the given keyword.
    NumberOr(&'static str, u64, u64),
    /// A fraction such as 0.333, with its minimum in thousandths.
    Thousandths(u32),
    /// A fraction above 0, or a duration.
    FractionOrDuration,
    /// An array of strings.
    Texts,
    /// A string, or an array of strings.
    TextOrTexts,
    /// An integer within bounds, or an array of them.
    NumberOrNumbers(u64, u64),
    Table,
    /// An array of tables.
    Tables,
}

/// A key declared by a table's reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KnownKey {
    pub(crate) key: &'static str,
    pub(crate) shape: Shape,
    pub(crate) is_required: bool,
}

/// The keys of one table of a document.
#[derive(Clone, Debug)]
pub(crate) struct Outline {
    /// The table's path in the file, as `link[1].select[2]`.
    pub(crate) path: String,
    pub(crate) known: Vec<KnownKey>,
    /// Whether undeclared keys are allowed.
    pub(crate) is_open: bool,
}
