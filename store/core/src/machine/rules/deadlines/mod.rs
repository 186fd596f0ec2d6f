//! When promises have run out (R2, R4, R10). Nothing here changes state.

pub(crate) mod fixed;
pub(crate) mod leases;
pub(crate) mod sessions;
