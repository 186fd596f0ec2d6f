//! Runs each of Debian's DHCPv6 clients through every case it supports, both against one frontend and against a pair
//! whose active frontend is killed midway. Results are checked against the traffic on the frontends' link.
//!
//! [`traffic`] records that traffic, [`site`] holds the cluster and its clients, and [`rows`] is the
//! result table. The other modules are the cases. Programs run through [`netns`](crate::netns), whose invariants
//! apply here too. Leasehold's codec is not used, since it is under test. Every wait is for a condition and has a
//! timeout.

pub mod confirm_release;
pub mod decline;
pub mod failover;
pub mod information;
pub mod lifecycle;
pub mod reconfigure;
pub mod relayed;
pub mod rows;
pub mod site;
pub mod traffic;
