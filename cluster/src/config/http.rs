//! The `[http]` table of a store node's file.

use leasehold_config::address::listen_address;
use leasehold_config::parser::{Source, Table};
use leasehold_http::server::{HttpConfig, ProxyConfig};
use leasehold_proto_grpc::identity::check_name;
use leasehold_proto_grpc::tls::{HttpsFiles, SecurityConfig};

const REQUESTS_PER_SECOND: u32 = 100;

pub(super) fn read(
    root: &mut Table<'_>,
    source: &Source,
    security: Option<&SecurityConfig>,
) -> Option<HttpConfig> {
    let mut table = root.table("http")?;

    let listen = table.required(
        "listen",
        "specify the address and port to listen on, such as \"[::]:8547\"",
        listen_address,
    );
    if security == Some(&SecurityConfig::InsecureLoopback) {
        table.problem(
            table.at,
            "listen",
            "HTTPS needs [tls]; remove either [http] or `insecure_loopback`",
        );
    }

    let is_supplied = table.has("cert") || table.has("key");
    let path = |text: &str| Ok(source.resolve(text));
    let [cert, key] = ["cert", "key"].map(|name| match is_supplied {
        true => table.required(
            name,
            "specify both `cert` and `key`, or neither to use those of [tls]",
            path,
        ),
        false => table.parsed(name, path),
    });

    let rate = table
        .number("requests_per_second", 1, 1_000_000)
        .and_then(|rate| rate.value.try_into().ok());
    let proxy = table.table("proxy").and_then(read_proxy);
    table.finish();

    Some(HttpConfig {
        listen: listen?.value,
        certificate: cert.zip(key).map(|(cert, key)| HttpsFiles {
            cert: cert.value,
            key: key.value,
        }),
        requests_per_second: rate.unwrap_or(REQUESTS_PER_SECOND),
        proxy,
    })
}

fn read_proxy(mut table: Table<'_>) -> Option<ProxyConfig> {
    let token_name = table.required(
        "token_name",
        "specify the name of the proxy's API token",
        token_name,
    );

    let mut header = |key, default: &str| match table.parsed(key, header_name) {
        Some(name) => name.value,
        None => default.to_owned(),
    };
    let user_header = header("user_header", "X-Forwarded-User");
    let groups_header = header("groups_header", "X-Forwarded-Groups");

    let keys = ["admin_groups", "operator_groups", "viewer_groups"];
    if keys
        .iter()
        .all(|key| !table.has(key) || table.is_empty_list(key))
    {
        table.problem(
            table.at,
            "viewer_groups",
            "nobody could sign in; list a group in `admin_groups`, `operator_groups` or `viewer_groups`",
        );
    }
    let [admin_groups, operator_groups, viewer_groups] = keys.map(|key| {
        let groups = table.list(key, group_name);
        groups.into_iter().map(|group| group.value).collect()
    });

    table.finish();
    Some(ProxyConfig {
        token_name: token_name?.value,
        user_header,
        groups_header,
        admin_groups,
        operator_groups,
        viewer_groups,
    })
}

fn token_name(text: &str) -> Result<String, String> {
    // The error does not repeat the text, which may be the token itself.
    if check_name("name", text).is_err() {
        return Err(
            "expected the --name that was given to `leasehold token create --api`".to_owned(),
        );
    }
    Ok(text.to_owned())
}

fn header_name(text: &str) -> Result<String, String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if text.is_empty() || !text.chars().all(is_allowed) {
        return Err("expected the name of a header, such as \"Remote-User\"".to_owned());
    }
    Ok(text.to_owned())
}

fn group_name(text: &str) -> Result<String, String> {
    if text.is_empty() || text.contains(',') || text.trim() != text {
        return Err(
            "expected the name of one group, without commas or surrounding spaces".to_owned(),
        );
    }
    Ok(text.to_owned())
}
