//! A format-independent tree for configured option values, and the text notation for opaque bytes.

/// An option value as it appears in TOML or JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Integer(i64),
    Bool(bool),
    Text(String),
    List(Vec<Value>),
    /// Values with names, in order.
    Table(Vec<(String, Value)>),
}

impl Value {
    /// Whether it is `false` or empty.
    pub(super) fn is_blank(&self) -> bool {
        match self {
            Self::Integer(_) => false,
            Self::Bool(flag) => !flag,
            Self::Text(text) => text.is_empty(),
            Self::List(values) => values.is_empty(),
            Self::Table(entries) => entries.is_empty(),
        }
    }

    /// What kind of value it is, for error messages.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Integer(_) => "an integer",
            Self::Bool(_) => "`true` or `false`",
            Self::Text(_) => "a string",
            Self::List(_) => "an array",
            Self::Table(_) => "a table",
        }
    }
}

/// Text that starts with `0x`, but does not continue with pairs of hex digits.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not hexadecimal: expected 0x followed by pairs of digits, or plain text")]
pub struct HexError {
    pub text: String,
}

/// Parses `0x` followed by pairs of hex digits. Any other string is taken literally.
pub fn parse_bytes(text: &str) -> Result<Vec<u8>, HexError> {
    let Some(digits) = text.strip_prefix("0x") else {
        return Ok(text.as_bytes().to_vec());
    };

    let pair = |pair: &[u8]| {
        let [high, low] = pair else { return None };
        u8::try_from(char::from(*high).to_digit(16)? * 16 + char::from(*low).to_digit(16)?).ok()
    };
    let bytes: Option<Vec<u8>> = digits.as_bytes().chunks(2).map(pair).collect();
    bytes.ok_or_else(|| HexError {
        text: text.to_owned(),
    })
}

/// The inverse of [`parse_bytes`]. Printable ASCII is left as text.
#[must_use]
pub fn format_bytes(bytes: &[u8]) -> String {
    let plain = bytes
        .iter()
        .all(|byte| byte.is_ascii_graphic() || *byte == b' ')
        && !bytes.starts_with(b"0x");
    if plain {
        bytes.iter().copied().map(char::from).collect()
    } else {
        let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        let digits = digits.filter_map(|digit| char::from_digit(digit.into(), 16));
        "0x".chars().chain(digits).collect()
    }
}
