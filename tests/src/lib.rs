//! The shared code of tests that cover several parts.
//!
//! - [`cluster`]: real processes on loopback.
//! - [`netns`] and [`debian`]: real clients and relays in network namespaces, their programs unpacked privately.
//! - [`interop`]: Leasehold's own processes in these namespaces.
//! - [`failures`]: failures of these processes, judged by the traffic.
//! - [`disks`]: disks that hang or are full.
//! - [`clients`]: every client program through every case that it supports, judged in the same way.
//! - [`table`]: the results of both.
//! - [`released`]: the programs of earlier releases, and what they printed.
//! - [`differential`]: the same messages to Leasehold and to Kea, and the differences in their answers.
//!
//! The tests themselves are in `tests/tests/integration`.

pub mod clients;
pub mod cluster;
pub mod debian;
pub mod differential;
pub mod disks;
pub mod failures;
pub mod interop;
pub mod moving;
pub mod netns;
pub mod released;
pub mod table;
