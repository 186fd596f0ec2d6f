//! How the lease history is stored. RocksDB's cost is mostly per row, so every row covers many changes.
//!
//! | Column | Key | Value |
//! | --- | --- | --- |
//! | changes | day, 4, id | a `block` of changes |
//! | changes | day, 5, bucket, sequence number | sorted entries of the `index` |
//! | changes | day, 0 to 2, ... | the rows of log format 3, which are only read (`legacy`) |
//! | meta | `index`, number, day | index entries that are not sorted yet |
//! | meta | `mark`, `mark2` | the periods that the history covers |
//! | meta | `outgoing`, number | changes queued for line output |
//!
//! Keys start with their day, so past days are never rewritten and can be dropped whole. The cost is a few seeks per
//! day in a lookup.

mod block;
mod database;
mod index;
mod keys;
mod legacy;
mod subject;
#[cfg(test)]
mod tests;

pub(super) use block::Block;
pub(super) use database::Database;
pub(super) use keys::ChangeId;
pub(crate) use keys::DAY_MS;
pub(super) use subject::Subject;
