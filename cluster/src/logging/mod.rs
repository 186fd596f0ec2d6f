//! Logging for the long-running commands, to standard output or journald. `LEASEHOLD_LOG` sets per-module levels,
//! such as `leasehold_store=debug`.
//!
//! A separate thread writes the lines, so a slow or closed reader never delays service. Lines are dropped while its
//! queue is full. Every message at `info` or above has a stable `event` field.

mod journald;
pub(crate) mod limit;

use leasehold_common::output;
use leasehold_proto::types::nearest;
use parking_lot::Mutex;
use tracing_appender::non_blocking::{ErrorCounter, WorkerGuard};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use crate::config::{LogConfig, LogFormat};
use journald::Journal;

/// The environment variable that overrides `[log] level`.
const OVERRIDE: &str = "LEASEHOLD_LOG";

const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// The writer thread's guard and its count of dropped lines. Taken by [`shutdown`].
static WRITER: Mutex<Option<(WorkerGuard, ErrorCounter)>> = Mutex::new(None);

/// Starts logging. Libraries are limited to `warn`, and openraft to `error`: it warns on every failed heartbeat and
/// identifies nodes by number, and the store logs those failures itself.
pub(crate) fn init(config: LogConfig) {
    let filter = filter(config.level.as_str());
    let journal = open_journal(config.format);
    let has_journal = journal.is_some();

    let (writer, guard) = match journal {
        Some(journal) => tracing_appender::non_blocking(journal),
        None => tracing_appender::non_blocking(std::io::stdout()),
    };
    WRITER.lock().replace((guard, writer.error_counter()));

    let lines = tracing_subscriber::fmt::layer()
        .with_target(false)
        .with_ansi(false)
        .with_writer(writer)
        // Reporting that the log cannot be written would panic if standard error is closed, too.
        .log_internal_errors(false);
    let lines = match config.format {
        _ if has_journal => lines.event_format(journald::Entry).boxed(),
        LogFormat::Json => lines.json().boxed(),
        LogFormat::Text | LogFormat::Journald => lines.boxed(),
    };

    // Fails only if a logger is already installed, which then stays.
    let _ = tracing_subscriber::registry()
        .with(lines)
        .with(limit::RateLimitLayer)
        .with(filter)
        .try_init();
}

/// The filter in `LEASEHOLD_LOG` if that is set and valid, or else the one for the configured level.
fn filter(level: &str) -> EnvFilter {
    let default = format!(
        "warn,openraft=error,openraft::raft=off,leasehold={level},leasehold_store={level},leasehold_frontend={level},leasehold_proto={level}"
    );
    let spec = std::env::var_os(OVERRIDE).unwrap_or_default();
    let spec = spec.to_string_lossy();
    if spec.trim().is_empty() {
        return EnvFilter::new(default);
    }

    match parse_filter(spec.trim()) {
        Ok(filter) => filter,
        Err(invalid) => {
            output::eprint(format_args!(
                "warning: {invalid}. Using the configured level `{level}`"
            ));
            EnvFilter::new(default)
        }
    }
}

/// Returns `None` if the log should go to standard output.
fn open_journal(format: LogFormat) -> Option<Journal> {
    if format != LogFormat::Journald {
        return None;
    }

    match Journal::open() {
        Ok(journal) => Some(journal),
        // Without systemd, as in a container, standard output is the system log.
        Err(_) if !sd_notify::booted().unwrap_or(true) => None,
        Err(error) => {
            output::eprint(format_args!(
                "warning: cannot connect to journald, logging to standard output instead: {error}"
            ));
            None
        }
    }
}

/// The number of lines dropped by the rate limit or a full queue.
pub(crate) fn lost_lines() -> u64 {
    let dropped = WRITER.lock().as_ref().map(|(_, lost)| lost.dropped_lines());
    limit::suppressed() + dropped.unwrap_or(0) as u64
}

/// Parses `LEASEHOLD_LOG`. Rejects misspelt levels, which `EnvFilter` would treat as module names.
fn parse_filter(spec: &str) -> Result<EnvFilter, String> {
    // Span filters in brackets may contain commas, so skip the check for them.
    if !spec.contains('[')
        && let Some(part) = spec
            .split(',')
            .map(str::trim)
            .find(|part| !is_directive(part))
    {
        return Err(unknown_level(spec, part));
    }

    EnvFilter::try_new(spec).map_err(|error| format!("{OVERRIDE}={spec}: invalid filter: {error}"))
}

fn is_level(word: &str) -> bool {
    LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word))
        || matches!(word.as_bytes(), [b'0'..=b'5'])
}

/// Whether a part of a filter is empty, a level, a module or `MODULE=LEVEL`.
fn is_directive(part: &str) -> bool {
    match part.rsplit_once('=') {
        Some((_, level)) => is_level(level.trim()),
        None => {
            part.is_empty()
                || is_level(part)
                || part.contains("::")
                || part.starts_with("leasehold")
        }
    }
}

fn unknown_level(spec: &str, part: &str) -> String {
    let word = part.rsplit_once('=').map_or(part, |(_, level)| level);
    let suggestion = nearest(word, LEVELS).map_or_else(String::new, |suggestion| {
        format!(" (did you mean `{suggestion}`?)")
    });
    format!(
        "{OVERRIDE}={spec}: unknown level `{word}`{suggestion}; expected one of {}, or a per-module level \
         such as leasehold_store=debug",
        LEVELS.join(", ")
    )
}

/// Flushes the log, waiting at most a second.
pub(crate) fn shutdown() {
    let writer = WRITER.lock().take();
    if let Some((guard, lost)) = writer {
        if lost.dropped_lines() == 0 {
            drop(guard);
        } else {
            // The reader has stalled. Dropping the guard would write to the same pipe and block forever.
            std::mem::forget(guard);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_level_error_lists_valid_levels() {
        for good in [
            "debug",
            "WARN",
            "leasehold_store=debug",
            "info,leasehold_frontend::io=trace,",
            "leasehold",
            "3",
        ] {
            assert!(parse_filter(good).is_ok(), "{good}");
        }
        let invalid = parse_filter("debgu").unwrap_err();
        assert_eq!(
            invalid,
            "LEASEHOLD_LOG=debgu: unknown level `debgu` (did you mean `debug`?); expected one of off, \
             error, warn, info, debug, trace, or a per-module level such as leasehold_store=debug"
        );
        assert!(
            parse_filter("info,leasehold_store=loud")
                .unwrap_err()
                .contains("unknown level `loud`; expected")
        );
    }
}
