//! Parses option values and custom option definitions.

use leasehold_model::options::{Dictionary, Instance, Step, Value, ValueError, enterprise_of};
use leasehold_proto::types::did_you_mean;
use leasehold_proto::v1;
use toml::de::DeValue;

use super::keys::narrow;
use super::location::Locations;
use super::reader::NetworkReader;
use crate::parser::{Table, type_name};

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

        let mut unset = Vec::new();
        // A stored network may define a custom option of this name, which takes precedence.
        if dictionary.code_of(None, "unset").is_none() {
            let paths = table.list("unset", |text| {
                dictionary
                    .parse_path(text)
                    .map_err(|error| error.to_string())
            });
            unset.extend(paths.iter().map(|path| path.value));
        }

        // Expressions and values that switch an option off are taken out first. The rest is
        // encoded.
        let mut computed: Vec<v1::ComputedOption> = Vec::new();
        let mut encode = |is_raw: bool, key: &str, value: Value| {
            let encoder = if is_raw {
                Dictionary::encode_raw
            } else {
                Dictionary::encode
            };
            let is_valid = |value| encoder(dictionary, key, &value).is_ok();
            let known = computed.len();
            let rest = dictionary.take_computed(key, value, &is_valid, &mut computed);
            for option in &mut computed[known..] {
                option.raw = is_raw;
            }
            let Some(value) = rest else {
                return Ok(Vec::new());
            };

            let rest = if inherits {
                dictionary.take_unset(key, value, &is_valid, &mut unset)
            } else {
                Some(value)
            };
            rest.map_or(Ok(Vec::new()), |value| encoder(dictionary, key, &value))
        };

        let mut parsed = Vec::new();
        let mut is_valid = read_values(&mut table, &mut parsed, |name, value| {
            encode(false, name, value)
        });
        if let Some(mut raw) = raw {
            is_valid &= read_values(&mut raw, &mut parsed, |code, value| {
                encode(true, code, value)
            });
        }

        unset.sort_by_key(|path| (path.code, path.enterprise, path.sub_option));
        unset.dedup();
        parsed.sort_by_key(|LocatedInstance { instance, .. }| {
            (instance.code, enterprise_of(instance.code, &instance.data))
        });
        computed.sort_by_key(|option| {
            option
                .path
                .map(|path| (path.code, path.enterprise, path.sub_option))
        });

        let mut names: Vec<String> = parsed
            .iter()
            .map(|parsed| dictionary.name_of(&parsed.instance))
            .collect();
        names.extend(
            computed
                .iter()
                .map(|option| dictionary.name_of_computed(option)),
        );
        let is_set = |force: &String| names.iter().any(|name| is_named(name, force));

        // An option that failed to parse is missing from `names`, and has been reported already.
        if is_valid && let Some(force) = forced.iter().find(|force| !is_set(&force.value)) {
            let suggestion = did_you_mean(&force.value, names.iter().map(String::as_str));
            let message = format!(
                "cannot force `{}` because it is not set in this table{suggestion}",
                force.value
            );
            table.problem(force.at, "force", message);
        }

        for (option, name) in computed.iter_mut().zip(&names[parsed.len()..]) {
            option.forced = forced.iter().any(|force| is_named(name, &force.value));
        }
        let mut options = Vec::new();
        let mut found = Vec::new();
        for (LocatedInstance { instance, path, at }, name) in parsed.into_iter().zip(&names) {
            options.push(v1::DhcpOption {
                code: instance.code.into(),
                data: instance.data,
                forced: forced.iter().any(|force| is_named(name, &force.value)),
            });
            found.push((at, path));
        }
        locations.set_options(found);

        (!options.is_empty() || !unset.is_empty() || !computed.is_empty()).then_some(
            v1::DhcpOptions {
                options,
                unset,
                computed,
                ..v1::DhcpOptions::default()
            },
        )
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

/// Reads all keys that are left in a table. Returns `false` if one of them has an error.
fn read_values(
    table: &mut Table<'_>,
    parsed: &mut Vec<LocatedInstance>,
    mut encode: impl FnMut(&str, Value) -> Result<Vec<Instance>, ValueError>,
) -> bool {
    let mut is_valid = true;
    for (key, at, written) in table.rest() {
        match value_of(written).and_then(|value| encode(key, value)) {
            Ok(instances) => {
                let path = table.field(key);
                let locations = instance_offsets(written, at, instances.len());
                let located = instances.into_iter().zip(locations);
                parsed.extend(located.map(|(instance, at)| LocatedInstance {
                    instance,
                    path: path.clone(),
                    at,
                }));
            }
            Err(error) => {
                table.problem(offset_of(written, at, &error.steps), key, error.to_string());
                is_valid = false;
            }
        }
    }
    is_valid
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
