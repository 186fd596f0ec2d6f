//! Migration from and to other DHCPv6 servers (docs/guides/migration.md).
//!
//! [`import`] converts the configuration and leases of Kea or ISC dhcpd, [`shadow`] compares their responses with
//! Leasehold's, and [`export`] writes leases and hosts back for Kea.

// The print macros panic on a broken pipe.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod export;
pub mod import;
pub mod shadow;
