//! Third-party clients, relays and servers in network namespaces. These tests mostly wait, so several run at once.

mod attached;
mod clients;
mod differential;
mod integrations;
mod kernel;
mod migration;
mod migration_databases;
