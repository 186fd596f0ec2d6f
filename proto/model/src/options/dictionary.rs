//! The standard and custom options available to a configuration, and conversion between their configured values and
//! wire instances.

use super::catalogue::{self, Entry, Multiplicity, VENDOR_OPTS, enterprise_of};
use super::decode::decode;
use super::encode::{EMPTY, encode, encode_untyped, map_items};
use super::error::{OptionError, PathError, Step, ValueError};
use super::grammar::{Count, SubOption, Type};
use super::rules::{self, rule_for, strict_rule_for};
use super::value::{Value, format_bytes};
use leasehold_proto::types::nearest;
use leasehold_proto::v1;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The longest data that can fit in a response (SV-113): 1500 bytes, minus the IPv6 and UDP headers (48), the message
/// and option headers (4 each) and two minimal identifiers (7 each).
pub const DATA_LEN_MAX: usize = 1430;
/// Maximum number of custom options.
const DEFINITIONS_MAX: usize = 1000;
/// Keys in a table of options that are not names of options.
const KEYWORDS: [&str; 2] = ["force", "raw"];

/// An invalid custom option definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefinitionError {
    /// Zero-based index of the definition.
    pub index: usize,
    /// The key name in the network file.
    pub field: &'static str,
    /// What is wrong and what to do.
    pub message: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Custom {
    name: String,
    code: u16,
    /// The enterprise number, if this is a sub-option of Vendor Opts.
    enterprise: Option<u32>,
    ty: Type,
}

/// One encoded instance of an option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    pub code: u16,
    /// Its data, without code and length.
    pub data: Vec<u8>,
}

/// The options of one scope, in network file form.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DecodedOptions {
    /// Options by name.
    pub named: Vec<(String, Value)>,
    /// Options without a name, by code.
    pub raw: Vec<(String, Value)>,
}

/// The catalogue plus custom option definitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dictionary {
    custom: Vec<Custom>,
    /// The Vendor Opts type of each enterprise that has definitions.
    vendor: BTreeMap<u32, Type>,
}

/// Maps other servers' option names to Leasehold's, where they are hard to guess.
const FOREIGN_NAMES: [(&str, &str); 15] = [
    ("never_send", "unset"),
    ("name_servers", "dns_servers"),
    ("domain_name_servers", "dns_servers"),
    ("domain_name", "domain_search"),
    ("sip_server_dns", "sip_server_names"),
    ("sip_server_addr", "sip_server_addresses"),
    ("nis_domain_name", "nis_domain"),
    ("nisp_domain_name", "nisp_domain"),
    ("bootfile_url", "boot_file_url"),
    ("bootfile_param", "boot_file_parameters"),
    ("client_arch_type", "architectures"),
    ("new_posix_timezone", "posix_timezone"),
    ("new_tzdb_timezone", "tzdb_timezone"),
    ("erp_local_domain_name", "erp_local_domain"),
    ("v6_captive_portal", "captive_portal"),
];

fn translate_foreign_name(name: &str) -> Option<&'static str> {
    let name = name
        .strip_prefix("dhcp6.")
        .unwrap_or(name)
        .to_lowercase()
        .replace('-', "_");
    FOREIGN_NAMES
        .iter()
        .find(|(theirs, _)| *theirs == name)
        .map(|(_, ours)| *ours)
}

enum Definition<'d> {
    Standard(&'static Entry),
    Custom(&'d Custom),
}

impl Dictionary {
    /// Validates the custom definitions, and reports every invalid one.
    pub fn new(definitions: &[v1::OptionDefinition]) -> Result<Self, Vec<DefinitionError>> {
        let mut dictionary = Self::default();
        let mut errors = Vec::new();
        for (index, definition) in definitions.iter().enumerate().take(DEFINITIONS_MAX) {
            match dictionary.define(definition) {
                Ok(custom) => dictionary.custom.push(custom),
                Err((field, message)) => errors.push(DefinitionError {
                    index,
                    field,
                    message,
                }),
            }
        }

        if definitions.len() > DEFINITIONS_MAX {
            let message = format!(
                "too many option definitions: {} (the limit is {DEFINITIONS_MAX})",
                definitions.len()
            );
            errors.push(DefinitionError {
                index: DEFINITIONS_MAX,
                field: "name",
                message,
            });
        }

        dictionary.vendor = vendor_types(&dictionary.custom);
        if errors.is_empty() {
            Ok(dictionary)
        } else {
            Err(errors)
        }
    }

    fn define(&self, raw: &v1::OptionDefinition) -> Result<Custom, (&'static str, String)> {
        let name = &raw.name;
        let is_valid_name = name.starts_with(|c: char| c.is_ascii_lowercase())
            && name
                .bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
            && name.len() <= 63;
        if !is_valid_name {
            let message = format!(
                "invalid name `{name}`: use 1 to 63 lowercase letters, digits or `_`, starting with a letter"
            );
            return Err(("name", message));
        }

        let code =
            u16::try_from(raw.code).map_err(|_| ("code", "must be at most 65535".to_owned()))?;
        let mut same_space = self
            .custom
            .iter()
            .filter(|other| other.enterprise == raw.enterprise);
        if let Some(other) = same_space.find(|other| other.name == *name || other.code == code) {
            let field = if other.name == *name { "name" } else { "code" };
            return Err((
                field,
                format!(
                    "`{}` with code {} is already defined",
                    other.name, other.code
                ),
            ));
        }

        if raw.enterprise.is_none() {
            if !catalogue::may_be_defined(name) || KEYWORDS.contains(&name.as_str()) {
                return Err(("name", reserved_name_message(name)));
            }
            if let Some(entry) = catalogue::by_code(code) {
                return Err((
                    "code",
                    format!(
                        "{code} is the built-in option `{}`, which needs no definition",
                        entry.name
                    ),
                ));
            }
            if let Some(reserved) = catalogue::reserved(code) {
                return Err((
                    "code",
                    format!("{code} cannot be configured: {}", reserved.description),
                ));
            }
        }

        let ty = Type::parse(&raw.r#type).map_err(|error| ("type", error.to_string()))?;
        Ok(Custom {
            name: name.clone(),
            code,
            enterprise: raw.enterprise,
            ty,
        })
    }

    fn by_name(&self, name: &str) -> Option<Definition<'_>> {
        let custom = self
            .custom
            .iter()
            .find(|d| d.enterprise.is_none() && d.name == name);
        catalogue::by_name(name)
            .map(Definition::Standard)
            .or_else(|| custom.map(Definition::Custom))
    }

    fn by_code(&self, code: u16) -> Option<Definition<'_>> {
        let custom = self
            .custom
            .iter()
            .find(|d| d.enterprise.is_none() && d.code == code);
        catalogue::by_code(code)
            .map(Definition::Standard)
            .or_else(|| custom.map(Definition::Custom))
    }

    /// The type of one instance of an option in the catalogue. If the option has an enterprise number, the type
    /// describes the data after it.
    fn type_of(&self, entry: &Entry, enterprise: Option<u32>) -> Result<Cow<'_, Type>, String> {
        if entry.code == VENDOR_OPTS
            && let Some(enterprise) = enterprise
            && let Some(ty) = self.vendor.get(&enterprise)
        {
            return Ok(Cow::Borrowed(ty));
        }

        Type::parse(entry.ty)
            .map(Cow::Owned)
            .map_err(|error| error.to_string())
    }

    /// The type of one instance of an option or vendor sub-option, after any enterprise number. `None` if it is unknown.
    pub(super) fn type_at(&self, path: &v1::OptionPath) -> Option<Cow<'_, Type>> {
        if let Some(code) = path.sub_option {
            let is_sub_option =
                |d: &&Custom| d.enterprise == path.enterprise && u32::from(d.code) == code;
            return self
                .custom
                .iter()
                .find(is_sub_option)
                .map(|custom| Cow::Borrowed(&custom.ty));
        }

        match self.by_code(path.code.try_into().ok()?)? {
            Definition::Custom(custom) => Some(Cow::Borrowed(&custom.ty)),
            Definition::Standard(entry) if entry.multiplicity == Multiplicity::ByEnterprise => {
                self.type_of(entry, Some(path.enterprise?)).ok()
            }
            Definition::Standard(entry) => self.type_of(entry, None).ok(),
        }
    }

    /// Encodes the value of the option called `name`.
    pub fn encode(&self, name: &str, value: &Value) -> Result<Vec<Instance>, ValueError> {
        match self.by_name(name) {
            Some(Definition::Standard(entry)) => self.encode_standard(entry, value),
            Some(Definition::Custom(custom)) => Ok(vec![Instance {
                code: custom.code,
                data: encode(&custom.ty, value)?,
            }]),
            None => Err(ValueError::new(self.unknown_option(name))),
        }
    }

    pub(super) fn unknown_option(&self, name: &str) -> PathError {
        let known = self.names(None).map(|(_, name)| name).chain(KEYWORDS);
        let suggestion = translate_foreign_name(name).or_else(|| nearest(name, known));
        match suggestion {
            Some(suggestion) => PathError::MisspeltOption {
                suggestion: suggestion.to_owned(),
            },
            None => PathError::UnknownOption,
        }
    }

    /// The code of a named option, or of a named sub-option of `enterprise`.
    #[must_use]
    pub fn code_of(&self, enterprise: Option<u32>, name: &str) -> Option<u16> {
        self.names(enterprise)
            .find(|(_, known)| *known == name)
            .map(|(code, _)| code)
    }

    /// The codes and names of all options, or of the sub-options of `enterprise`.
    pub(super) fn names(&self, enterprise: Option<u32>) -> impl Iterator<Item = (u16, &str)> {
        let standard = if enterprise.is_none() {
            catalogue::CATALOGUE
        } else {
            &[]
        };
        let custom = self
            .custom
            .iter()
            .filter(move |d| d.enterprise == enterprise);
        standard
            .iter()
            .map(|entry| (entry.code, entry.name))
            .chain(custom.map(|d| (d.code, d.name.as_str())))
    }

    fn encode_standard(&self, entry: &Entry, value: &Value) -> Result<Vec<Instance>, ValueError> {
        let instance = |data| Instance {
            code: entry.code,
            data,
        };
        match (entry.multiplicity, value) {
            (Multiplicity::Once, value) => {
                let ty = self.type_of(entry, None)?;
                Ok(vec![instance(encode_one(entry, &ty, value)?)])
            }
            (Multiplicity::Repeated, Value::List(values)) if values.is_empty() => {
                Err(EMPTY.to_owned().into())
            }
            (Multiplicity::ByEnterprise, Value::Table(entries)) if entries.is_empty() => {
                Err(EMPTY.to_owned().into())
            }
            (Multiplicity::Repeated, Value::List(values)) => {
                let ty = self.type_of(entry, None)?;
                map_items(values, |value| encode_one(entry, &ty, value).map(instance))
            }
            (Multiplicity::Repeated, value) => {
                Err(format!("must be an array of values, not {}", value.kind()).into())
            }
            (Multiplicity::ByEnterprise, Value::Table(entries)) => {
                let one = |(key, value): &(String, Value)| {
                    let data = self.encode_enterprise(entry, key, value);
                    data.map(instance)
                        .map_err(|error| error.inside(Step::Key(key.clone())))
                };
                entries.iter().map(one).collect()
            }
            (Multiplicity::ByEnterprise, value) => Err(format!(
                "must be a table keyed by enterprise number, not {}",
                value.kind()
            )
            .into()),
        }
    }

    fn encode_enterprise(
        &self,
        entry: &Entry,
        key: &str,
        value: &Value,
    ) -> Result<Vec<u8>, ValueError> {
        // Accept only the canonical spelling, so that an enterprise cannot appear twice (OP-02).
        let number = key
            .parse::<u32>()
            .ok()
            .filter(|number| number.to_string() == key);
        let number = number.ok_or_else(|| "is not an enterprise number".to_owned())?;

        let mut data = number.to_be_bytes().to_vec();
        data.extend(encode(self.type_of(entry, Some(number))?.as_ref(), value)?);
        Ok(data)
    }

    /// Encodes an entry of the `raw` table.
    pub fn encode_raw(&self, code: &str, value: &Value) -> Result<Vec<Instance>, ValueError> {
        let number = code
            .parse::<u16>()
            .ok()
            .filter(|number| number.to_string() == code);
        let code = number.ok_or_else(|| format!("`{code}` is not an option code"))?;
        Ok(encode_untyped(value)?
            .into_iter()
            .map(|data| Instance { code, data })
            .collect())
    }

    /// Decodes a scope's instances, grouped by code in order of first appearance.
    #[must_use]
    pub fn decode(&self, instances: &[Instance]) -> DecodedOptions {
        let mut decoded = DecodedOptions::default();
        for (i, first) in instances.iter().enumerate() {
            let code = first.code;
            if instances[..i].iter().any(|before| before.code == code) {
                continue;
            }

            let group: Vec<&[u8]> = instances
                .iter()
                .filter(|other| other.code == code)
                .map(|other| other.data.as_slice())
                .collect();
            match self.decode_named(code, &group) {
                Some((name, value)) => decoded.named.push((name, value)),
                None => decoded.raw.push((code.to_string(), raw_value(&group))),
            }
        }
        decoded
    }

    /// Returns `None` if the code has no name or the data does not match its type.
    fn decode_named(&self, code: u16, data: &[&[u8]]) -> Option<(String, Value)> {
        match (self.by_code(code)?, data) {
            (Definition::Custom(custom), [one]) => {
                Some((custom.name.clone(), decode(&custom.ty, one).ok()?))
            }
            (Definition::Standard(entry), data) => {
                let value = match (entry.multiplicity, data) {
                    (Multiplicity::Once, [one]) => {
                        decode(self.type_of(entry, None).ok()?.as_ref(), one).ok()?
                    }
                    (Multiplicity::Once, _) => return None,
                    (Multiplicity::Repeated, data) => {
                        let ty = self.type_of(entry, None).ok()?;
                        Value::List(
                            data.iter()
                                .map(|one| decode(&ty, one).ok())
                                .collect::<Option<_>>()?,
                        )
                    }
                    (Multiplicity::ByEnterprise, data) => {
                        let each = data.iter().map(|one| self.decode_enterprise(entry, one));
                        Value::Table(each.collect::<Option<_>>()?)
                    }
                };
                Some((entry.name.to_owned(), value))
            }
            _ => None,
        }
    }

    fn decode_enterprise(&self, entry: &Entry, data: &[u8]) -> Option<(String, Value)> {
        let number = enterprise_of(entry.code, data)?;
        let ty = self.type_of(entry, Some(number)).ok()?;
        Some((number.to_string(), decode(&ty, &data[4..]).ok()?))
    }

    /// The instance's name in `force`: the option name or code, followed by any enterprise number.
    #[must_use]
    pub fn name_of(&self, instance: &Instance) -> String {
        let enterprise = enterprise_of(instance.code, &instance.data);
        self.path_text(&v1::OptionPath {
            code: instance.code.into(),
            enterprise,
            sub_option: None,
        })
    }

    /// The inverse of [`Self::parse_path`].
    #[must_use]
    pub fn path_text(&self, path: &v1::OptionPath) -> String {
        let name = |enterprise, code: u32| {
            let known = self
                .names(enterprise)
                .find(|(known, _)| u32::from(*known) == code);
            known.map_or_else(|| code.to_string(), |(_, name)| name.to_owned())
        };

        let mut parts = vec![name(None, path.code)];
        parts.extend(path.enterprise.map(|number| number.to_string()));
        parts.extend(path.sub_option.map(|code| name(path.enterprise, code)));
        parts.join(".")
    }

    /// Whether a scope may repeat this code. Instances for different enterprises are not repetitions.
    #[must_use]
    pub fn is_repeatable(&self, code: u16) -> bool {
        match self.by_code(code) {
            Some(Definition::Standard(entry)) => entry.multiplicity == Multiplicity::Repeated,
            Some(Definition::Custom(_)) => false,
            None => true,
        }
    }

    /// Checks that the code is configurable and the data matches its type.
    pub fn check(&self, code: u32, data: &[u8]) -> Result<(), OptionError> {
        self.check_value(code, data)
            .map_err(|message| OptionError { code, message })
    }

    /// Additional checks for a proposed value that passes [`Dictionary::check`]. Active configurations are exempt,
    /// because a stored network may have them.
    pub fn check_new(&self, code: u32, data: &[u8]) -> Result<(), OptionError> {
        let Ok(known) = u16::try_from(code) else {
            return Ok(());
        };

        let outcome = match (catalogue::newly_reserved(known), self.by_code(known)) {
            (Some(reserved), _) => Err(format!("cannot be configured: {}", reserved.description)),
            (None, Some(Definition::Standard(entry))) => check_strict(entry, data),
            (None, _) => Ok(()),
        };
        outcome.map_err(|message| OptionError { code, message })
    }

    /// Explains why clients would ignore a valid value, if a reason is known.
    pub fn warning(&self, code: u32, data: &[u8]) -> Option<String> {
        let code = u16::try_from(code).ok()?;
        match self.by_code(code)? {
            Definition::Standard(_) => rules::warning(code, data),
            Definition::Custom(_) => None,
        }
    }

    fn check_value(&self, code: u32, data: &[u8]) -> Result<(), String> {
        let code =
            u16::try_from(code).map_err(|_| "the code must be from 1 to 65535".to_owned())?;
        if let Some(reserved) = catalogue::reserved(code) {
            return Err(format!("cannot be configured: {}", reserved.description));
        }
        if data.len() > DATA_LEN_MAX {
            let len = data.len();
            return Err(format!(
                "is {len} bytes long; at most {DATA_LEN_MAX} fit in a response"
            ));
        }

        match self.by_code(code) {
            None => Ok(()),
            Some(Definition::Custom(custom)) => check_type(&custom.ty, data).map(drop),
            Some(Definition::Standard(entry))
                if entry.multiplicity == Multiplicity::ByEnterprise =>
            {
                let enterprise = enterprise_of(code, data).ok_or("has no enterprise number")?;
                check_type(self.type_of(entry, Some(enterprise))?.as_ref(), &data[4..]).map(drop)
            }
            Some(Definition::Standard(entry)) => {
                let value = check_type(self.type_of(entry, None)?.as_ref(), data)?;
                rule_for(entry.code)
                    .map_or(Ok(()), |rule| rule(&value))
                    .map_err(|error| error.to_string())
            }
        }
    }
}

/// Returns the field and reason if a proposed definition is refused. Active configurations are exempt.
#[must_use]
pub fn new_definition_error(definition: &v1::OptionDefinition) -> Option<(&'static str, String)> {
    if definition.enterprise.is_some() {
        return None;
    }
    if catalogue::by_name(&definition.name).is_some() {
        return Some(("name", reserved_name_message(&definition.name)));
    }

    let code = u16::try_from(definition.code).ok()?;
    let reserved = catalogue::newly_reserved(code)?;
    Some((
        "code",
        format!("{code} cannot be configured: {}", reserved.description),
    ))
}

fn reserved_name_message(name: &str) -> String {
    format!("`{name}` is a reserved name; choose another")
}

/// Applies the rules for a standard option that a stored network need not meet.
fn check_strict(entry: &Entry, data: &[u8]) -> Result<(), String> {
    let Some(rule) = strict_rule_for(entry.code) else {
        return Ok(());
    };

    let ty = Type::parse(entry.ty).map_err(|error| error.to_string())?;
    let value = decode(&ty, data).map_err(|error| error.to_string())?;
    rule(&value).map_err(|error| error.to_string())
}

/// The type of Vendor Opts for each enterprise. Computed once, since there may be many definitions and many values.
fn vendor_types(custom: &[Custom]) -> BTreeMap<u32, Type> {
    let mut subs: BTreeMap<u32, Vec<SubOption>> = BTreeMap::new();
    for Custom {
        name,
        code,
        enterprise,
        ty,
    } in custom
    {
        if let Some(enterprise) = enterprise {
            let sub = SubOption {
                code: *code,
                name: name.clone(),
                count: Count::AtMostOne,
                ty: ty.clone(),
            };
            subs.entry(*enterprise).or_default().push(sub);
        }
    }

    let mut types = BTreeMap::new();
    for (enterprise, mut known) in subs {
        known.sort_by_key(|sub| sub.code);
        let ty = Type::SubOptions {
            known,
            exactly_one: false,
        };
        types.insert(enterprise, ty);
    }
    types
}

/// The data for one value of an option in the catalogue.
fn encode_one(entry: &Entry, ty: &Type, value: &Value) -> Result<Vec<u8>, ValueError> {
    let data = encode(ty, value)?;
    if let Some(rule) = rule_for(entry.code) {
        rule(&decode(ty, &data).map_err(ValueError::new)?)?;
    }
    Ok(data)
}

/// Decodes the data and checks that it re-encodes identically.
fn check_type(ty: &Type, data: &[u8]) -> Result<Value, String> {
    let value = decode(ty, data).map_err(|error| error.to_string())?;
    if encode(ty, &value).map_err(|error| error.to_string())? == data {
        Ok(value)
    } else {
        Err("is not in the canonical encoding for its type".to_owned())
    }
}

fn raw_value(data: &[&[u8]]) -> Value {
    let mut values: Vec<Value> = data
        .iter()
        .map(|one| Value::Text(format_bytes(one)))
        .collect();
    if values.len() == 1 {
        values.swap_remove(0)
    } else {
        Value::List(values)
    }
}
