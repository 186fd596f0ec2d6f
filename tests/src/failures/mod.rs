//! Fault injection on real processes in network namespaces, checked against the traffic on the clients' link.
//!
//! [`site`] is a cluster with generated load and real clients, [`runner`] injects one failure and checks the result,
//! [`checker`] analyses the traffic, [`table`] records results, [`delay`] adds latency to the store connection, and
//! [`nemesis`] injects random faults from a seed. The scenarios are in `timing/failures.rs` and
//! `timing/latency.rs`. The invariants of [`netns`](crate::netns) apply, and every wait has a timeout. The
//! cluster's own lease list is not trusted, but compared with the captured Replies.

mod assignments;
pub mod checker;
pub mod delay;
pub mod nemesis;
pub mod runner;
pub mod site;
pub mod table;
