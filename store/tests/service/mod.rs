//! The whole store over real gRPC: three nodes in one process on loopback, a frontend that speaks the session's
//! protocol, an administrator.
//!
//! `recovery`: a quorum lost for good. `sessions`: leases through the death of a leader. `admin`: reads and
//! configuration. `registrations`: addresses that clients chose themselves. `spreading`: relationships left to the
//! store. `traces`: following one client's messages. `reconfigure`: orders to ask clients. `security`: certificates,
//! refusals. `roles`: who may call what. `timing`: idle connections and slow readers. `large`: a configuration near its
//! bound. `open`: interfaces that are open to clients. `states`: what operators are told of frontends that fail.

mod admin;
mod authority;
mod cluster;
mod frontend;
mod hosts;
mod large;
mod open;
mod reconfigure;
mod recovery;
mod registrations;
mod roles;
mod security;
mod sessions;
mod spreading;
mod states;
mod timing;
mod traces;
mod versions;
