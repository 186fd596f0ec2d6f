//! Logs of the long-running commands: to standard output or journald, one line for each event. `LEASEHOLD_LOG` overrides the level
//! for single modules, as `leasehold_store=debug`.
//!
//! A separate thread writes them, so a reader that pauses or goes away delays nobody who serves. Lines that find no
//! room meanwhile are lost. Each message from `info` up has a stable name in its field `event`.

mod journald;
mod limit;

use std::sync::{Mutex, PoisonError};

use leasehold_proto::words::nearest;
use tracing_appender::non_blocking::{ErrorCounter, WorkerGuard};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use crate::config::{LogConfig, LogFormat};
use crate::output;
use journald::Journal;
pub(crate) use limit::tell_left_out;

/// The environment variable that overrides `[log] level`.
const OVERRIDE: &str = "LEASEHOLD_LOG";

/// The levels, from nothing to everything.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// The thread that writes, until [`end`] is called, and the count of lost lines.
static WRITER: Mutex<Option<(WorkerGuard, ErrorCounter)>> = Mutex::new(None);

/// Starts logging. Libraries are logged from warnings on, openraft from errors on: it repeats its warnings for each
/// failed heartbeat, and names nodes by numbers. The store logs the same in its own words.
pub(super) fn begin(config: LogConfig) {
    let level = config.level.as_str();
    let default = format!(
        "warn,openraft=error,openraft::raft=off,leasehold={level},leasehold_store={level},leasehold_frontend={level},leasehold_proto={level}"
    );
    let given = std::env::var_os(OVERRIDE).map(|given| given.to_string_lossy().into_owned());
    let filter = match given.as_deref().map(str::trim).filter(|given| !given.is_empty()).map(read) {
        None => EnvFilter::new(default),
        Some(Ok(filter)) => filter,
        Some(Err(wrong)) => {
            output::tell(format_args!("warning: {wrong}. Using the configured level `{level}`"));
            EnvFilter::new(default)
        }
    };
    let journal = match (config.format == LogFormat::Journald).then(Journal::open).transpose() {
        Ok(journal) => journal,
        Err(error) => {
            output::tell(format_args!(
                "warning: cannot connect to journald, logging to standard output instead: {error}"
            ));
            None
        }
    };
    let has_journal = journal.is_some();
    let (writer, guard) = match journal {
        Some(journal) => tracing_appender::non_blocking(journal),
        None => tracing_appender::non_blocking(std::io::stdout()),
    };
    WRITER.lock().unwrap_or_else(PoisonError::into_inner).replace((guard, writer.error_counter()));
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
    // This fails only if logging has begun already. Then the first logger stays.
    let _ = tracing_subscriber::registry().with(lines).with(limit::Limit).with(filter).try_init();
}

/// How many lines were left out, or found no room.
pub(crate) fn lost_lines() -> u64 {
    let unread =
        WRITER.lock().unwrap_or_else(PoisonError::into_inner).as_ref().map(|(_, lost)| lost.dropped_lines());
    limit::left_out() + unread.unwrap_or(0) as u64
}

/// Reads `LEASEHOLD_LOG`. Refuses a misspelt level, which the library would take for a module's name.
fn read(given: &str) -> Result<EnvFilter, String> {
    let is_level = |word: &str| {
        LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word))
            || matches!(word.as_bytes(), [b'0'..=b'5'])
    };
    let is_sound = |part: &&str| match part.rsplit_once('=') {
        Some((_, level)) => is_level(level.trim()),
        None => part.is_empty() || is_level(part) || part.contains("::") || part.starts_with("leasehold"),
    };
    // Fields of spans stand in brackets and may contain commas, so such a text is not split.
    let mut parts = given.split(',').map(str::trim).filter(|_| !given.contains('['));
    let wrong = |part: &str| {
        let word = part.rsplit_once('=').map_or(part, |(_, level)| level);
        let meant =
            nearest(word, LEVELS).map_or_else(String::new, |meant| format!(" (did you mean `{meant}`?)"));
        format!(
            "{OVERRIDE}={given}: unknown level `{word}`{meant}; expected one of {}, or a per-module level \
             such as leasehold_store=debug",
            LEVELS.join(", ")
        )
    };
    match parts.find(|part| !is_sound(part)) {
        Some(part) => Err(wrong(part)),
        None => {
            EnvFilter::try_new(given).map_err(|error| format!("{OVERRIDE}={given}: invalid filter: {error}"))
        }
    }
}

/// Writes out the last lines, if that takes at most a second.
pub(crate) fn end() {
    let writer = WRITER.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some((guard, lost)) = writer {
        if lost.dropped_lines() == 0 {
            drop(guard);
        } else {
            // Nobody reads the log. Dropping the guard would write to the same pipe, and block for ever.
            std::mem::forget(guard);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_that_is_none_is_named_with_those_there_are() {
        for good in
            ["debug", "WARN", "leasehold_store=debug", "info,leasehold_frontend::io=trace,", "leasehold", "3"]
        {
            assert!(read(good).is_ok(), "{good}");
        }
        let wrong = read("debgu").unwrap_err();
        assert_eq!(
            wrong,
            "LEASEHOLD_LOG=debgu: unknown level `debgu` (did you mean `debug`?); expected one of off, \
             error, warn, info, debug, trace, or a per-module level such as leasehold_store=debug"
        );
        assert!(read("info,leasehold_store=loud").unwrap_err().contains("unknown level `loud`; expected"));
    }
}
