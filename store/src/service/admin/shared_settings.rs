//! Compares the settings that the processes of one role report, and chooses those for a new one.
//!
//! Viewers may read the warnings, so these show only the values of the history and the backups.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::v1::{SharedSettings, SharedTable, Warning, WarningCode};

use super::errors::name_list;
use super::view::Processes;

const PUBLIC_TABLES: [&str; 2] = ["history", "backup"];

/// Ignores the processes that report no settings, as those of the previous release do.
pub(super) fn warnings(processes: &Processes) -> Vec<Warning> {
    let reports: Vec<_> = processes
        .iter()
        .filter_map(|(name, process)| Some((name.as_str(), process.settings.as_ref()?)))
        .collect();

    let mut warnings = Vec::new();
    let mut all_tables = BTreeMap::new();
    for (name, settings) in &reports {
        all_tables.extend(settings.tables.iter().map(|table| (table.title(), table)));
        warnings.extend(settings.lacking_files().map(|table| Warning {
            code: WarningCode::FileMissing.into(),
            subject: (*name).to_owned(),
            text: format!(
                "{name}: {} is off, because a file that it names is missing",
                table.title()
            ),
        }));
    }

    for table in all_tables.values() {
        let texts = differences(table, &reports).into_iter();
        warnings.extend(texts.map(|text| Warning::new(WarningCode::SettingsDiffer, text)));
    }
    warnings
}

/// Compares the tables that have the header and name of `wanted`.
fn differences(wanted: &SharedTable, reports: &[(&str, &SharedSettings)]) -> Vec<String> {
    let mut found = Vec::new();
    let mut lacking = Vec::new();
    for (name, settings) in reports {
        let mut tables = settings.tables.iter();
        match tables.find(|table| table.header == wanted.header && table.name == wanted.name) {
            Some(table) => found.push((*name, table)),
            None if settings.inapplicable.contains(&wanted.header) => {}
            None => lacking.push(*name),
        }
    }

    let mut texts = Vec::new();
    if !lacking.is_empty() {
        let having = Vec::from_iter(found.iter().map(|(name, _)| *name));
        texts.push(format!(
            "{} is set on {}, but not on {}",
            wanted.title(),
            name_list(&having),
            name_list(&lacking)
        ));
    }

    let settings = found.iter().flat_map(|(_, table)| &table.settings);
    let keys: BTreeSet<&str> = settings.map(|setting| setting.key.as_str()).collect();
    for key in keys {
        let is_public = PUBLIC_TABLES.contains(&wanted.header.as_str());
        if let Some(values) = differing_values(key, &found, is_public) {
            texts.push(format!("`{key}` of {} differs: {values}", wanted.title()));
        }
    }
    texts
}

/// Says which processes have which value of a key, unless all have the same.
fn differing_values(key: &str, tables: &[(&str, &SharedTable)], is_public: bool) -> Option<String> {
    let mut holders = BTreeMap::<Option<&str>, Vec<&str>>::new();
    for (name, table) in tables {
        let setting = table.settings.iter().find(|setting| setting.key == key);
        let value = setting.map(|setting| setting.compared.as_str());
        holders.entry(value).or_default().push(name);
    }
    if holders.len() < 2 {
        return None;
    }

    let mut groups = Vec::from_iter(holders);
    groups.sort_by_key(|(value, names)| (value.is_none(), names.first().copied()));

    let mut parts = Vec::new();
    for (value, names) in groups {
        let shown = match value {
            None => "not set",
            Some(value) if is_public => value,
            Some(_) if parts.is_empty() => "one value",
            Some(_) => "another",
        };
        parts.push(format!("{shown} on {}", name_list(&names)));
    }
    Some(parts.join("; "))
}

/// The first of the reports. Tables that do not apply to its process come from the next ones.
pub(crate) fn for_new_node<'r>(
    mut reports: impl Iterator<Item = &'r SharedSettings>,
) -> Option<SharedSettings> {
    let mut chosen = reports.next()?.clone();

    for other in reports {
        let tables = other.tables.iter();
        let wanted = tables.filter(|table| chosen.inapplicable.contains(&table.header));
        chosen.tables.extend(wanted.cloned());
        chosen
            .inapplicable
            .retain(|header| other.inapplicable.contains(header));
    }

    // A weak password could be guessed from its digest.
    let settings = chosen
        .tables
        .iter_mut()
        .flat_map(|table| &mut table.settings);
    settings.for_each(|setting| setting.compared.clear());
    Some(chosen)
}

#[cfg(test)]
mod tests {
    use leasehold_proto::v1::{ProcessInfo, SharedSetting};

    use super::*;

    /// A process with one table that has one key.
    fn process(header: &str, key: &str, value: &str) -> ProcessInfo {
        let setting = SharedSetting {
            key: key.to_owned(),
            value: value.to_owned(),
            compared: value.to_owned(),
            is_incomplete: false,
        };
        let table = SharedTable {
            header: header.to_owned(),
            settings: vec![setting],
            ..Default::default()
        };
        reporting(vec![table], &[])
    }

    fn reporting(tables: Vec<SharedTable>, inapplicable: &[&str]) -> ProcessInfo {
        ProcessInfo {
            settings: Some(SharedSettings {
                tables,
                inapplicable: inapplicable.iter().map(|it| (*it).to_owned()).collect(),
            }),
            ..Default::default()
        }
    }

    fn texts(processes: &[ProcessInfo]) -> Vec<String> {
        let names = (1..).map(|number| format!("s{number}"));
        let warnings = warnings(&names.zip(processes.iter().cloned()).collect());
        warnings.into_iter().map(|warning| warning.text).collect()
    }

    #[test]
    fn differences_are_named_and_only_harmless_values_are_shown() {
        let keep = |value| process("history", "keep", value);
        assert_eq!(
            texts(&[
                keep("400d"),
                keep("90d"),
                keep("400d"),
                reporting(Vec::new(), &[])
            ]),
            [
                "[history] is set on s1, s2, s3, but not on s4",
                "`keep` of [history] differs: 400d on s1, s3; 90d on s2"
            ]
        );

        let allow = |value| process("leasequery", "allow", value);
        assert_eq!(
            texts(&[allow("b"), allow("a")]),
            ["`allow` of [leasequery] differs: one value on s1; another on s2"]
        );
    }

    #[test]
    fn older_releases_and_nodes_without_http_neither_differ_nor_are_copied() {
        let processes = [
            ProcessInfo::default(),
            reporting(Vec::new(), &["http.proxy"]),
            process("http.proxy", "token_name", "a"),
            process("http.proxy", "token_name", "a"),
        ];
        assert_eq!(texts(&processes), [""; 0]);

        let reports = processes.iter().flat_map(|process| &process.settings);
        let chosen = for_new_node(reports).unwrap();
        let [table] = &chosen.tables[..] else {
            panic!("{chosen:?}")
        };
        assert_eq!(table.settings[0].value, "a");
        assert_eq!(table.settings[0].compared, "");
    }
}
