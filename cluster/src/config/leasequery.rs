//! `[leasequery]` in the file of a frontend.

use leasehold_config::parse_prefix_or_address;
use leasehold_config::parser::{Source, Table};
use leasehold_config::security::read_tls;
use leasehold_frontend::leasequery::LeasequeryConfig;
use leasehold_proto_grpc::tls::TlsFiles;
use serde::Serialize;

/// RFC 5460 §5.6.
const CONNECTIONS_DEFAULT: usize = 10;
/// Each uses one of the 100 concurrent RPCs that a store node allows per connection.
const CONNECTIONS_MAX: u64 = 64;

pub(super) fn read(root: &mut Table<'_>, source: &Source) -> Option<LeasequeryConfig> {
    let mut table = root.table("leasequery")?;

    if !table.has("allow") || table.is_empty_list("allow") {
        table.missing(
            "allow",
            "list the allowed requestors, such as [\"2001:db8:ff::/64\"]",
        );
    }
    let allow = table
        .list("allow", parse_prefix_or_address)
        .into_iter()
        .map(|prefix| prefix.value)
        .collect();

    let [bulk, active, insecure] =
        ["bulk", "active", "insecure"].map(|key| table.bool(key).is_some_and(|flag| flag.value));
    let connections = table
        .number("connections", 1, CONNECTIONS_MAX)
        .and_then(|number| number.value.try_into().ok());
    let withheld = table
        .numbers("withheld", 1, u16::MAX.into())
        .iter()
        .filter_map(|code| code.value.try_into().ok())
        .collect();
    let has_tls = table.has("tls");
    let tls = table.table("tls").and_then(|tls| read_tls(tls, source));

    for (key, is_wrong, message) in [
        (
            "active",
            active && !bulk,
            "requires `bulk = true`, because requestors start with a bulk leasequery",
        ),
        (
            "active",
            active && !has_tls && !insecure,
            "requires [leasequery.tls], or `insecure = true` to run without TLS",
        ),
        (
            "tls",
            has_tls && !bulk,
            "requires `bulk = true`, because TLS applies only to TCP",
        ),
    ] {
        if is_wrong {
            table.problem(table.offset(key), key, message);
        }
    }
    table.finish();

    Some(LeasequeryConfig {
        allow,
        bulk,
        active,
        insecure,
        connections: connections.unwrap_or(CONNECTIONS_DEFAULT),
        withheld,
        tls,
    })
}

/// The serialized form.
#[derive(Serialize)]
pub(super) struct LeasequeryText<'c> {
    allow: Vec<String>,
    bulk: bool,
    active: bool,
    insecure: bool,
    connections: usize,
    withheld: &'c [u16],
    tls: Option<&'c TlsFiles>,
}

impl<'c> LeasequeryText<'c> {
    pub(super) fn new(config: &'c LeasequeryConfig) -> Self {
        let LeasequeryConfig {
            bulk,
            active,
            insecure,
            connections,
            ..
        } = *config;
        let allow = config.allow.iter().map(ToString::to_string).collect();
        Self {
            allow,
            bulk,
            active,
            insecure,
            connections,
            withheld: &config.withheld,
            tls: config.tls.as_ref(),
        }
    }
}
