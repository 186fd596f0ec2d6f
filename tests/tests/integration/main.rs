//! Integration tests with real processes.
//!
//! `make test` runs those that are not ignored. Each of the others names its suite; see
//! CONTRIBUTING.md.

#![expect(
    clippy::too_many_lines,
    reason = "a scenario reads best from top to bottom"
)]

mod api;
mod automation;
mod backup;
mod budget;
mod certificates;
mod clients;
mod command_line;
mod data_loss;
mod disasters;
mod doctor;
mod durability;
mod history;
mod hooks;
mod hosts;
mod http;
mod inventory;
mod lines;
mod lookups;
mod membership;
mod monitoring;
mod options_only;
mod outage_times;
mod process;
mod reference;
mod rejoin;
mod released;
mod resources;
mod restore;
mod reverted;
mod rotation;
mod saved_files;
mod site;
mod system;
mod terminal;
mod timing;
mod trace;
mod unconfirmed;
mod upgrade;
mod versions;
