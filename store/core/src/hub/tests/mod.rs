//! The hub with a real machine behind it: sessions, streams, loads, resumption, liveness, links.

mod behind;
mod hosts;
mod inquiries;
mod links;
mod liveness;
mod sessions;
mod strangers;
mod streams;
mod traces;
mod world;
