//! Wire-level conformance tests of the engine.
//!
//! Each test drives an [`Engine`](crate::engine::Engine) through [`Fixture`]. A scripted store supplies
//! configuration, grants and commits. Messages are built option by option, and responses are decoded with the codec.

mod access;
mod adoption;
mod affinity;
mod allocations;
mod as_advertised;
mod batching;
mod catching_up;
mod classes;
mod commit_wait;
mod confirm_information;
mod edge_cases;
mod expressions;
mod fetch;
mod fixed;
mod fixed_interfaces;
mod fixed_shared_link;
mod fixture;
mod handover;
mod hostile;
mod hostile_relays;
mod inquiry;
mod journal;
mod lease_churn;
mod legacy;
mod lifetimes;
mod link_failover;
mod links;
mod message;
mod names;
mod off_link;
mod options;
mod partial_responses;
mod pd;
mod pd_exclude;
mod pool_options;
mod properties;
mod range_wait;
mod rebind;
mod reconfigure;
mod referrals;
mod register;
mod relay_access;
mod relays;
mod release_decline;
mod removed_pools;
mod renew;
mod renumbering;
mod replies;
mod request;
mod responder;
mod retransmissions;
mod sec_limits;
mod segments;
mod single_responder;
mod solicit;
mod successors;
mod trace;
mod two_relationships;
mod unconfirmed;
mod unserved;
mod validation;

use fixture::Fixture;
use message::{IaView, Msg, Response, relayed};
