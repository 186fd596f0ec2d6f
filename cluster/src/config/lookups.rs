//! `[[lookup]]` in the file of a store node.

use std::path::Path;
use std::time::Duration;

use leasehold_config::parser::{Shape, Source, Table};
use leasehold_config::security::name;
use leasehold_config::{format_duration, parse_duration};
use leasehold_store::LookupsConfig;
use leasehold_store_hooks::radius::RadiusConfig;
use leasehold_store_hooks::{LookupConfig, LookupTarget, WebhookConfig};
use serde::Serialize;

use super::radius::{self, RadiusText};
use super::target::{check_kind, read_http, read_path, read_timeout};

const LOOKUPS_MAX: usize = 16;
const RADIUS_PORT: u16 = 1812;
const TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for 6,000 clients a second if the system takes 20 ms.
const CONCURRENCY: u64 = 128;
const REFRESH: Duration = Duration::from_secs(3600);
const NO_REFRESH: &str = "off";
const ANSWERS_MAX: u64 = 1_000_000;

pub(super) fn read(root: &mut Table<'_>, source: &Source) -> Option<LookupsConfig> {
    let mut lookups: Vec<LookupConfig> = Vec::new();
    for mut table in root.tables("lookup") {
        match read_lookup(&mut table, source) {
            Some(_) if lookups.len() == LOOKUPS_MAX => {
                root.problem(
                    table.at,
                    "lookup",
                    format!("a node can have at most {LOOKUPS_MAX} lookups"),
                );
                break;
            }
            Some(lookup) if lookups.iter().any(|other| other.name == lookup.name) => {
                table.problem(
                    table.at,
                    "name",
                    format!("`{}` is used twice; rename one lookup", lookup.name),
                );
            }
            lookup => lookups.extend(lookup),
        }
        table.finish();
    }

    (!lookups.is_empty()).then_some(LookupsConfig {
        lookups,
        read_host: leasehold_http::read_host,
    })
}

fn read_lookup(table: &mut Table<'_>, source: &Source) -> Option<LookupConfig> {
    let name = table.required(
        "name",
        "name the lookup, such as \"crm\"",
        name("lookup name"),
    );

    let timeout = read_timeout(table).unwrap_or(TIMEOUT);
    let concurrency = table
        .number("concurrency", 1, 512)
        .map_or(CONCURRENCY, |it| it.value);
    let answers_max = table
        .number("answers_limit", 1, 4_000_000)
        .map_or(ANSWERS_MAX, |it| it.value);
    table.declare("refresh", Shape::Duration(Some(NO_REFRESH)), false);
    let refresh = table.parsed("refresh", parse_refresh);

    let radius_keys = [
        "radius",
        "secret_file",
        "user_name",
        "attributes",
        "require_message_authenticator",
        "select_by",
        "session_limit_message",
    ];
    check_kind(table, &[&["url", "secret_file", "ca"], &radius_keys]);

    let secret_file = read_path(table, "secret_file", source);
    let http = read_http(table, source, secret_file.clone()).map(LookupTarget::Http);
    let responses = radius::read_responses(table);
    let radius = radius::read(table, RADIUS_PORT, secret_file);
    let radius = radius.map(|config| {
        LookupTarget::Radius(RadiusConfig {
            responses,
            ..config
        })
    });

    Some(LookupConfig {
        name: name?.value,
        timeout,
        concurrency: concurrency.try_into().ok()?,
        refresh: refresh.map_or(Some(REFRESH), |it| it.value),
        answers_max: answers_max.try_into().ok()?,
        target: http.or(radius)?,
    })
}

fn parse_refresh(text: &str) -> Result<Option<Duration>, String> {
    if text == NO_REFRESH {
        return Ok(None);
    }
    match parse_duration(text) {
        Ok(interval) if interval.as_secs() >= 1 => Ok(Some(interval)),
        Ok(_) => Err(format!("must be at least 1s, or \"{NO_REFRESH}\"")),
        Err(why) => Err(format!("{why}; \"{NO_REFRESH}\" turns it off")),
    }
}

/// The serialized form. TOML omits `None` fields.
#[derive(Serialize)]
pub(super) struct LookupText<'c> {
    name: &'c str,
    #[serde(flatten)]
    target: TargetText<'c>,
    require_message_authenticator: Option<bool>,
    select_by: Option<Vec<&'c str>>,
    session_limit_message: Option<&'c str>,
    timeout: String,
    concurrency: usize,
    refresh: String,
    answers_limit: usize,
}

#[derive(Serialize)]
#[serde(untagged)]
enum TargetText<'c> {
    Http {
        url: String,
        secret_file: &'c Path,
        ca: Option<&'c Path>,
    },
    Radius(RadiusText<'c>),
}

impl<'c> LookupText<'c> {
    pub(super) fn new(lookup: &'c LookupConfig) -> Self {
        let (target, responses) = match &lookup.target {
            LookupTarget::Http(WebhookConfig {
                url,
                secret_file,
                ca,
            }) => (
                TargetText::Http {
                    url: url.expose(),
                    secret_file,
                    ca: ca.as_deref(),
                },
                None,
            ),
            LookupTarget::Radius(config) => (
                TargetText::Radius(RadiusText::new(config)),
                Some(&config.responses),
            ),
        };

        Self {
            name: &lookup.name,
            target,
            require_message_authenticator: responses.map(|it| it.require_message_authenticator),
            select_by: responses.map(|it| {
                it.select_by
                    .iter()
                    .map(|selector| &*selector.name)
                    .collect()
            }),
            session_limit_message: responses.map(|it| &*it.session_limit_message),
            timeout: format_duration(lookup.timeout),
            concurrency: lookup.concurrency,
            refresh: lookup
                .refresh
                .map_or(NO_REFRESH.to_owned(), format_duration),
            answers_limit: lookup.answers_max,
        }
    }
}
