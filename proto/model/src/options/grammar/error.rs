//! Errors in type expressions.

/// A type expression that is malformed, or whose data could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TypeError {
    #[error("is longer than {max} bytes")]
    TooLong { max: usize },
    #[error("brackets are nested more than {max} levels deep")]
    TooDeep { max: usize },
    #[error("syntax error at `{rest}`")]
    Syntax { rest: String },
    #[error("unexpected end of type")]
    UnexpectedEnd,
    #[error(
        "unknown type `{0}`; the supported types are u8, u16, u32, i8, i16, i32, bool, empty, address, ipv4, \
         prefix, prefix4, name, string, opaque, len8(), len16(), (), {{}} and one{{}}"
    )]
    UnknownType(String),
    #[error("number `{0}` is too large")]
    NumberTooLarge(String),
    #[error("invalid bounds {min}..{max} for a {width}-byte integer")]
    InvalidBounds { min: i64, max: i64, width: usize },
    #[error("code {0} exceeds the maximum of 65535")]
    CodeTooLarge(u32),
    #[error(
        "variable-length list items cannot be separated; add a length prefix, as in len16(string)*"
    )]
    OpenEndedItem,
    #[error("list items must be at least one byte long")]
    EmptyItem,
    #[error("`one{{}}` needs at least one sub-option")]
    NoAlternatives,
    #[error(
        "sub-options {first_code} `{first_name}` and {code} `{name}` conflict; codes and names must be unique"
    )]
    ConflictingSubOptions {
        first_code: u16,
        first_name: String,
        code: u16,
        name: String,
    },
    #[error("a record cannot mix named and unnamed fields")]
    MixedFields,
    #[error("a variable-length field must come last or be wrapped in len8() or len16()")]
    OpenEndedField,
    #[error("duplicate field name `{0}`")]
    DuplicateField(String),
    #[error(
        "the optional part in [] must be at least one byte long, so that its presence can be detected"
    )]
    EmptyOptionalPart,
}
