//! The settings that all nodes of a role need alike.
//!
//! Each process reports them to the leader, which compares them for `status` and passes them on to `join`. They are
//! taken from the effective configuration, so that neither spelling nor defaults make a difference.
//!
//! A key that is added to one of these tables is carried and compared, unless this module says that it belongs to one
//! machine or names a file, or [`secrets`] says that it may hold a secret.

use std::path::{Path, PathBuf};

use leasehold_common::bytes::hex;
use leasehold_proto::v1::{SharedSetting, SharedSettings, SharedTable};
use leasehold_proto_grpc::token::sha256;
use leasehold_store::StoreConfig;
use toml::{Table, Value};

use super::{FrontendFile, StoreFile, secrets};

pub(crate) const STORE_TABLES: &[&str] = &[
    "history", "backup", "witness", "dns", SIGN_ON, "hook", "lookup",
];
pub(crate) const FRONTEND_TABLES: &[&str] = &["leasequery"];
pub(crate) const SIGN_ON: &str = "http.proxy";
const RELOADED_TABLES: [&str; 3] = ["backup", "hook", "lookup"];

/// Keys that belong to one machine. One node is enough to write the history log.
const LOCAL_KEYS: [&str; 4] = ["folder", "file", "syslog", "hash_key"];
/// Keys that name files which must exist on each machine, though not at the same path.
const FILE_KEYS: [&str; 7] = [
    "secret_file",
    "keys",
    "program",
    "read",
    "write",
    "ca",
    "tls",
];

impl StoreFile {
    /// `None` if a path is not UTF-8. `path` is where the file was loaded from.
    pub(crate) fn shared_settings(&self, path: &Path) -> Option<SharedSettings> {
        let mut settings = describe(&self.to_toml().ok()?, STORE_TABLES, path)?;
        if self.http.is_none() {
            settings.inapplicable.push(SIGN_ON.to_owned());
        }
        Some(settings)
    }

    /// The configuration to start with: without the tables whose files have not been copied to this machine yet.
    pub(crate) fn usable_process(&self, path: &Path) -> StoreConfig {
        let mut process = self.process.clone();
        let settings = self.shared_settings(path);

        for table in settings.iter().flat_map(SharedSettings::lacking_files) {
            log_missing_files(table, path);
            match (table.header.as_str(), &mut process.lookups) {
                ("witness", _) => process.witness = None,
                ("dns", _) => process.dns_keys = None,
                ("hook", _) => process.hooks.retain(|hook| hook.name != table.name),
                ("lookup", Some(all)) => all.lookups.retain(|lookup| lookup.name != table.name),
                _ => {}
            }
        }

        process.shared_settings = settings;
        process
    }
}

impl FrontendFile {
    /// Returns the settings to report. Turns leasequery off if its files have not been copied to this machine yet.
    pub(crate) fn prepare_shared_settings(&mut self, path: &Path) -> Option<SharedSettings> {
        let settings = describe(&self.to_toml().ok()?, FRONTEND_TABLES, path)?;
        for table in settings.lacking_files() {
            log_missing_files(table, path);
            self.leasequery = None;
        }
        Some(settings)
    }
}

/// The settings in effect after a reload, which leaves some tables as they were at the start.
pub(crate) fn after_reload(mut started: SharedSettings, mut new: SharedSettings) -> SharedSettings {
    let is_reloaded = |table: &SharedTable| RELOADED_TABLES.contains(&table.header.as_str());
    started.tables.retain(|table| !is_reloaded(table));
    new.tables.retain(is_reloaded);

    started.tables.append(&mut new.tables);
    started
}

/// The files that a table names, and that do not exist on this machine.
pub(crate) fn missing_files(table: &SharedTable, node_file: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for setting in &table.settings {
        if FILE_KEYS.contains(&setting.key.as_str())
            && let Ok(value) = setting.value.parse::<Value>()
        {
            let names = match &value {
                Value::Table(files) => Vec::from_iter(files.values()),
                other => Vec::from_iter(items(other)),
            };
            let names = names.into_iter().filter_map(Value::as_str);
            paths.extend(names.map(|name| directory(node_file).join(name)));
        }
    }

    // Any other error is reported by whatever opens the file.
    paths.retain(|path| matches!(path.try_exists(), Ok(false)));
    paths
}

fn log_missing_files(table: &SharedTable, node_file: &Path) {
    for path in missing_files(table, node_file) {
        // Log reference: The node file names a secret, key or program that is not on this machine, so the process runs
        // without that table. Copy the file from another node or correct the path, and restart the process.
        tracing::warn!(
            event = "file_missing",
            "{} is off, because {} does not exist",
            table.title(),
            path.display()
        );
    }
}

fn describe(effective: &str, headers: &[&str], node_file: &Path) -> Option<SharedSettings> {
    let root = Value::Table(effective.parse().ok()?);

    let mut settings = SharedSettings::default();
    for header in headers {
        let found = header
            .split('.')
            .try_fold(&root, |outer, key| outer.get(key));
        let tables = found
            .into_iter()
            .flat_map(items)
            .filter_map(Value::as_table);
        settings
            .tables
            .extend(tables.map(|table| describe_table(header, table, node_file)));
    }
    Some(settings)
}

fn describe_table(header: &str, table: &Table, node_file: &Path) -> SharedTable {
    let name = table.get("name").and_then(Value::as_str);
    let mut shared = SharedTable {
        header: header.to_owned(),
        name: name.unwrap_or_default().to_owned(),
        ..SharedTable::default()
    };

    for (key, value) in table {
        if key != "name" && !LOCAL_KEYS.contains(&key.as_str()) && !items(value).is_empty() {
            shared
                .settings
                .push(describe_setting(key, value, node_file));
        }
    }

    shared.lacks_files = !missing_files(&shared, node_file).is_empty();
    shared
}

fn describe_setting(key: &str, value: &Value, node_file: &Path) -> SharedSetting {
    let (public, secret) = secrets::split(key, value);
    let is_file = FILE_KEYS.contains(&key);

    let compared = match &secret {
        Some(secret) => hex(&sha256(secret.to_string().as_bytes())),
        None if is_file => String::new(),
        None => sorted(&public).to_string(),
    };
    let carried = if is_file {
        relative(&public, directory(node_file))
    } else {
        public
    };

    SharedSetting {
        key: key.to_owned(),
        value: carried.to_string(),
        is_incomplete: secret.is_some(),
        compared,
    }
}

fn sorted(value: &Value) -> Value {
    let mut value = value.clone();
    if let Value::Array(items) = &mut value {
        items.sort_by_cached_key(Value::to_string);
    }
    value
}

/// Rewrites the paths below `dir`, so that they lead below another node's directory.
fn relative(value: &Value, dir: &Path) -> Value {
    match value {
        Value::Array(paths) => Value::Array(paths.iter().map(|path| relative(path, dir)).collect()),
        Value::Table(paths) => {
            let paths = paths
                .iter()
                .map(|(key, path)| (key.clone(), relative(path, dir)));
            Value::Table(paths.collect())
        }
        Value::String(path) => {
            let below = Path::new(path)
                .strip_prefix(dir)
                .ok()
                .and_then(Path::to_str);
            below.unwrap_or(path).into()
        }
        other => other.clone(),
    }
}

/// The elements of an array, or any other value by itself.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        other => std::slice::from_ref(other),
    }
}

fn directory(node_file: &Path) -> &Path {
    node_file.parent().unwrap_or(Path::new(""))
}
