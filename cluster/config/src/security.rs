//! The `[tls]` table or `insecure_loopback`, and the names that appear in certificates.
//!
//! Referenced files are not read here. [`SecurityConfig::InsecureLoopback`] is accepted only if every address is a
//! loopback address.

use leasehold_proto_grpc::identity::check_name;
use leasehold_proto_grpc::tls::{SecurityConfig, TlsFiles};

use crate::address::is_loopback;
use crate::parser::{Located, Source, Table};

/// Reads `[tls]` or `insecure_loopback`. `addresses` are all addresses of the file, each with its field's name. Without
/// TLS they must be loopback addresses.
pub fn read_security(
    root: &mut Table<'_>,
    source: &Source,
    addresses: &[(String, Located<String>)],
    problem: impl Fn(usize, &str, String),
) -> Option<SecurityConfig> {
    let insecure = root.bool("insecure_loopback");
    let tls = root.table("tls");

    match (insecure.filter(|flag| flag.value), tls) {
        (Some(flag), Some(tls)) => {
            problem(
                flag.at,
                "insecure_loopback",
                "conflicts with [tls]; remove one of them".to_owned(),
            );
            read_tls(tls, source);
            None
        }
        (Some(_), None) => {
            let mut all_loopback = true;
            for (field, address) in addresses
                .iter()
                .filter(|(_, address)| !is_loopback(&address.value))
            {
                all_loopback = false;
                let message = format!(
                    "`{}` is not a loopback address, which `insecure_loopback = true` requires; configure \
                     [tls] instead",
                    address.value
                );
                problem(address.at, field, message);
            }
            all_loopback.then_some(SecurityConfig::InsecureLoopback)
        }
        (None, Some(tls)) => read_tls(tls, source).map(SecurityConfig::Tls),
        (None, None) => {
            root.missing(
                "tls",
                "add a [tls] table with ca, cert and key, as printed by `leasehold certs issue`",
            );
            None
        }
    }
}

pub fn read_tls(mut table: Table<'_>, source: &Source) -> Option<TlsFiles> {
    let path = |text: &str| {
        if text.is_empty() {
            Err("must not be empty; specify a file".to_owned())
        } else {
            Ok(source.resolve(text))
        }
    };

    let ca = table.required("ca", "specify the cluster's CA certificate file", path);
    let cert = table.required("cert", "specify this node's certificate file", path);
    let key = table.required("key", "specify this node's private key file", path);
    let crl = table.parsed("crl", path);
    table.finish();

    Some(TlsFiles {
        ca: ca?.value,
        cert: cert?.value,
        key: key?.value,
        crl: crl.map(|crl| crl.value),
    })
}

/// Returns a parser for a node or cluster name, as used in certificates.
pub fn name(what: &'static str) -> impl Fn(&str) -> Result<String, String> {
    move |text| {
        check_name(what, text)
            .map(|()| text.to_owned())
            .map_err(|error| error.to_string())
    }
}

/// The values to serialize for `insecure_loopback` and `[tls]`.
pub fn security_text(security: &SecurityConfig) -> (Option<bool>, Option<&TlsFiles>) {
    match security {
        SecurityConfig::InsecureLoopback => (Some(true), None),
        SecurityConfig::Tls(files) => (None, Some(files)),
    }
}
