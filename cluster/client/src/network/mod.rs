//! Reads versions of the network configuration, and changes it through a [`Plan`].

mod change;
mod edits;
mod joined;
mod only;
mod plan;
mod source;
mod unserved;
mod versions;

pub use change::{NetworkChange, NetworkFile};
pub use joined::keep as keep_joined;
pub use plan::{Applied, Plan, Proposal, active_network, printed_version, unless_outdated};
pub use source::{fetch as fetch_source, source_files, stored as stored_source};
pub use versions::{
    as_file, as_text, config_error, fetch_part, fetch_version, list_versions, require_valid,
};
