//! What operators rely on, with real processes: metrics, logs, events, history, backups and certificates.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails there")]

mod backup;
mod certificates;
mod command_line;
mod history;
mod logs;
mod monitoring;
mod site;
mod terminal;
