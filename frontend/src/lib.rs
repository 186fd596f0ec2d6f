//! The stateless DHCPv6 frontend.
//!
//! Owns one DHCPv6 server process: the strict [`codec`], the pure [`engine`] that decides about leases, packet [`io`],
//! the [`session`] with the store, and the [`process`] that puts them together. Knows nothing of the inside of the
//! store: both build on `leasehold_proto` and never import each other. Configuration files, signals and the command
//! line belong to the `leasehold` command. Keeps nothing on disk.
//!
//! Dependencies: `process` -> `session`, `engine`, `io`; `session` -> `io::Waker` only; `engine` -> `codec`. `codec`
//! and `engine` are pure: no clock, random numbers, sockets, tokio or gRPC, and no iteration in hash order.
//! Invariants: no packet waits for a remote call, a lock held across an await, or a disk; no input from the network
//! causes a panic, stalls other clients or uses unbounded memory. Source: RFC 9915; docs/design/safety.md,
//! docs/design/failover.md.

pub mod codec;
pub mod engine;
pub mod io;
pub mod leasequery;
pub mod process;
pub mod session;
