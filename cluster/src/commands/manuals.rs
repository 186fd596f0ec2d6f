//! `leasehold man`: generates man pages from the command-line definition.

use std::path::Path;

use clap::Command;
use leasehold_common::exit::Failure;

/// Writes one page per command.
pub(crate) fn man(cli: Command, dir: &Path) -> Result<(), Failure> {
    let written = std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(cli, dir));
    written.map_err(|error| Failure::other(format!("cannot write to {}: {error}", dir.display())))
}
