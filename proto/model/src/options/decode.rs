//! Decodes option data into values.
//!
//! Accepts exactly what [`super::encode`] produces, so decoded data round-trips through a file unchanged. Work is
//! bounded by the data's length and the type's depth.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::encode::{CountError, DomainNameError, check_counts, encode_name, has_host_bits4};
use super::error::Step;
use super::grammar::{Count, Field, SubOption, Type};
use super::value::{Value, format_bytes};
use leasehold_proto::types::Prefix;

/// Data that does not match its type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("is truncated")]
    Truncated,
    #[error("has {0} trailing bytes")]
    TrailingBytes(usize),
    #[error("must be from {min} to {max}, but is {number}")]
    OutOfRange { number: i64, min: i64, max: i64 },
    #[error("must be 0 or 1")]
    NotBool,
    #[error("is not valid UTF-8")]
    NotUtf8,
    #[error("is empty or contains a NUL character")]
    InvalidString,
    #[error("must not be empty")]
    EmptyList,
    #[error("invalid prefix length {0}")]
    PrefixLength(u8),
    #[error("{0}/{1} has host bits set")]
    HostBits(Ipv6Addr, u8),
    #[error("{0}/{1} is not an IPv4 prefix")]
    InvalidPrefix4(Ipv4Addr, u8),
    /// The labels cannot be written as text.
    #[error("is not a valid domain name")]
    UnreadableName,
    #[error(transparent)]
    InvalidName(DomainNameError),
    #[error("sub-option {0}: is truncated")]
    TruncatedSubOption(u16),
    #[error("sub-option {0} is out of order; codes must be in ascending order")]
    UnorderedSubOption(u16),
    #[error("unknown sub-option {0}")]
    UnknownSubOption(u16),
    #[error(transparent)]
    Count(CountError),
    /// An error in an item, a field or a sub-option.
    #[error("{step}: {error}")]
    Inside { step: Step, error: Box<DecodeError> },
}

impl DecodeError {
    fn inside(self, step: Step) -> Self {
        Self::Inside {
            step,
            error: Box::new(self),
        }
    }
}

/// Decodes `data` as `ty`. Errors include the location of the problem.
pub fn decode(ty: &Type, data: &[u8]) -> Result<Value, DecodeError> {
    let mut rest = data;
    let value = read(ty, &mut rest)?;
    match rest.len() {
        0 => Ok(value),
        left => Err(DecodeError::TrailingBytes(left)),
    }
}

fn read(ty: &Type, data: &mut &[u8]) -> Result<Value, DecodeError> {
    Ok(match ty {
        Type::Integer {
            width,
            signed,
            min,
            max,
        } => {
            let bytes = take(data, *width)?;
            let sign = if *signed && bytes[0] >= 0x80 { -1 } else { 0 };
            let number = bytes
                .iter()
                .fold(sign, |n, byte| (n << 8) | i64::from(*byte));
            if !(*min..=*max).contains(&number) {
                return Err(DecodeError::OutOfRange {
                    number,
                    min: *min,
                    max: *max,
                });
            }
            Value::Integer(number)
        }
        Type::Bool => match take(data, 1)? {
            [0] => Value::Bool(false),
            [1] => Value::Bool(true),
            _ => return Err(DecodeError::NotBool),
        },
        Type::Empty => Value::Bool(true),
        Type::Address => Value::Text(Ipv6Addr::from(fixed::<16>(data)?).to_string()),
        Type::Ipv4 => Value::Text(Ipv4Addr::from(fixed::<4>(data)?).to_string()),
        Type::Prefix => read_prefix(data)?,
        Type::Prefix4 => read_prefix4(data)?,
        Type::Name => Value::Text(read_name(data)?),
        Type::String => {
            let text =
                std::str::from_utf8(std::mem::take(data)).map_err(|_| DecodeError::NotUtf8)?;
            if text.is_empty() || text.contains('\0') {
                return Err(DecodeError::InvalidString);
            }
            Value::Text(text.to_owned())
        }
        Type::Opaque => Value::Text(format_bytes(std::mem::take(data))),
        Type::List { item, non_empty } => {
            let mut values = Vec::new();
            while !data.is_empty() {
                let step = Step::Item(values.len());
                values.push(read(item, data).map_err(|error| error.inside(step))?);
            }
            if *non_empty && values.is_empty() {
                return Err(DecodeError::EmptyList);
            }
            Value::List(values)
        }
        Type::Sized { width, inner } => {
            let len = take(data, *width)?
                .iter()
                .fold(0, |n, byte| (n << 8) | usize::from(*byte));
            decode(inner, take(data, len)?)?
        }
        Type::Record { fields, required } => read_record(fields, *required, data)?,
        Type::SubOptions { known, exactly_one } => read_sub_options(known, *exactly_one, data)?,
    })
}

fn take<'d>(data: &mut &'d [u8], len: usize) -> Result<&'d [u8], DecodeError> {
    let (taken, rest) = data.split_at_checked(len).ok_or(DecodeError::Truncated)?;
    *data = rest;
    Ok(taken)
}

fn fixed<const LEN: usize>(data: &mut &[u8]) -> Result<[u8; LEN], DecodeError> {
    let (taken, rest) = data.split_first_chunk().ok_or(DecodeError::Truncated)?;
    *data = rest;
    Ok(*taken)
}

fn read_prefix(data: &mut &[u8]) -> Result<Value, DecodeError> {
    let [len] = fixed(data)?;
    if len > 128 {
        return Err(DecodeError::PrefixLength(len));
    }

    let mut bytes = [0; 16];
    let significant = take(data, usize::from(len).div_ceil(8))?;
    bytes[..significant.len()].copy_from_slice(significant);
    let bits = u128::from_be_bytes(bytes);
    match Prefix::containing(bits, len.into()) {
        Ok(prefix) if prefix.bits() == bits => Ok(Value::Text(prefix.to_string())),
        _ => Err(DecodeError::HostBits(Ipv6Addr::from_bits(bits), len)),
    }
}

fn read_prefix4(data: &mut &[u8]) -> Result<Value, DecodeError> {
    let [len] = fixed(data)?;
    let address = Ipv4Addr::from(fixed::<4>(data)?);
    if len > 32 || has_host_bits4(address, len) {
        return Err(DecodeError::InvalidPrefix4(address, len));
    }
    Ok(Value::Text(format!("{address}/{len}")))
}

fn read_name(data: &mut &[u8]) -> Result<String, DecodeError> {
    let mut labels: Vec<&str> = Vec::new();
    loop {
        let [len] = fixed(data)?;
        if len == 0 {
            break;
        }
        let label = std::str::from_utf8(take(data, len.into())?)
            .map_err(|_| DecodeError::UnreadableName)?;
        labels.push(label);
    }

    let name = labels.join(".");
    // `encode_name` validates the characters. A label containing a dot would re-encode as several labels.
    let encoded = encode_name(&name).map_err(DecodeError::InvalidName)?;
    let wire_len: usize = labels.iter().map(|label| label.len() + 1).sum();
    let round_trips =
        encoded.len() == wire_len + 1 && labels.iter().all(|label| !label.contains('.'));
    if round_trips {
        Ok(name)
    } else {
        Err(DecodeError::UnreadableName)
    }
}

fn read_record(fields: &[Field], required: usize, data: &mut &[u8]) -> Result<Value, DecodeError> {
    let mut values = Vec::new();
    for (i, field) in fields.iter().enumerate() {
        if i == required && data.is_empty() {
            break;
        }
        let step = field.name.clone().map_or(Step::Field(i), Step::Key);
        let value = read(&field.ty, data).map_err(|error| error.inside(step))?;
        values.push((field.name.clone(), value));
    }

    if fields.iter().all(|field| field.name.is_none()) {
        return Ok(Value::List(
            values.into_iter().map(|(_, value)| value).collect(),
        ));
    }

    let shown = fields
        .iter()
        .zip(values)
        .filter(|(field, (_, value))| !can_omit(&field.ty, value));
    Ok(Value::Table(
        shown
            .filter_map(|(_, (name, value))| Some((name?, value)))
            .collect(),
    ))
}

/// Whether omitting the field would make [`super::encode`] produce the same bytes.
fn can_omit(ty: &Type, value: &Value) -> bool {
    match (ty, value) {
        (
            Type::List {
                non_empty: false, ..
            },
            Value::List(values),
        ) => values.is_empty(),
        (Type::SubOptions { .. }, Value::Table(entries)) => entries.is_empty(),
        _ => false,
    }
}

fn read_sub_options(
    known: &[SubOption],
    exactly_one: bool,
    data: &mut &[u8],
) -> Result<Value, DecodeError> {
    let mut instances: Vec<(u16, &[u8])> = Vec::new();
    while !data.is_empty() {
        let code = u16::from_be_bytes(fixed(data)?);
        let len = u16::from_be_bytes(fixed(data)?);
        let content = take(data, len.into()).map_err(|_| DecodeError::TruncatedSubOption(code))?;
        if instances.last().is_some_and(|(before, _)| *before > code) {
            return Err(DecodeError::UnorderedSubOption(code));
        }
        if exactly_one && SubOption::by_code(known, code).is_none() {
            return Err(DecodeError::UnknownSubOption(code));
        }
        instances.push((code, content));
    }

    let codes: Vec<u16> = instances.iter().map(|(code, _)| *code).collect();
    check_counts(known, exactly_one, &codes).map_err(DecodeError::Count)?;

    let mut entries = Vec::new();
    for same in instances.chunk_by(|a, b| a.0 == b.0) {
        let code = same[0].0;
        let sub = SubOption::by_code(known, code);
        let mut values = Vec::new();
        for (_, content) in same {
            values.push(match sub {
                Some(sub) => decode(&sub.ty, content)
                    .map_err(|error| error.inside(Step::Key(sub.name.clone())))?,
                None => Value::Text(format_bytes(content)),
            });
        }

        let is_list = sub.map_or(values.len() > 1, |sub| {
            matches!(sub.count, Count::Any | Count::AtLeastOne)
        });
        let value = if is_list {
            Value::List(values)
        } else {
            values.swap_remove(0)
        };
        entries.push((
            sub.map_or_else(|| code.to_string(), |sub| sub.name.clone()),
            value,
        ));
    }
    Ok(Value::Table(entries))
}
