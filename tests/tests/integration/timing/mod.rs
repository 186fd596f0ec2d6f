//! Tests that depend on how long things take. They run alone, on a real disk and with the default
//! timeouts.

mod demo;
mod duplicate_leases;
mod failures;
mod host_names;
mod latency;
mod nemesis;
mod network_changes;
mod scale;
mod slow_followers;
mod slow_links;
mod two_machines;
mod two_sites;
mod under_load;
