//! Computed options: their notation, `{ expression = "…" }`, and the encoding of an expression's result.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::dictionary::Dictionary;
use super::encode::encode;
use super::grammar::Type;
use super::scope::OptionValue;
use super::url;
use super::value::Value;
use leasehold_proto::v1::{ComputedOption, OptionPath};

impl Dictionary {
    /// Moves the parts of a value that are expressions to `computed`, and returns the rest. A table with the key
    /// `expression` stays if it is a value of its type: `is_valid` decides that for a value at `path`.
    pub fn take_computed(
        &self,
        path: &str,
        value: Value,
        is_valid: &dyn Fn(Value) -> bool,
        computed: &mut Vec<ComputedOption>,
    ) -> Option<Value> {
        let (Value::Table(entries), Ok(parsed)) = (&value, self.parse_path(path)) else {
            return Some(value);
        };
        if entries.is_empty() || is_valid(value.clone()) {
            return Some(value);
        }

        if let [(key, Value::Text(expression))] = entries.as_slice()
            && key == "expression"
        {
            computed.push(ComputedOption {
                path: Some(parsed),
                expression: expression.clone(),
                ..ComputedOption::default()
            });
            return None;
        }

        let mut rest = Vec::new();
        for (key, value) in entries {
            let is_valid = |value| is_valid(Value::Table(vec![(key.clone(), value)]));
            if let Some(value) =
                self.take_computed(&format!("{path}.{key}"), value.clone(), &is_valid, computed)
            {
                rest.push((key.clone(), value));
            }
        }
        (!rest.is_empty()).then_some(Value::Table(rest))
    }

    /// The option's name in `force`.
    #[must_use]
    pub fn name_of_computed(&self, option: &ComputedOption) -> String {
        self.path_text(&OptionPath {
            sub_option: None,
            ..option.path.unwrap_or_default()
        })
    }

    /// The option that an expression's result stands for. `None` if it is not a valid value.
    #[must_use]
    pub fn encode_computed(&self, option: &ComputedOption, result: &[u8]) -> Option<OptionValue> {
        if url::is_invalid(option, result) {
            return None;
        }

        let path = option.path?;
        let ty = if option.raw {
            None
        } else {
            self.type_at(&path)
        };
        let payload = match ty.as_deref() {
            None | Some(Type::Record { .. } | Type::SubOptions { .. }) => result.to_vec(),
            Some(ty) => encode(ty, &value_of(ty, result)?).ok()?,
        };

        let mut data = path
            .enterprise
            .map(|number| number.to_be_bytes().to_vec())
            .unwrap_or_default();
        if let Some(code) = path.sub_option {
            data.extend(u16::try_from(code).ok()?.to_be_bytes());
            data.extend(u16::try_from(payload.len()).ok()?.to_be_bytes());
        }
        data.extend(payload);

        self.check(path.code, &data).ok()?;
        Some(OptionValue {
            code: path.code.try_into().ok()?,
            data,
            forced: option.forced,
        })
    }
}

/// Reads a result as a value of this type. Addresses may be text or bytes, and integers are big-endian.
fn value_of(ty: &Type, result: &[u8]) -> Option<Value> {
    let text = str::from_utf8(result).ok();
    Some(match ty {
        Type::Integer { signed, .. } => {
            let is_negative = *signed && *result.first()? >= 0x80;
            let mut bytes = if is_negative { [0xff; 8] } else { [0; 8] };
            bytes[8_usize.checked_sub(result.len())?..].copy_from_slice(result);
            Value::Integer(i64::from_be_bytes(bytes))
        }
        Type::Bool | Type::Empty => Value::Bool(result.iter().any(|byte| *byte != 0)),
        Type::Address => {
            let parsed = text.and_then(|text| text.parse().ok());
            Value::Text(
                parsed
                    .or_else(|| <[u8; 16]>::try_from(result).ok().map(Ipv6Addr::from))?
                    .to_string(),
            )
        }
        Type::Ipv4 => {
            let parsed = text.and_then(|text| text.parse().ok());
            Value::Text(
                parsed
                    .or_else(|| <[u8; 4]>::try_from(result).ok().map(Ipv4Addr::from))?
                    .to_string(),
            )
        }
        Type::Prefix | Type::Prefix4 | Type::Name | Type::String => Value::Text(text?.to_owned()),
        // Always in hex, so that a client's `0x` stays text.
        Type::Opaque => Value::Text(
            result
                .iter()
                .fold("0x".to_owned(), |hex, byte| hex + &format!("{byte:02x}")),
        ),
        Type::Sized { inner, .. } => value_of(inner, result)?,
        Type::List { item, .. } => {
            // These types contain no comma when written as text.
            if let (Type::Address | Type::Ipv4 | Type::Name, Some(text)) = (&**item, text)
                && let Some(items) = text
                    .split(',')
                    .map(|part| value_of(item, part.trim().as_bytes()))
                    .collect()
            {
                return Some(Value::List(items));
            }
            Value::List(vec![value_of(item, result)?])
        }
        Type::Record { .. } | Type::SubOptions { .. } => return None,
    })
}
