//! The shared code of tests that cover several parts.
//!
//! - [`sim`]: the frontend's and the store's pure cores in a simulation drawn from a seed, judged by what Replies
//!   promised.
//! - [`cluster`]: real processes on loopback.
//! - [`netns`] and [`debian`]: real clients and relays in network namespaces, their programs unpacked privately.
//! - [`interop`]: Leasehold's own processes in these namespaces.
//! - [`failures`]: failures of these processes, judged by the traffic.
//! - [`disks`]: disks that hang or are full.
//! - [`clients`]: every client program through every case that it supports, judged in the same way.
//! - [`table`]: the results of both.
//! - [`released`]: the programs of earlier releases, and what they printed.
//! - [`pair`]: a store node and frontends under one clock, for scenarios that are written step by step.
//! - [`model`]: the rules in a small model, explored exhaustively.
//! - [`differential`]: the same messages to Leasehold and to Kea, and the differences in their answers.
//!
//! The tests themselves are in `tests/tests`, one file for each kind.

#[cfg(feature = "processes")]
pub mod clients;
#[cfg(feature = "processes")]
pub mod cluster;
#[cfg(feature = "processes")]
pub mod debian;
#[cfg(feature = "processes")]
pub mod differential;
#[cfg(feature = "processes")]
pub mod disks;
#[cfg(feature = "processes")]
pub mod failures;
#[cfg(feature = "processes")]
pub mod interop;
pub mod model;
#[cfg(feature = "processes")]
pub mod moving;
#[cfg(feature = "processes")]
pub mod netns;
pub mod pair;
#[cfg(feature = "processes")]
pub mod released;
pub mod sim;
#[cfg(feature = "processes")]
pub mod table;
