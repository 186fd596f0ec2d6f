//! The notations for switching off an inherited option: a path in `unset`, or `false` or an empty value.

use super::catalogue::{self, VENDOR_CLASS, VENDOR_OPTS};
use super::dictionary::Dictionary;
use super::error::PathError;
use super::value::Value;
use leasehold_proto::v1::OptionPath;

/// Checks that the path refers to something that can be configured.
pub fn check_path(path: &OptionPath) -> Result<(), PathError> {
    let narrow = |code: u32| u16::try_from(code).map_err(|_| PathError::CodeTooLarge(code));
    let code = narrow(path.code)?;
    if let Some(reserved) = catalogue::reserved(code) {
        return Err(PathError::Reserved {
            code,
            description: reserved.description,
        });
    }

    let sub_option = path.sub_option.map(narrow).transpose()?;
    match (code, path.enterprise, sub_option) {
        (_, None, None) | (VENDOR_CLASS, Some(_), None) | (VENDOR_OPTS, Some(_), _) => Ok(()),
        _ => Err(PathError::Malformed),
    }
}

impl Dictionary {
    /// Parses `OPTION[.ENTERPRISE[.SUB_OPTION]]`. Options and sub-options are names or codes.
    pub fn parse_path(&self, text: &str) -> Result<OptionPath, PathError> {
        let code_of = |enterprise, name: &str| {
            name.parse()
                .ok()
                .or_else(|| self.code_of(enterprise, name).map(u32::from))
        };

        let mut parts = text.splitn(3, '.');
        let name = parts.next().unwrap_or_default();
        let code = code_of(None, name).ok_or_else(|| self.unknown_option(name))?;
        let enterprise = parts
            .next()
            .map(str::parse)
            .transpose()
            .map_err(|_| PathError::Malformed)?;
        let sub_option = parts
            .next()
            .map(|name| code_of(enterprise, name).ok_or(PathError::UnknownSubOption))
            .transpose()?;

        let path = OptionPath {
            code,
            enterprise,
            sub_option,
        };
        check_path(&path)?;
        Ok(path)
    }

    /// Moves the parts of a value that are `false` or empty to `unset`, and returns the rest. A part stays if its
    /// type allows it, as `bool` allows `false`: `is_valid` decides that for a value at `path`.
    pub fn take_unset(
        &self,
        path: &str,
        value: Value,
        is_valid: &dyn Fn(Value) -> bool,
        unset: &mut Vec<OptionPath>,
    ) -> Option<Value> {
        match value {
            _ if value.is_blank() && !is_valid(value.clone()) => match self.parse_path(path) {
                Ok(path) => {
                    unset.push(path);
                    None
                }
                Err(_) => Some(value),
            },
            Value::Table(entries) if !entries.is_empty() && self.parse_path(path).is_ok() => {
                let rest = entries.into_iter().filter_map(|(key, value)| {
                    let is_valid = |value| is_valid(Value::Table(vec![(key.clone(), value)]));
                    let rest =
                        self.take_unset(&format!("{path}.{key}"), value, &is_valid, unset)?;
                    Some((key, rest))
                });
                Some(Value::Table(rest.collect())).filter(|rest| !rest.is_blank())
            }
            _ => Some(value),
        }
    }
}
