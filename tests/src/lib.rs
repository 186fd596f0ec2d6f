//! The harness for end-to-end tests.
//!
//! - [`cluster`]: real processes on loopback.
//! - [`dhcp`]: builds, relays and parses the messages of scripted clients.
//! - [`netns`] and [`debian`]: third-party clients and relays in network namespaces, unpacked without installing.
//! - [`interop`]: a Leasehold cluster in those namespaces.
//! - [`failures`]: fault injection on that cluster, checked against captured traffic.
//! - [`disasters`]: lost or reverted store data, on either kind of cluster.
//! - [`disks`]: hanging or full disks.
//! - [`guest`]: a virtual machine whose power can be cut.
//! - [`lookup`]: an HTTP server for lookups.
//! - [`clients`]: every client program in every case it supports, also checked against captured traffic.
//! - [`table`]: result tables for `failures` and `clients`.
//! - [`released`]: binaries of earlier releases and their output.
//! - [`differential`]: compares Leasehold's and Kea's responses to the same messages.
//!
//! The tests themselves are in `tests/tests/integration`.

mod build_dir;
pub mod clients;
pub mod cluster;
pub mod debian;
pub mod dhcp;
pub mod differential;
pub mod disasters;
pub mod disks;
pub mod failures;
pub mod guest;
pub mod interop;
pub mod lookup;
pub mod migration;
pub mod netns;
pub mod released;
pub mod table;

// Only the benchmarks use it, but a development dependency cannot be optional.
#[cfg(feature = "bench")]
use criterion as _;
