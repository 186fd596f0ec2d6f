//! Lookups, RADIUS accounting and computed options in a real cluster.

mod faults;
mod freeradius;
mod http;
mod load;
mod options;
mod provider;
mod radius;
pub(crate) mod router;
mod settings;
mod sql;
mod system;
mod unserved;
mod views;
