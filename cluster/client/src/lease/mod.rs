//! Changes to a single lease.

mod quarantine;
mod reservation_key;
mod reserve;

pub use quarantine::{end, parse_quarantine_ms, quarantine, unquarantine};
pub use reserve::reserve;
