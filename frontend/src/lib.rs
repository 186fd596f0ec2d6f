//! The stateless DHCPv6 frontend (RFC 9915; see docs/design/safety.md and docs/design/failover.md).
//!
//! [`codec`] parses and encodes messages, [`engine`] makes lease decisions, [`io`] sends and receives packets,
//! [`session`] talks to the store, and [`process`] connects them. Nothing is kept on disk. Configuration files,
//! signals and the command line are handled by the `leasehold` binary. This crate and the store share
//! `leasehold_proto` and never import each other.
//!
//! Dependencies: `process` -> `session`, `engine`, `io`; `session` -> `io::Waker` only; `engine` -> `codec`. `codec`
//! and `engine` are pure: no clock, randomness, sockets, tokio, gRPC or iteration in hash order.
//!
//! Invariants: no packet waits for a remote call, a disk or a lock held across an await. No network input causes a
//! panic, stalls other clients or uses unbounded memory.

pub mod codec;
pub mod engine;
pub mod io;
pub mod leasequery;
pub mod process;
pub mod session;
