//! The fuzz targets. Each feeds arbitrary bytes to one part of Leasehold and panics on a rule violation.
//!
//! [`decode`] fuzzes the codec, [`engine`] a frontend's engine with packets and store messages in any order, and
//! [`config`] encoded network configurations. [`budget`] counts the steps and memory of a call, to check that work is
//! bounded without measuring time. [`seeds`] generates the checked-in corpora. Runs are deterministic: nothing uses a
//! clock, a socket or entropy.

// Linked after this crate, so that the step counter in `budget` overrides libFuzzer's function.
use libfuzzer_sys as _;

pub mod budget;
mod checker;
pub mod config;
pub mod decode;
pub mod engine;
mod fixture;
mod message;
mod networks;
mod script;
pub mod seeds;
