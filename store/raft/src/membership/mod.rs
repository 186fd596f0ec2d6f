//! Forming a cluster (`formation`), automatic joins (`join`) and administrators' changes (`changes`).

pub(crate) mod changes;
pub(crate) mod commit;
pub(crate) mod formation;
pub(crate) mod join;
