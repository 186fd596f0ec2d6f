//! The grammar of option data types, for built-in and operator-defined options.
//!
//! A type is rejected if its data could not be decoded: a field without a fixed or stated length must be the last one
//! in its record. `docs/reference/options.md` explains the grammar; in short:
//!
//! ```text
//! type = item *("," item) ["," "[" item *("," item) "]"]   a record; what is in [] may be left out as a whole
//! item = [name ":"] part ["*" / "+"]                       * any number of it, + at least one
//! part = ("u" / "i") ("8" / "16" / "32") ["(" min ".." max ")"]
//!      / "bool" / "empty" / "address" / "ipv4" / "prefix" / "prefix4"
//!      / "name" / "string" / "opaque" / "len8(" type ")" / "len16(" type ")" / "(" type ")"
//!      / ["one"] "{" [sub *("," sub)] "}"                  sub-options by code
//! sub  = code name ["!" / "*" / "+"] ":" item              ! exactly one, * any, + at least one, else at most one
//! ```

mod error;
mod parser;

pub use error::TypeError;

/// The wire format of option data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Type {
    /// A number in network order, in two's complement if it is signed.
    Integer {
        /// 1, 2 or 4 bytes.
        width: usize,
        signed: bool,
        min: i64,
        max: i64,
    },
    /// One byte, 0 or 1.
    Bool,
    /// No data at all.
    Empty,
    /// An IPv6 address.
    Address,
    /// An IPv4 address.
    Ipv4,
    /// An IPv6 prefix: a length byte, then only the bytes needed for that many bits (RFC 7598 §4.1).
    Prefix,
    /// An IPv4 prefix: a length byte, then four bytes (RFC 7598 §4.1).
    Prefix4,
    /// A domain name, uncompressed (RFC 9915 §10).
    Name,
    /// Non-empty UTF-8 without NUL (SV-114).
    String,
    /// Arbitrary bytes.
    Opaque,
    /// Concatenated values of one type.
    List { item: Box<Type>, non_empty: bool },
    /// Length-prefixed data.
    Sized {
        /// Size of the length prefix: 1 or 2 bytes.
        width: usize,
        inner: Box<Type>,
    },
    /// Concatenated fields.
    Record {
        /// Either all named or all unnamed.
        fields: Vec<Field>,
        /// Number of leading required fields. The rest may be omitted only as a group.
        required: usize,
    },
    /// Nested options in code order, each with a two-byte code and length.
    SubOptions {
        /// The known sub-options, in the order of their codes. Others may occur as well.
        known: Vec<SubOption>,
        /// Require exactly one known sub-option and allow no others.
        exactly_one: bool,
    },
}

/// A field of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    pub name: Option<String>,
    pub ty: Type,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubOption {
    /// Its code inside the enclosing option.
    pub code: u16,
    pub name: String,
    pub count: Count,
    pub ty: Type,
}

/// How often a sub-option may occur.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Count {
    AtMostOne,
    One,
    Any,
    AtLeastOne,
}

impl SubOption {
    /// Finds a sub-option by binary search, because there may be many custom ones.
    pub(super) fn by_code(known: &[Self], code: u16) -> Option<&Self> {
        known
            .binary_search_by_key(&code, |sub| sub.code)
            .ok()
            .map(|at| &known[at])
    }
}

impl Count {
    /// Whether the values are written as an array.
    #[must_use]
    pub fn is_list(self) -> bool {
        matches!(self, Self::Any | Self::AtLeastOne)
    }

    /// Whether there must be at least one.
    #[must_use]
    pub fn is_required(self) -> bool {
        matches!(self, Self::One | Self::AtLeastOne)
    }
}

impl Type {
    /// Whether the data has no delimited end, and so consumes all remaining input.
    fn is_open_ended(&self) -> bool {
        match self {
            Self::String | Self::Opaque | Self::List { .. } | Self::SubOptions { .. } => true,
            Self::Record { fields, required } => {
                *required < fields.len() || fields.iter().any(|field| field.ty.is_open_ended())
            }
            _ => false,
        }
    }

    fn may_be_empty(&self) -> bool {
        match self {
            Self::Empty
            | Self::Opaque
            | Self::SubOptions {
                exactly_one: false, ..
            } => true,
            Self::List { non_empty, .. } => !non_empty,
            Self::Record { fields, required } => fields[..*required]
                .iter()
                .all(|field| field.ty.may_be_empty()),
            _ => false,
        }
    }

    /// Refuses a type whose data could not be decoded.
    fn check(&self) -> Result<(), TypeError> {
        match self {
            Self::List { item, .. } => {
                if item.is_open_ended() {
                    return Err(TypeError::OpenEndedItem);
                }
                if item.may_be_empty() {
                    return Err(TypeError::EmptyItem);
                }
                item.check()
            }
            Self::Sized { inner, .. } => inner.check(),
            Self::Record { fields, required } => check_record(fields, *required),
            Self::SubOptions { known, exactly_one } => {
                if *exactly_one && known.is_empty() {
                    return Err(TypeError::NoAlternatives);
                }
                for (i, sub) in known.iter().enumerate() {
                    if let Some(other) = known[..i]
                        .iter()
                        .find(|other| other.code == sub.code || other.name == sub.name)
                    {
                        return Err(TypeError::ConflictingSubOptions {
                            first_code: other.code,
                            first_name: other.name.clone(),
                            code: sub.code,
                            name: sub.name.clone(),
                        });
                    }
                    sub.ty.check()?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

fn check_record(fields: &[Field], required: usize) -> Result<(), TypeError> {
    let named = fields.iter().filter(|field| field.name.is_some()).count();
    if named != 0 && named != fields.len() {
        return Err(TypeError::MixedFields);
    }

    for (i, field) in fields.iter().enumerate() {
        if field.ty.is_open_ended() && (i + 1 < fields.len()) {
            return Err(TypeError::OpenEndedField);
        }
        if let Some(name) = &field.name
            && fields[..i].iter().any(|f| f.name == field.name)
        {
            return Err(TypeError::DuplicateField(name.clone()));
        }
        field.ty.check()?;
    }

    if required < fields.len()
        && fields[required..]
            .iter()
            .all(|field| field.ty.may_be_empty())
    {
        return Err(TypeError::EmptyOptionalPart);
    }
    Ok(())
}
