//! Tests the load generator against a small test server, step by step and over loopback.

mod client;
mod generator;
mod loopback;
mod server;
