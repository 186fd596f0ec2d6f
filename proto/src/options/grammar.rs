//! The type grammar: what the data of an option looks like, for the catalogue and for options that operators define.
//!
//! Owns the types, and reads them from text. Refuses types whose data could not be decoded: a field without a fixed or
//! stated length must be the last one in its record. Knows no values. `docs/reference/options.md` explains it; in short:
//!
//! ```text
//! type = item *("," item) ["," "[" item *("," item) "]"]   a record; what is in [] may be left out as a whole
//! item = [name ":"] part ["*" / "+"]                       * any number of it, + at least one
//! part = "u8" / "u16" / "u32" ["(" min ".." max ")"] / "bool" / "empty" / "address" / "ipv4" / "prefix" / "prefix4"
//!      / "name" / "string" / "opaque" / "len8(" type ")" / "len16(" type ")" / "(" type ")"
//!      / ["one"] "{" [sub *("," sub)] "}"                  sub-options by code
//! sub  = code name ["!" / "*" / "+"] ":" item              ! exactly one, * any, + at least one, else at most one
//! ```

mod reader;

/// How deep types may be nested in brackets. This protects the stack.
const DEPTH_MAX: usize = 8;
/// The longest text of a type, in octets.
const TEXT_LEN_MAX: usize = 1000;

/// The form of a piece of data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Type {
    /// A number in network order.
    Unsigned {
        /// 1, 2 or 4 octets.
        octets: usize,
        /// The smallest allowed value.
        min: u32,
        /// The largest allowed value.
        max: u32,
    },
    /// One octet, 0 or 1.
    Bool,
    /// No data at all.
    Empty,
    /// An IPv6 address.
    Address,
    /// An IPv4 address.
    Ipv4,
    /// An IPv6 prefix: its length in one octet, then as many octets as are needed for that many bits (RFC 7598 §4.1).
    Prefix,
    /// An IPv4 prefix: its length in one octet, then four octets (RFC 7598 §4.1).
    Prefix4,
    /// A domain name, uncompressed (RFC 9915 §10).
    Name,
    /// Text in UTF-8, at least one octet and no NUL (SV-114).
    String,
    /// Octets.
    Opaque,
    /// Several values of one type, one after the other.
    List {
        /// The type of each.
        item: Box<Type>,
        /// Whether there must be at least one.
        some: bool,
    },
    /// A length in 1 or 2 octets, then as many octets of data.
    Sized {
        /// The number of octets of the length.
        octets: usize,
        /// The type of the data that follows.
        inner: Box<Type>,
    },
    /// Fields one after the other.
    Record {
        /// The fields; all have names, or none has.
        fields: Vec<Field>,
        /// How many fields must be there. The others can only be left out together.
        required: usize,
    },
    /// Options inside this one, in the order of their codes. Each has a code and a length of two octets.
    SubOptions {
        /// The known sub-options, in the order of their codes. Others may occur as well.
        known: Vec<SubOption>,
        /// Whether exactly one known sub-option must be there, and no other.
        one: bool,
    },
}

/// A field of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    /// Its name.
    pub name: Option<String>,
    /// Its type.
    pub ty: Type,
}

/// An option inside another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubOption {
    /// Its code inside the enclosing option.
    pub code: u16,
    /// Its name.
    pub name: String,
    /// How often it may occur.
    pub count: Count,
    /// The type of its data.
    pub ty: Type,
}

/// How often a sub-option may occur.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Count {
    /// Once or not at all.
    AtMostOne,
    /// Exactly once.
    One,
    /// Any number of times.
    Any,
    /// At least once.
    Some,
}

impl SubOption {
    /// The sub-option of a code. Uses a binary search, since an operator may have defined many.
    pub(super) fn by_code(known: &[Self], code: u16) -> Option<&Self> {
        known.binary_search_by_key(&code, |sub| sub.code).ok().map(|at| &known[at])
    }
}

impl Count {
    /// Whether the values are written as an array.
    #[must_use]
    pub fn is_list(self) -> bool {
        matches!(self, Self::Any | Self::Some)
    }

    /// Whether there must be at least one.
    #[must_use]
    pub fn is_required(self) -> bool {
        matches!(self, Self::One | Self::Some)
    }
}

impl Type {
    /// Reads a type.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > TEXT_LEN_MAX {
            return Err(format!("is longer than {TEXT_LEN_MAX} bytes"));
        }
        let ty = reader::read(text)?;
        ty.check()?;
        Ok(ty)
    }

    /// Whether its data does not show where it ends, so that it takes everything that is left.
    fn is_open(&self) -> bool {
        match self {
            Self::String | Self::Opaque | Self::List { .. } | Self::SubOptions { .. } => true,
            Self::Record { fields, required } => {
                *required < fields.len() || fields.iter().any(|field| field.ty.is_open())
            }
            _ => false,
        }
    }

    /// Whether its data may have no octets.
    fn may_be_empty(&self) -> bool {
        match self {
            Self::Empty | Self::Opaque | Self::SubOptions { one: false, .. } => true,
            Self::List { some, .. } => !some,
            Self::Record { fields, required } => {
                fields[..*required].iter().all(|field| field.ty.may_be_empty())
            }
            _ => false,
        }
    }

    /// Refuses a type whose data could not be decoded.
    fn check(&self) -> Result<(), String> {
        match self {
            Self::List { item, .. } => {
                if item.is_open() {
                    let remedy = "add a length prefix, as in len16(string)*";
                    return Err(format!("variable-length list items cannot be separated; {remedy}"));
                }
                if item.may_be_empty() {
                    return Err("list items must be at least one byte long".to_owned());
                }
                item.check()
            }
            Self::Sized { inner, .. } => inner.check(),
            Self::Record { fields, required } => check_record(fields, *required),
            Self::SubOptions { known, one } => {
                if *one && known.is_empty() {
                    return Err("`one{}` needs at least one sub-option".to_owned());
                }
                for (i, sub) in known.iter().enumerate() {
                    if let Some(other) =
                        known[..i].iter().find(|other| other.code == sub.code || other.name == sub.name)
                    {
                        return Err(format!(
                            "sub-options {} `{}` and {} `{}` conflict; codes and names must be unique",
                            other.code, other.name, sub.code, sub.name
                        ));
                    }
                    sub.ty.check()?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

fn check_record(fields: &[Field], required: usize) -> Result<(), String> {
    let named = fields.iter().filter(|field| field.name.is_some()).count();
    if named != 0 && named != fields.len() {
        return Err("a record cannot mix named and unnamed fields".to_owned());
    }
    for (i, field) in fields.iter().enumerate() {
        if field.ty.is_open() && (i + 1 < fields.len()) {
            return Err(
                "a variable-length field must come last or be wrapped in len8() or len16()".to_owned()
            );
        }
        if let Some(name) = field.name.as_ref().filter(|_| fields[..i].iter().any(|f| f.name == field.name)) {
            return Err(format!("duplicate field name `{name}`"));
        }
        field.ty.check()?;
    }
    if required < fields.len() && fields[required..].iter().all(|field| field.ty.may_be_empty()) {
        return Err(
            "the optional part in [] must be at least one byte long, so that its presence can be detected"
                .to_owned(),
        );
    }
    Ok(())
}
