//! What operators rely on, with real processes: metrics, logs, events, history, backups and certificates.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails there")]

mod api;
mod backup;
mod certificates;
mod command_line;
mod doctor;
mod growing;
mod history;
mod late_majority;
mod logs;
mod monitoring;
mod rotation;
mod site;
mod terminal;
