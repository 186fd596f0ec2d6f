//! Tests of what survives a crash or a failing disk. They run alone, on a real disk and with the
//! default timeouts.

mod crashes;
mod disks;
mod power_cuts;
mod store;
