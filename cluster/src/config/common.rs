//! Settings common to all node files: names, addresses, `[tls]` or `insecure_loopback`, `[log]` and `[metrics]`.
//!
//! Referenced files are not read until the node starts. [`SecurityConfig::InsecureLoopback`] is accepted only if
//! every address is a loopback address.

use std::net::{Ipv6Addr, SocketAddr};

use leasehold_proto_grpc::identity::check_name;
use leasehold_proto_grpc::tls::{SecurityConfig, TlsFiles};
use serde::Serialize;

use super::document::{Located, Table};
use super::error::Source;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Errors that stop a node or lose data.
    Error,
    /// Conditions that need attention.
    Warn,
    /// Changes of state. This is the default, and silent as long as nothing changes.
    #[default]
    Info,
    /// Every connection and every exchange with the store.
    Debug,
    /// Everything.
    Trace,
}

impl LogLevel {
    /// The name of the level in `tracing`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable lines.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
    /// Entries of the systemd journal, with level and fields.
    Journald,
}

/// `[log]`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LogConfig {
    pub level: LogLevel,
    pub format: LogFormat,
}

pub(super) fn read_log(root: &mut Table<'_>) -> LogConfig {
    let Some(mut table) = root.table("log") else { return LogConfig::default() };
    let level = table.parsed("level", |text| {
        [LogLevel::Error, LogLevel::Warn, LogLevel::Info, LogLevel::Debug, LogLevel::Trace]
            .into_iter()
            .find(|level| level.as_str() == text)
            .ok_or_else(|| format!("invalid log level `{text}`: expected error, warn, info, debug or trace"))
    });
    let format = table.parsed("format", |text| match text {
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        "journald" => Ok(LogFormat::Journald),
        _ => Err(format!("invalid log format `{text}`: expected text, json or journald")),
    });
    table.finish();
    LogConfig {
        level: level.map(|l| l.value).unwrap_or_default(),
        format: format.map(|f| f.value).unwrap_or_default(),
    }
}

/// `[metrics]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct MetricsConfig {
    /// Where `/metrics`, `/livez` and `/readyz` are served.
    pub listen: SocketAddr,
}

pub(super) fn read_metrics(root: &mut Table<'_>) -> Option<MetricsConfig> {
    let mut table = root.table("metrics")?;
    let listen = table.required(
        "listen",
        "specify the address and port to listen on, such as \"[::1]:9547\"",
        listen_address,
    );
    table.finish();
    Some(MetricsConfig { listen: listen?.value })
}

pub(super) fn listen_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        let why = diagnose_address(text).unwrap_or_else(|| "expected IPV4:PORT or [IPV6]:PORT".to_owned());
        format!("invalid listen address `{text}`: {why}")
    })
}

/// Reads `[tls]` or `insecure_loopback`. `addresses` are all addresses of the file, each with its field's name. Without
/// TLS they must be loopback addresses.
pub(super) fn read_security(
    root: &mut Table<'_>,
    source: &Source,
    addresses: &[(String, Located<String>)],
    problem: impl Fn(usize, &str, String),
) -> Option<SecurityConfig> {
    let insecure = root.bool("insecure_loopback");
    let tls = root.table("tls");
    match (insecure.filter(|flag| flag.value), tls) {
        (Some(flag), Some(tls)) => {
            problem(flag.at, "insecure_loopback", "conflicts with [tls]; remove one of them".to_owned());
            read_tls(tls, source);
            None
        }
        (Some(_), None) => {
            let mut all_loopback = true;
            for (field, address) in addresses.iter().filter(|(_, address)| !is_loopback(&address.value)) {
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

pub(super) fn read_tls(mut table: Table<'_>, source: &Source) -> Option<TlsFiles> {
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
    Some(TlsFiles { ca: ca?.value, cert: cert?.value, key: key?.value, crl: crl.map(|crl| crl.value) })
}

/// Returns a parser for a node or cluster name, as used in certificates.
pub(super) fn name(what: &'static str) -> impl Fn(&str) -> Result<String, String> {
    move |text| check_name(what, text).map(|()| text.to_owned()).map_err(|error| error.to_string())
}

/// An address to connect to: `HOST:PORT` or `[IPV6]:PORT`.
pub(crate) fn peer_address(text: &str) -> Result<String, String> {
    let invalid = || {
        let why = diagnose_address(text).unwrap_or_else(|| "expected HOST:PORT or [IPV6]:PORT".to_owned());
        format!("invalid address `{text}`: {why}")
    };
    if let Ok(address) = text.parse::<SocketAddr>() {
        return if address.port() == 0 { Err(invalid()) } else { Ok(text.to_owned()) };
    }
    let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
    let is_valid_host = !host.is_empty()
        && host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'_'));
    let is_valid_port = port.parse::<u16>().is_ok_and(|port| port > 0);
    if is_valid_host && is_valid_port { Ok(text.to_owned()) } else { Err(invalid()) }
}

/// Diagnoses an invalid port or bracketed IPv6 address in an otherwise well-formed address.
fn diagnose_address(text: &str) -> Option<String> {
    let (host, port) = text.rsplit_once(':')?;
    let is_number = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number || host.is_empty() {
        return None;
    }
    let inside = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    if let Some(address) = inside.filter(|address| address.parse::<Ipv6Addr>().is_err()) {
        let parts = address.split(':').count();
        let why = match parts {
            0..=7 if !address.contains("::") => {
                format!("has only {parts} of 8 groups; add the rest, or use `::` for groups of zeros")
            }
            _ if parts > 8 => format!("has {parts} groups, but an IPv6 address has 8"),
            _ => "is not an IPv6 address".to_owned(),
        };
        return Some(format!("{address} {why}"));
    }
    // Without brackets, the part after the last colon may belong to the IPv6 address.
    if inside.is_none() && host.contains(':') {
        return None;
    }
    match port.parse::<u16>() {
        Ok(0) => Some("port 0 is out of range (1 to 65535)".to_owned()),
        Ok(_) => None,
        Err(_) => Some(format!("port {port} is out of range (1 to 65535)")),
    }
}

/// Whether an address is certain to be on this host.
pub(crate) fn is_loopback(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(address) => address.ip().is_loopback(),
        Err(_) => address.rsplit_once(':').is_some_and(|(host, _)| host == "localhost"),
    }
}

/// The values to serialize for `insecure_loopback` and `[tls]`.
pub(super) fn security_text(security: &SecurityConfig) -> (Option<bool>, Option<&TlsFiles>) {
    match security {
        SecurityConfig::InsecureLoopback => (Some(true), None),
        SecurityConfig::Tls(files) => (None, Some(files)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_need_a_host_and_a_port() {
        for good in ["127.0.0.1:7000", "[::1]:7000", "store-1.example:7000"] {
            assert!(peer_address(good).is_ok(), "{good}");
        }
        for bad in ["", "host", "host:", ":7000", "host:0", "::1:7000", "a b:1", "[::1]:0", "host:70000"] {
            assert!(peer_address(bad).is_err(), "{bad}");
        }
        for (bad, why) in [
            ("store-1:75480", "`: port 75480 is out of range"),
            ("[2001:db8:ff:1]:7548", "`: 2001:db8:ff:1 has only 4 of 8 groups; add the rest, or use `::`"),
            ("[::1]:0", "`: port 0 is out of range"),
            ("2001:db8::1:7548", "`: expected HOST:PORT or [IPV6]:PORT"),
        ] {
            let message = peer_address(bad).unwrap_err();
            assert!(message.contains(why), "{message}");
        }
        assert!(is_loopback("127.0.0.9:1") && is_loopback("[::1]:1") && is_loopback("localhost:1"));
        assert!(!is_loopback("10.0.0.1:1") && !is_loopback("store.example:1"));
    }
}
