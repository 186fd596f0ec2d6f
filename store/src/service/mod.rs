//! The gRPC services: `session` for frontends, `leases` for queries and watches, and `admin` and `members` for
//! administrators.

pub(crate) mod admin;
pub(crate) mod audit;
mod in_flight;
pub(crate) mod leases;
pub(crate) mod members;
pub(crate) mod redirect;
pub(crate) mod session;
mod streams;
