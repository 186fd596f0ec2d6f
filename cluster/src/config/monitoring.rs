//! The `[log]` and `[metrics]` tables of node files.

use std::net::SocketAddr;

use leasehold_config::address::listen_address;
use leasehold_config::parser::Table;
use serde::Serialize;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogLevel {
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
    pub(crate) const fn as_str(self) -> &'static str {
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
pub(crate) enum LogFormat {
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
pub(crate) struct LogConfig {
    pub(crate) level: LogLevel,
    pub(crate) format: LogFormat,
}

pub(super) fn read_log(root: &mut Table<'_>) -> LogConfig {
    let Some(mut table) = root.table("log") else {
        return LogConfig::default();
    };

    let level = table.parsed("level", parse_level);
    let format = table.parsed("format", parse_format);
    table.finish();

    LogConfig {
        level: level.map(|l| l.value).unwrap_or_default(),
        format: format.map(|f| f.value).unwrap_or_default(),
    }
}

fn parse_level(text: &str) -> Result<LogLevel, String> {
    let levels = [
        LogLevel::Error,
        LogLevel::Warn,
        LogLevel::Info,
        LogLevel::Debug,
        LogLevel::Trace,
    ];
    let found = levels.into_iter().find(|level| level.as_str() == text);
    found.ok_or_else(|| {
        format!("invalid log level `{text}`: expected error, warn, info, debug or trace")
    })
}

fn parse_format(text: &str) -> Result<LogFormat, String> {
    match text {
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        "journald" => Ok(LogFormat::Journald),
        _ => Err(format!(
            "invalid log format `{text}`: expected text, json or journald"
        )),
    }
}

/// `[metrics]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct MetricsConfig {
    /// Where `/metrics`, `/livez` and `/readyz` are served.
    pub(crate) listen: SocketAddr,
}

pub(super) fn read_metrics(root: &mut Table<'_>) -> Option<MetricsConfig> {
    let mut table = root.table("metrics")?;
    let listen = table.required(
        "listen",
        "specify the address and port to listen on, such as \"[::1]:9547\"",
        listen_address,
    );
    table.finish();
    Some(MetricsConfig {
        listen: listen?.value,
    })
}

#[cfg(test)]
mod tests {

    use leasehold_config::address::{is_loopback, peer_address};

    #[test]
    fn addresses_need_a_host_and_a_port() {
        for good in ["127.0.0.1:7000", "[::1]:7000", "store-1.example:7000"] {
            assert!(peer_address(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "host",
            "host:",
            ":7000",
            "host:0",
            "::1:7000",
            "a b:1",
            "[::1]:0",
            "host:70000",
        ] {
            assert!(peer_address(bad).is_err(), "{bad}");
        }
        for (bad, why) in [
            ("store-1:75480", "`: port 75480 is out of range"),
            (
                "[2001:db8:ff:1]:7548",
                "`: 2001:db8:ff:1 has only 4 of 8 groups; add the rest, or use `::`",
            ),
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
