//! A node's search index over leases, registrations and hosts. It is neither replicated nor saved.

mod index;
mod records;

pub(crate) use index::SearchIndex;
pub(crate) use records::{Record, leases_above, link_term, table_starts};
