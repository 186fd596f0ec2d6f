//! Store tests over gRPC: three nodes in one process on loopback, a mock frontend and an admin client.

#![expect(
    clippy::too_many_lines,
    reason = "a scenario reads best from top to bottom"
)]
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod admin;
mod api_tokens;
mod ca;
mod clock;
mod cluster;
mod credentials;
mod frontend;
mod hosts;
mod large;
mod open;
mod plans;
mod reconfigure;
mod recovery;
mod registrations;
mod replay;
mod roles;
mod search;
mod security;
mod sessions;
mod spreading;
mod states;
mod timing;
mod traces;
mod versions;
