//! The `[http]` table of a store node's file.

use leasehold_config::address::listen_address;
use leasehold_config::parser::{Source, Table};
use leasehold_http::server::HttpConfig;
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
    table.finish();
    Some(HttpConfig {
        listen: listen?.value,
        certificate: cert.zip(key).map(|(cert, key)| HttpsFiles {
            cert: cert.value,
            key: key.value,
        }),
        requests_per_second: rate.unwrap_or(REQUESTS_PER_SECOND),
    })
}
