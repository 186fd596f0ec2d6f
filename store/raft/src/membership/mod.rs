//! Forming a cluster (`formation`), automatic joins (`join`), administrators' changes (`changes`) and continuing
//! without a quorum (`takeover`).

pub(crate) mod changes;
pub(crate) mod commit;
pub(crate) mod formation;
pub(crate) mod join;
pub(crate) mod takeover;
