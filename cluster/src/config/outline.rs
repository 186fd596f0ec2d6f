//! Which keys a reader knows, and what each holds, noted while it reads. The schema for editors follows from this. So
//! there is no second list of keys that could differ from what the reader takes.

/// What a key holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// `true` or `false`.
    Flag,
    /// A string.
    Text,
    /// One of these strings.
    Word([&'static str; 2]),
    /// A span of time, or this word.
    Span(Option<&'static str>),
    /// A whole number within bounds.
    Number(u64, u64),
    /// A whole number within bounds, or this word.
    NumberOr(&'static str, u64, u64),
    /// A part of one, such as 0.333. The least one, in thousandths.
    Thousandths(u32),
    /// An array of strings.
    Texts,
    /// A string, or an array of strings.
    TextOrTexts,
    /// A whole number within bounds, or an array of such numbers.
    NumberOrNumbers(u64, u64),
    /// A table.
    Table,
    /// An array of tables.
    Tables,
}

/// A key that the reader of a table knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KnownKey {
    pub(crate) key: &'static str,
    pub(crate) shape: Shape,
    /// Whether the table must have it.
    pub(crate) is_required: bool,
}

/// The keys of one table of a document.
#[derive(Clone, Debug)]
pub(crate) struct Outline {
    /// The table's path in the file, as `link[1].select[2]`.
    pub(crate) path: String,
    pub(crate) known: Vec<KnownKey>,
    /// Whether it may have other keys, too.
    pub(crate) is_open: bool,
}
