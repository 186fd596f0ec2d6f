//! The network file ([`NetworkConfig`]), the admin profile ([`AdminProfile`]) and the TOML [`parser`] behind them.
//!
//! Unknown keys are rejected and durations need a unit. All errors in a file are reported together, each with its
//! line, field and remedy. Start with `profile`, the smallest kind of file. Node files are read in the `leasehold`
//! package, because they are made of the servers' own types.

// The print macros panic on a broken pipe.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod address;
mod digits;
mod duration;
mod error;
mod network;
pub mod parser;
mod profile;
pub mod security;
pub mod spreadsheet;

pub use duration::{format_duration, lifetime_text, parse_duration};
pub use error::{ConfigError, ConfigErrors, lines};
pub use network::diff::{Difference, compare, differences, resolve_against};
pub use network::edit::{
    edit_like, edit_link, edit_options, without_file, written_link, written_options,
};
pub use network::file::NetworkConfig;
pub use network::host_cells::{HostNotation, host_cell};
pub use network::hosts::IDENTIFIER_KEYS;
pub use network::lints::hardware_address_hint;
pub use network::schema::schema;
pub use network::text::{network_toml, network_view, options_table};
pub use network::values::parse_prefix_or_address;
pub use profile::AdminProfile;

/// The configuration directory of the packaged services.
pub const PACKAGE_DIR: &str = "/etc/leasehold";
/// The status socket of the package's frontend.
pub const PACKAGE_STATUS_SOCKET: &str = "/run/leasehold-frontend/status.sock";

/// Longest path of a Unix socket, in bytes: `sun_path` without the final zero.
pub const SOCKET_PATH_MAX: usize = 107;
