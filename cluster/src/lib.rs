//! The `leasehold` command as a library: configuration, administration, certificates and the load generator.
//!
//! DHCPv6 and consensus are implemented in the `frontend` and `store` crates. The binary only calls [`cli::main`];
//! tests and the demo use the modules directly. All printing goes through [`output`].

// The print macros panic on a broken pipe.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod admin;
pub mod bench;
pub mod certs;
pub mod cli;
pub mod commands;
mod completion;
pub mod config;
mod context;
pub mod demo;
mod doctor;
pub mod exit;
pub mod export;
pub mod import;
pub mod init;
pub mod load;
pub mod local;
mod monitoring;
pub mod output;
mod progress;
mod routes;
pub mod shadow;
mod top;
