//! The expression syntax tree. Tests evaluate to booleans and values to byte strings.

use std::cmp::Ordering;
use std::ops::Range;

use super::pattern::Pattern;
use leasehold_proto::types::Prefix;

/// A parsed boolean expression.
#[derive(Debug, Clone)]
pub struct Expression {
    pub(super) text: String,
    pub(super) test: Test,
    pub uses: Uses,
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Expression {}

/// An expression that yields a value, such as a client's name.
#[derive(Debug, Clone, PartialEq)]
pub struct ValueExpression(pub(super) Value);

impl Eq for ValueExpression {}

/// An expression's size and the configuration items that it references.
#[derive(Debug, Clone, Default)]
pub struct Uses {
    /// Number of terms.
    pub size: usize,
    /// Indexes of the classes referenced by `member()`.
    pub classes: Vec<usize>,
    /// The names in `link()`.
    pub links: Vec<String>,
    /// The names in `pool()`.
    pub pools: Vec<String>,
    /// Whether it reads `mac`, which a frontend may have to look up.
    pub mac: bool,
}

#[derive(Debug, Clone)]
pub(super) enum Test {
    Not(Box<Test>),
    And(Vec<Test>),
    Or(Vec<Test>),
    /// An atom and its source range.
    Atom(Box<Atom>, Range<usize>),
}

/// Ignores source ranges.
impl PartialEq for Test {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Not(one), Self::Not(other)) => one == other,
            (Self::And(one), Self::And(other)) | (Self::Or(one), Self::Or(other)) => one == other,
            (Self::Atom(one, _), Self::Atom(other, _)) => one == other,
            _ => false,
        }
    }
}

/// A test without `and`, `or` and `not`.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Atom {
    Always,
    /// Whether the client has a host reservation.
    Known(bool),
    /// Membership of the class with this index.
    Member(usize),
    Link(String),
    Pool(String),
    Exists(Path),
    /// With `each`, true if any value on that path matches. [`Value::Instance`] refers to that value.
    Compare {
        value: Value,
        with: Comparison,
        each: Option<Path>,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Comparison {
    Equal(Value),
    Unequal(Value),
    /// Numeric comparison, true for either of these orderings.
    Order([Ordering; 2], Value),
    Within(Prefix),
    Matches(Pattern),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    Constant(Vec<u8>),
    /// Empty if the path finds nothing.
    Path(Path),
    Instance,
    Packet(PacketField),
    Concat(Vec<Value>),
    IfElse(Box<(Test, Value, Value)>),
    /// Unary functions have an empty constant as their second argument.
    Call(Function, Box<[Value; 2]>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PacketField {
    Interface,
    Source,
    Destination,
    Length,
    MessageType,
    TransactionId,
    Mac,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Function {
    /// Start and length. `None` means `all`.
    Substring(i32, Option<i32>),
    /// One-based field number.
    Split(i32),
    Hexstring,
    Lowercase,
    Uppercase,
    UrlEncode,
    AddressText,
    NumberText {
        bytes: usize,
        is_signed: bool,
    },
    /// Zero-extends two bytes to a four-byte number.
    Widen,
    /// Converts a wire-format domain name to text.
    NameText,
}

/// Selects bytes within a datagram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Path {
    pub(super) root: Root,
    pub(super) steps: Vec<Step>,
    pub(super) part: Part,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Root {
    Message,
    /// 0 is closest to the server, -1 is closest to the client.
    Relay(i8),
    EachRelay,
}

/// Selects an option at one nesting level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    /// Byte offset of the sub-options in the enclosing option.
    pub(super) skip: usize,
    pub(super) code: u16,
    /// Enterprise number that the data must start with.
    pub(super) enterprise: Option<u32>,
    /// Select every instance instead of the first.
    pub(super) is_wildcard: bool,
}

/// The field to extract from the option or relay message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Data,
    Enterprise,
    /// A length-prefixed item in the list at offset `skip`, or every item if `index` is `None`.
    Item {
        skip: usize,
        index: Option<u8>,
    },
    Duid(DuidPart),
    /// The name in Client FQDN.
    Name,
    LinkAddress,
    PeerAddress,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DuidPart {
    Type,
    HardwareType,
    Time,
    LinkLayer,
    Enterprise,
    Identifier,
}

impl Path {
    /// Whether the path can select several values.
    pub(super) fn has_wildcard(&self) -> bool {
        self.root == Root::EachRelay
            || self.steps.iter().any(|step| step.is_wildcard)
            || matches!(self.part, Part::Item { index: None, .. })
    }
}

impl Step {
    /// The first option with this code.
    pub(super) const fn first(code: u16) -> Self {
        Self {
            skip: 0,
            code,
            enterprise: None,
            is_wildcard: false,
        }
    }
}

impl Value {
    pub(super) fn call(function: Function, value: Self) -> Self {
        Self::Call(function, Box::new([value, Self::Constant(Vec::new())]))
    }
}
