//! The frontend process: sockets, threads and the connection to the store, around `leasehold_frontend_core`.
//!
//! Start with [`process`], which connects the engine to [`io`] (the packet thread) and [`session`] (the stream to the
//! store). [`leasequery`] answers from the store's data on separate tasks.
//!
//! No packet may wait for a remote call, a disk or a lock held across an await.

pub mod io;
pub mod leasequery;
pub mod process;
pub mod session;
