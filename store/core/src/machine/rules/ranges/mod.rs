//! Range ownership (R1).
//!
//! `grants` decides how many ranges a session gets, `selection` which ones, and `ahead` which ones after a restore.
//! `ownership` grants, frees and closes them.

pub(crate) mod ahead;
pub(crate) mod closed;
pub(crate) mod granted_before;
pub(crate) mod grants;
pub(crate) mod ownership;
pub(crate) mod selection;
