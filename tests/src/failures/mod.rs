//! Failures of real processes in network namespaces, judged by the traffic on the clients' link.
//!
//! [`site`] is a cluster with generated load and real clients, [`course`] lets one failure happen there and judges it,
//! [`judge`] reads the traffic, [`table`] has the results, [`delay`] is a slow connection to the store, and [`nemesis`]
//! draws many failures from a seed. The failures themselves are in `timing/failures.rs` and `on_demand/latency.rs`. The
//! invariants of [`netns`](crate::netns) hold here, too, and every wait is bounded. What a cluster reports about its
//! leases is not trusted: it is compared with what Replies promised.

pub mod course;
pub mod delay;
mod holdings;
pub mod judge;
pub mod nemesis;
pub mod site;
pub mod table;
