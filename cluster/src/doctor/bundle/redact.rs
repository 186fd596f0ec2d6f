//! Removes secrets from settings and logs.
//!
//! A bundle leaves the site, so this removes more than [`secrets`] does: text in settings is kept only if it is known to
//! be harmless.

use std::io;
use std::net::{IpAddr, SocketAddr};

use jiff::Timestamp;
use leasehold_config::parse_duration;
use toml::Value;

use crate::config::secrets::{self, REMOVED};

/// The keys whose values are names, paths or keywords.
const HARMLESS_KEYS: &str = "address allocator answering auto bootstrap_until buckets ca cert class classes cluster \
    conflict_resolution crl data domain events folder format frontends identify_by installation level link links \
    lock_file lookup lookup_fallback lookup_unknown name pools primary queue_size refresh reserve \
    secondary select_by status_socket store type update zone";
/// Below these keys, as below [`secrets::KEYS`], a value of any form is removed.
const OPAQUE_KEYS: [&str; 2] = ["user_name", "vendor_options"];

/// Redacts a valid node file or network file.
pub(super) fn settings(text: &str) -> io::Result<String> {
    // The parser's error would quote the text.
    let table = text.parse().map_err(|_| io::Error::other("invalid TOML"))?;
    let mut root = Value::Table(table);
    redact("", &mut root, false);

    toml::to_string(&root).map_err(io::Error::other)
}

/// Sites name their own options, so in those a key says nothing about its value.
fn redact(key: &str, value: &mut Value, is_option: bool) {
    match value {
        _ if secrets::KEYS.contains(&key) || OPAQUE_KEYS.contains(&key) => *value = REMOVED.into(),
        Value::Array(hosts) if key == "host" => {
            *value = format!("({} removed)", hosts.len()).into()
        }
        Value::Array(items) => {
            for item in items {
                redact(key, item, is_option);
            }
        }
        Value::Table(table) => {
            for (inner, value) in table {
                redact(inner, value, is_option || key == "options");
            }
        }
        Value::String(text) if is_address(text) => {}
        _ if is_option => *value = REMOVED.into(),
        Value::String(text) if !is_harmless(key, text) => *value = REMOVED.into(),
        _ => {}
    }
}

fn is_harmless(key: &str, text: &str) -> bool {
    HARMLESS_KEYS.split(' ').any(|harmless| harmless == key)
        || parse_duration(text).is_ok()
        || matches!(text, "unlimited" | "infinite" | "off")
}

/// Also accepts a prefix, a range, or an address with a port.
fn is_address(text: &str) -> bool {
    let is_ip = |text: &str| text.parse::<IpAddr>().is_ok();

    match text.split_once(['/', '-']) {
        Some((first, rest)) => is_ip(first) && (is_ip(rest) || rest.parse::<u8>().is_ok()),
        None => is_ip(text) || text.parse::<SocketAddr>().is_ok(),
    }
}

/// Turns the output of `journalctl --output=json` into lines.
pub(super) fn journal(entries: &str) -> String {
    let mut lines = String::new();

    for entry in entries.lines() {
        let entry: serde_json::Value = serde_json::from_str(entry).unwrap_or_default();
        let field = |name: &str| entry[name].as_str().unwrap_or_default();

        let micros = field("__REALTIME_TIMESTAMP").parse().unwrap_or(0);
        let time = Timestamp::from_microsecond(micros).unwrap_or_default();
        let message = message(field("LEASEHOLD_EVENT"), field("MESSAGE"));
        lines += &format!("{time:.3} {} {message}\n", field("_SYSTEMD_UNIT"));
    }

    if lines.is_empty() {
        lines += "journald has no entries that this user can read";
    }
    lines
}

fn message<'a>(event: &'a str, text: &'a str) -> &'a str {
    match event {
        "" if text.starts_with("thread '") && text.contains(" panicked at ") => text,
        // Standard error and failed reloads can quote the node file.
        "" => REMOVED,
        "reload_failed" => event,
        // `detail` is whatever a program or server said.
        _ => text.split(" detail=").next().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn log_keeps_events_and_panics_but_not_what_files_and_programs_said() {
        let entries = [
            json!({"MESSAGE": "store.toml:3: `PLANTED` is not a duration"}),
            json!({"MESSAGE": "cannot reload: `PLANTED`", "LEASEHOLD_EVENT": "reload_failed"}),
            json!({"MESSAGE": "cannot deliver hook=a detail=PLANTED", "LEASEHOLD_EVENT": "hook_failed"}),
            json!({"MESSAGE": "thread 'main' (7) panicked at a.rs:1:2:"}),
        ];
        let log = super::journal(&entries.map(|entry| entry.to_string()).join("\n"));

        assert!(!log.contains("PLANTED"), "{log}");
        for kept in ["reload_failed", "hook=a", "a.rs:1:2"] {
            assert!(log.contains(kept), "{log}");
        }
    }
}
