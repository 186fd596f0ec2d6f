//! Forming a cluster (`formation`), automatic joins (`join`), administrators' changes (`changes`), and going
//! from two voters to one, with a quorum (`demotion`) or without (`takeover`).

pub(crate) mod changes;
pub(crate) mod commit;
pub(crate) mod demotion;
pub(crate) mod formation;
pub(crate) mod join;
pub(crate) mod lone_voter;
pub(crate) mod pair;
pub(crate) mod takeover;
