//! The serialized form of options.

use leasehold_model::options::{DecodedOptions, Dictionary, Instance, Value};
use leasehold_proto::v1;
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct OptionsText(pub(super) toml::Table);

impl OptionsText {
    pub(super) fn new(dictionary: &Dictionary, wire: Option<&v1::DhcpOptions>) -> Self {
        let options = wire.map(|wire| wire.options.as_slice()).unwrap_or_default();
        let instance = |option: &v1::DhcpOption| {
            Some(Instance {
                code: u16::try_from(option.code).ok()?,
                data: option.data.clone(),
            })
        };
        let instances: Vec<Instance> = options.iter().filter_map(instance).collect();
        let DecodedOptions { named, raw } = dictionary.decode(&instances);
        let mut table = table_of(named);
        if !raw.is_empty() {
            table.insert("raw".to_owned(), toml::Value::Table(table_of(raw)));
        }

        let computed = wire
            .map(|wire| wire.computed.as_slice())
            .unwrap_or_default();
        for option in computed {
            let path = option.path.unwrap_or_default();
            let keys = if option.raw {
                format!("raw.{}", path.code)
            } else {
                dictionary.path_text(&path)
            };
            insert_at(
                &mut table,
                &format!("{keys}.expression"),
                &option.expression,
            );
        }

        let mut forced: Vec<String> = options
            .iter()
            .filter(|option| option.forced)
            .filter_map(|option| Some(dictionary.name_of(&instance(option)?)))
            .collect();
        forced.dedup();
        for option in computed.iter().filter(|option| option.forced) {
            let name = dictionary.name_of_computed(option);
            if !forced.contains(&name) {
                forced.push(name);
            }
        }
        if !forced.is_empty() {
            table.insert("force".to_owned(), forced.into());
        }

        let unset: Vec<String> = wire
            .iter()
            .flat_map(|wire| &wire.unset)
            .map(|path| dictionary.path_text(path))
            .collect();
        if !unset.is_empty() {
            table.insert("unset".to_owned(), unset.into());
        }
        Self(table)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Inserts text under a dotted key.
fn insert_at(table: &mut toml::Table, keys: &str, text: &str) {
    match keys.split_once('.') {
        None => drop(table.insert(keys.to_owned(), text.into())),
        Some((first, rest)) => {
            if let toml::Value::Table(inner) =
                table.entry(first).or_insert(toml::Table::new().into())
            {
                insert_at(inner, rest, text);
            }
        }
    }
}

fn table_of(entries: Vec<(String, Value)>) -> toml::Table {
    entries
        .into_iter()
        .map(|(name, value)| (name, toml_value(value)))
        .collect()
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
