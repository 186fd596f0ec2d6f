//! An expression as it was read: tests, which are true or false, and values, which are octets.

use std::cmp::Ordering;
use std::ops::Range;

use super::pattern::Pattern;
use crate::words::Prefix;

#[derive(Debug, Clone)]
pub(super) enum Test {
    Not(Box<Test>),
    And(Vec<Test>),
    Or(Vec<Test>),
    /// With its place in the text.
    Atom(Box<Atom>, Range<usize>),
}

/// Two tests are equal wherever they stand.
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
    /// The client is a host.
    Known(bool),
    /// By the position of the class.
    Member(usize),
    Link(String),
    Pool(String),
    Exists(Path),
    /// With `each`, it holds if it does for any value that this path finds. [`Value::Instance`] stands for that value.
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
    /// As numbers. It holds if the order is one of these two.
    Order([Ordering; 2], Value),
    Within(Prefix),
    Matches(Pattern),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    Constant(Vec<u8>),
    /// Empty if the path finds nothing.
    Found(Path),
    Instance,
    Packet(PacketField),
    Concat(Vec<Value>),
    IfElse(Box<(Test, Value, Value)>),
    /// The second value is the empty constant if the function has no use for it.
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
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Function {
    /// Start, and length or all.
    Substring(i32, Option<i32>),
    /// The number of the field, from 1.
    Split(i32),
    Hexstring,
    Lowercase,
    Uppercase,
    AddressText,
    NumberText {
        octets: usize,
        is_signed: bool,
    },
    /// Two octets as a number, which has four.
    Widen,
    /// A domain name on the wire as text.
    NameText,
}

/// The way to some octets of a datagram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Path {
    pub(super) root: Root,
    pub(super) steps: Vec<Step>,
    pub(super) part: Part,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Root {
    Message,
    /// From 0 at the server, or from -1 at the client.
    Relay(i8),
    EachRelay,
}

/// One option among others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    /// The octets of the enclosing option that come before its options.
    pub(super) skip: usize,
    pub(super) code: u16,
    /// The number with which its data must begin.
    pub(super) enterprise: Option<u32>,
    /// Not only the first instance.
    pub(super) is_each: bool,
}

/// What is taken of the option, or of the relay's level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Data,
    Enterprise,
    /// One of the items that follow `skip` octets, or each.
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
    /// Whether it may find several values.
    pub(super) fn is_plural(&self) -> bool {
        self.root == Root::EachRelay
            || self.steps.iter().any(|step| step.is_each)
            || matches!(self.part, Part::Item { index: None, .. })
    }
}

impl Step {
    /// The first option with this code.
    pub(super) const fn first(code: u16) -> Self {
        Self { skip: 0, code, enterprise: None, is_each: false }
    }
}

impl Value {
    pub(super) fn call(function: Function, value: Self) -> Self {
        Self::Call(function, Box::new([value, Self::Constant(Vec::new())]))
    }
}
