//! R11: what the store does after it has lost data (docs/design/safety.md#r11-data-loss).
//!
//! ```text
//!             a frontend is ahead
//!   Normal ------------------------> Loss reported              `data_loss`
//!    ^  ^ <-------------------------      |
//!    |  |           override              | restore             `succession`
//!    |  |                                 v
//!    |  +----------------------------- Waiting                  `old_promises`, `holds`, `unconfirmed`
//!    |    old leases have run out,        |    grants only ranges that a frontend has proved free
//!    |          or override               |
//!    |                                    | every awaited frontend has handed over its whole state
//!    |                                    v                     `handover`, `leases`, `hosts`
//!    +------------------------------- Handed over
//!                the same                      grants all but the ranges of terminated sessions
//! ```
//!
//! A restore can start from any of these states. Each old frontend's handover is tracked separately:
//!
//! ```text
//!                header              last part
//!   NotStarted ---------> Receiving -----------> Finished
//!                             ^                      |
//!                             +----------------------+
//!                        header of a newer or more complete state
//! ```
//!
//! `tables/lost_cluster.rs` defines this state.

pub(crate) mod data_loss;
pub(crate) mod handover;
pub(crate) mod holds;
pub(crate) mod hosts;
pub(crate) mod leases;
pub(crate) mod old_promises;
pub(crate) mod succession;
pub(crate) mod unconfirmed;
