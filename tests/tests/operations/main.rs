//! What operators rely on, with real processes: metrics, logs, events, history, backups and certificates.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails there")]

mod backup;
mod certificates;
mod doctor;
mod history;
mod logs;
mod monitoring;
mod rotation;
mod site;
