//! Parses option values and custom option definitions.

use leasehold_model::options::{Dictionary, Instance, Step, Value, ValueError, enterprise_of};
use leasehold_proto::types::did_you_mean;
use leasehold_proto::v1;
use toml::de::DeValue;

use super::keys::narrow;
use super::location::Locations;
use super::reader::NetworkReader;
use crate::parser::{Located, Table, type_name};

impl NetworkReader {
    /// Reads the definitions. This comes first, since all options may use them.
    pub(super) fn read_definitions(&mut self, tables: Vec<Table<'_>>) {
        let mut is_valid = true;
        for mut table in tables {
            let locations = Locations::new(&table);
            let name = table.required("name", "specify a name for the option", |text| {
                Ok(text.to_owned())
            });
            if !table.has("code") {
                table.missing("code", "specify the option code");
            }
            let code = table.number("code", 0, u16::MAX.into());
            let ty = table.required(
                "type",
                "specify the data type, such as \"string\"",
                |text| Ok(text.to_owned()),
            );
            let enterprise = table
                .number("enterprise", 0, u32::MAX.into())
                .map(|n| narrow(n.value));
            table.finish();

            self.definitions.push(locations);
            is_valid &= name.is_some() && code.is_some() && ty.is_some();
            self.wire.definitions.push(v1::OptionDefinition {
                name: name.map(|name| name.value).unwrap_or_default(),
                code: code.map_or(0, |code| narrow(code.value)),
                r#type: ty.map(|ty| ty.value).unwrap_or_default(),
                enterprise,
            });
        }

        // Invalid definitions are reported later, during validation.
        self.dictionary = if is_valid {
            Dictionary::new(&self.wire.definitions).ok()
        } else {
            None
        };
        self.incomplete |= !is_valid;
    }

    /// Reads the options of a link, pool, class or host.
    pub(super) fn read_options(
        &self,
        table: Option<Table<'_>>,
        locations: &mut Locations,
    ) -> Option<v1::DhcpOptions> {
        self.read_scope(table, locations, true)
    }

    /// Reads `[options]`, where an empty value is a mistake because there is nothing to switch off.
    pub(super) fn read_global_options(&mut self, table: Option<Table<'_>>) {
        let mut global = std::mem::take(&mut self.global);
        self.wire.options = self.read_scope(table, &mut global, false);
        self.global = global;
    }

    /// Reads a table of options. They are sorted by code, since a TOML table has no order. If the scope `inherits`
    /// options, an empty value switches one off.
    fn read_scope(
        &self,
        table: Option<Table<'_>>,
        locations: &mut Locations,
        inherits: bool,
    ) -> Option<v1::DhcpOptions> {
        let mut table = table?;
        locations.set("options", table.at);
        let forced = table.list("force", |text| Ok(text.to_owned()));
        let raw = table.table("raw");
        let dictionary = self.dictionary.as_ref()?;

        let mut scope = ScopeReader::new(dictionary, inherits);
        scope.read_unset(&mut table);
        scope.read_values(&mut table, Keys::Names);
        if let Some(mut raw) = raw {
            scope.read_values(&mut raw, Keys::RawCodes);
        }

        scope.sort();
        scope.check_forced(&table, &forced);
        scope.finish(&forced, locations)
    }
}

/// What the keys of a table of options are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    Names,
    /// The table `raw`, whose values are bytes.
    RawCodes,
}

/// Collects the options of one scope.
struct ScopeReader<'d> {
    dictionary: &'d Dictionary,
    inherits: bool,
    values: Vec<LocatedInstance>,
    computed: Vec<v1::ComputedOption>,
    unset: Vec<v1::OptionPath>,
    /// Whether a value was reported as invalid, and is therefore missing here.
    has_errors: bool,
}

impl<'d> ScopeReader<'d> {
    fn new(dictionary: &'d Dictionary, inherits: bool) -> Self {
        Self {
            dictionary,
            inherits,
            values: Vec::new(),
            computed: Vec::new(),
            unset: Vec::new(),
            has_errors: false,
        }
    }

    fn read_unset(&mut self, table: &mut Table<'_>) {
        // A stored network may define a custom option of this name, which takes precedence.
        if self.dictionary.code_of(None, "unset").is_some() {
            return;
        }

        let paths = table.list("unset", |text| {
            self.dictionary
                .parse_path(text)
                .map_err(|error| error.to_string())
        });
        self.unset.extend(paths.iter().map(|path| path.value));
    }

    /// Reads all keys that are left in a table.
    fn read_values(&mut self, table: &mut Table<'_>, keys: Keys) {
        for (key, at, written) in table.rest() {
            match value_of(written).and_then(|value| self.encode(keys, key, value)) {
                Ok(instances) => {
                    let path = table.field(key);
                    let locations = instance_offsets(written, at, instances.len());
                    let located = instances.into_iter().zip(locations);
                    self.values
                        .extend(located.map(|(instance, at)| LocatedInstance {
                            instance,
                            path: path.clone(),
                            at,
                        }));
                }
                Err(error) => {
                    table.problem(offset_of(written, at, &error.steps), key, error.to_string());
                    self.has_errors = true;
                }
            }
        }
    }

    /// Encodes a value, after taking out its expressions and the parts that switch an option off.
    fn encode(&mut self, keys: Keys, key: &str, value: Value) -> Result<Vec<Instance>, ValueError> {
        let dictionary = self.dictionary;
        let encode = |value: Value| match keys {
            Keys::Names => dictionary.encode(key, &value),
            Keys::RawCodes => dictionary.encode_raw(key, &value),
        };
        let is_encodable = |value| encode(value).is_ok();

        let known = self.computed.len();
        let mut rest = dictionary.take_computed(key, value, &is_encodable, &mut self.computed);
        for option in &mut self.computed[known..] {
            option.raw = keys == Keys::RawCodes;
        }

        if self.inherits {
            rest = rest.and_then(|value| {
                dictionary.take_unset(key, value, &is_encodable, &mut self.unset)
            });
        }
        rest.map_or(Ok(Vec::new()), encode)
    }

    fn sort(&mut self) {
        let order = |path: v1::OptionPath| (path.code, path.enterprise, path.sub_option);
        self.unset.sort_by_key(|path| order(*path));
        self.unset.dedup();
        self.computed.sort_by_key(|option| option.path.map(order));
        self.values.sort_by_key(|LocatedInstance { instance, .. }| {
            (instance.code, enterprise_of(instance.code, &instance.data))
        });
    }

    /// Reports the first entry of `force` that names no option of this scope.
    fn check_forced(&self, table: &Table<'_>, forced: &[Located<String>]) {
        // An entry may name the option whose error has been reported already.
        if forced.is_empty() || self.has_errors {
            return;
        }

        let mut names = Vec::new();
        for value in &self.values {
            names.push(self.dictionary.name_of(&value.instance));
        }
        for option in &self.computed {
            names.push(self.dictionary.name_of_computed(option));
        }

        let is_set = |force: &str| names.iter().any(|name| is_named(name, force));
        if let Some(force) = forced.iter().find(|force| !is_set(&force.value)) {
            let suggestion = did_you_mean(&force.value, names.iter().map(String::as_str));
            let message = format!(
                "cannot force `{}` because it is not set in this table{suggestion}",
                force.value
            );
            table.problem(force.at, "force", message);
        }
    }

    /// Marks the `forced` options, and records where each value is written. `None` if the scope is empty.
    fn finish(
        mut self,
        forced: &[Located<String>],
        locations: &mut Locations,
    ) -> Option<v1::DhcpOptions> {
        let is_forced = |name: &str| forced.iter().any(|force| is_named(name, &force.value));
        for option in &mut self.computed {
            option.forced = is_forced(&self.dictionary.name_of_computed(option));
        }

        let mut options = Vec::new();
        let mut found = Vec::new();
        for LocatedInstance { instance, path, at } in self.values {
            options.push(v1::DhcpOption {
                forced: is_forced(&self.dictionary.name_of(&instance)),
                code: instance.code.into(),
                data: instance.data,
            });
            found.push((at, path));
        }
        locations.set_options(found);

        let is_empty = options.is_empty() && self.unset.is_empty() && self.computed.is_empty();
        (!is_empty).then_some(v1::DhcpOptions {
            options,
            unset: self.unset,
            computed: self.computed,
            ..v1::DhcpOptions::default()
        })
    }
}

/// Whether an entry of `force` refers to the option `name`, in full or by the part before the first dot.
fn is_named(name: &str, force: &str) -> bool {
    name == force || name.split_once('.').is_some_and(|(name, _)| name == force)
}

/// An option instance and its location in the file.
struct LocatedInstance {
    instance: Instance,
    /// The path of its key.
    path: String,
    at: usize,
}

/// The offset of each instance. Multiple instances are written as an array or table with one entry each.
fn instance_offsets(value: &DeValue<'_>, at: usize, count: usize) -> Vec<usize> {
    let inside: Vec<usize> = match value {
        DeValue::Array(values) => values.iter().map(|value| value.span().start).collect(),
        DeValue::Table(entries) => entries.iter().map(|(key, _)| key.span().start).collect(),
        _ => Vec::new(),
    };
    if count > 1 && inside.len() == count {
        inside
    } else {
        vec![at; count]
    }
}

/// Follows `steps` into a value as far as possible and returns that offset.
fn offset_of(value: &DeValue<'_>, at: usize, steps: &[Step]) -> usize {
    let Some((step, further)) = steps.split_first() else {
        return at;
    };
    let inside = match (step, value) {
        (Step::Item(i) | Step::Field(i), DeValue::Array(values)) => {
            values.get(*i).map(|value| (value.span().start, value))
        }
        (Step::Key(wanted), DeValue::Table(entries)) => {
            let mut entries = entries.iter();
            entries
                .find(|(key, _)| key.get_ref() == wanted)
                .map(|(key, value)| (key.span().start, value))
        }
        _ => None,
    };
    inside.map_or(at, |(at, value)| offset_of(value.get_ref(), at, further))
}

fn value_of(value: &DeValue<'_>) -> Result<Value, ValueError> {
    Ok(match value {
        DeValue::String(text) => Value::Text(text.clone().into_owned()),
        DeValue::Boolean(flag) => Value::Bool(*flag),
        DeValue::Integer(number) => {
            let fail = |_| "the integer is out of range".to_owned();
            Value::Integer(i64::from_str_radix(number.as_str(), number.radix()).map_err(fail)?)
        }
        DeValue::Array(values) => {
            let item = |(i, value): (usize, &toml::Spanned<DeValue<'_>>)| {
                value_of(value.get_ref()).map_err(|error| error.inside(Step::Item(i)))
            };
            Value::List(
                values
                    .iter()
                    .enumerate()
                    .map(item)
                    .collect::<Result<_, _>>()?,
            )
        }
        DeValue::Table(entries) => {
            let entry = |(key, value): (&toml::Spanned<_>, &toml::Spanned<DeValue<'_>>)| {
                let key: &std::borrow::Cow<'_, str> = key.get_ref();
                let key = key.clone().into_owned();
                match value_of(value.get_ref()) {
                    Ok(value) => Ok((key, value)),
                    Err(error) => Err(error.inside(Step::Key(key))),
                }
            };
            Value::Table(
                entries
                    .iter()
                    .map(entry)
                    .collect::<Result<_, ValueError>>()?,
            )
        }
        DeValue::Float(_) | DeValue::Datetime(_) => {
            return Err(format!("an option value cannot contain {}", type_name(value)).into());
        }
    })
}
