//! Tests that assert how long clients wait, or which frontend answers. They run one at a time.

mod duplicate_leases;
mod failures;
mod scale;
mod two_sites;
