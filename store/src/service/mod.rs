//! The gRPC services: `session` for frontends, `leases` for queries and watches, and `admin`, `members` and
//! `recovery` for administrators. `credentials` issues tokens and certificates.

pub(crate) mod admin;
pub(crate) mod audit;
pub(crate) mod authenticate;
pub(crate) mod credentials;
pub(crate) mod hellos;
mod in_flight;
pub(crate) mod leases;
pub(crate) mod members;
pub(crate) mod recovery;
pub(crate) mod redirect;
pub(crate) mod session;
mod streams;
