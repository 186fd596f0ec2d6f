//! `leasehold man`: the manual pages, made from the command line itself.

use std::path::Path;

use clap::CommandFactory;

use crate::cli::Cli;
use crate::exit::{ExitKind, Failure};

/// Writes a manual page for each command into a folder.
pub(crate) fn man(folder: &Path) -> Result<(), Failure> {
    let written =
        std::fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(Cli::command(), folder));
    written.map_err(|error| {
        Failure::new(ExitKind::Other, format!("cannot write to {}: {error}", folder.display()))
    })
}
