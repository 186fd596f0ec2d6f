//! Contract tests for the guarantees of consensus and storage that the rest of the store relies on.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod admin;
mod cluster;
mod counter;
mod durability;
mod interrupted;
mod joining;
mod leadership;
mod members;
mod network;
mod reverted;
mod support;
