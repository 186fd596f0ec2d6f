//! Reads versions of the network configuration, and changes it through a [`Plan`].

mod joined;
mod only;
mod plan;
mod source;
mod unserved;
mod versions;
pub mod view;

pub use joined::keep as keep_joined;
pub use plan::{Plan, active_network};
pub use source::{fetch as fetch_source, source_files, stored as stored_source};
pub use versions::{as_file, as_text, config_error, fetch_version, require_valid};
