//! The keys that `[[hook]]` and `[[lookup]]` share.

use std::path::PathBuf;
use std::time::Duration;

use leasehold_config::parser::{Shape, Source, Table};
use leasehold_config::{format_duration, parse_duration};
use leasehold_store_hooks::{Url, WebhookConfig};

use super::secrets::check_not_removed;

const TIMEOUT_MAX: Duration = Duration::from_secs(60);

pub(super) fn non_empty(text: &str) -> Result<String, String> {
    if text.is_empty() {
        Err("must not be empty".to_owned())
    } else {
        Ok(text.to_owned())
    }
}

pub(super) fn read_timeout(table: &mut Table<'_>) -> Option<Duration> {
    table.declare("timeout", Shape::Duration(None), false);
    let timeout = table.parsed("timeout", |text| {
        let timeout = Some(parse_duration(text)?).filter(|it| !it.is_zero() && *it <= TIMEOUT_MAX);
        timeout.ok_or_else(|| {
            format!(
                "must be greater than 0 and at most {}",
                format_duration(TIMEOUT_MAX)
            )
        })
    });
    Some(timeout?.value)
}

/// Checks that the table has one kind of target, and no keys of another. Each kind lists its keys, the first of which
/// selects it.
pub(super) fn check_kind(table: &Table<'_>, kinds: &[&[&str]]) {
    let Some(own) = kinds.iter().rfind(|keys| table.has(keys[0])) else {
        let names = Vec::from_iter(kinds.iter().map(|keys| format!("`{}`", keys[0])));
        return table.missing("url", &format!("set either {}", names.join(" or ")));
    };

    if own.contains(&"secret_file") && !table.has("secret_file") {
        table.missing(
            "secret_file",
            "specify the file with the secret that signs the requests",
        );
    }

    for (key, at) in table.keys() {
        if !own.contains(&key) && kinds.iter().any(|keys| keys.contains(&key)) {
            table.problem(
                at,
                key,
                format!("cannot be combined with `{}`; remove one of them", own[0]),
            );
        }
    }
}

pub(super) fn read_path(
    table: &mut Table<'_>,
    key: &'static str,
    source: &Source,
) -> Option<PathBuf> {
    Some(source.resolve(&table.parsed(key, non_empty)?.value))
}

pub(super) fn read_http(
    table: &mut Table<'_>,
    source: &Source,
    secret_file: Option<PathBuf>,
) -> Option<WebhookConfig> {
    let url = table.parsed("url", |text| check_not_removed(text)?.parse::<Url>());
    let at = table.offset("ca");
    let ca = read_path(table, "ca", source);

    let url = url?.value;
    if ca.is_some() && !url.is_https() {
        table.problem(at, "ca", "requires a `url` that starts with https://");
    }
    Some(WebhookConfig {
        url,
        secret_file: secret_file?,
        ca,
    })
}
