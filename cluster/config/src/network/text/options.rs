//! The serialized form of options.

use leasehold_proto::options::{DecodedOptions, Dictionary, Instance, Value};
use leasehold_proto::v1;
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct OptionsText(pub(super) toml::Table);

impl OptionsText {
    pub(super) fn new(dictionary: &Dictionary, wire: Option<&v1::DhcpOptions>) -> Self {
        let options = wire.map(|wire| wire.options.as_slice()).unwrap_or_default();
        let instance = |option: &v1::DhcpOption| {
            Some(Instance { code: u16::try_from(option.code).ok()?, data: option.data.clone() })
        };
        let instances: Vec<Instance> = options.iter().filter_map(instance).collect();
        let DecodedOptions { named, raw } = dictionary.decode(&instances);
        let mut table = table_of(named);
        if !raw.is_empty() {
            table.insert("raw".to_owned(), toml::Value::Table(table_of(raw)));
        }
        let mut forced: Vec<String> = options
            .iter()
            .filter(|option| option.forced)
            .filter_map(|option| Some(dictionary.name_of(&instance(option)?)))
            .collect();
        forced.dedup();
        if !forced.is_empty() {
            table.insert("force".to_owned(), forced.into());
        }
        let unset: Vec<String> =
            wire.iter().flat_map(|wire| &wire.unset).map(|path| dictionary.path_text(path)).collect();
        if !unset.is_empty() {
            table.insert("unset".to_owned(), unset.into());
        }
        Self(table)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn table_of(entries: Vec<(String, Value)>) -> toml::Table {
    entries.into_iter().map(|(name, value)| (name, toml_value(value))).collect()
}

fn toml_value(value: Value) -> toml::Value {
    match value {
        Value::Integer(number) => number.into(),
        Value::Bool(flag) => flag.into(),
        Value::Text(text) => text.into(),
        Value::List(values) => toml::Value::Array(values.into_iter().map(toml_value).collect()),
        Value::Table(entries) => toml::Value::Table(table_of(entries)),
    }
}
