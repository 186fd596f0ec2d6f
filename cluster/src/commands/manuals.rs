//! `leasehold man`: generates man pages from the command-line definition.

use std::path::Path;

use clap::CommandFactory;

use crate::cli::Cli;
use crate::exit::{ExitKind, Failure};

/// Writes one page per command.
pub(crate) fn man(dir: &Path) -> Result<(), Failure> {
    let written = std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(Cli::command(), dir));
    written
        .map_err(|error| Failure::new(ExitKind::Other, format!("cannot write to {}: {error}", dir.display())))
}
