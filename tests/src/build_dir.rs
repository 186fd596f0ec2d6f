//! Finds what cargo has built beside the running test or benchmark.

use std::path::PathBuf;

use anyhow::{Context as _, Result};

/// The directory of the running binary's profile, such as `target/debug`.
pub(crate) fn profile_dir() -> Result<PathBuf> {
    let binary = std::env::current_exe().context("cannot locate the test binary")?;
    let directory = binary.ancestors().find(|dir| dir.join("build").is_dir());
    directory
        .map(PathBuf::from)
        .with_context(|| format!("{} is not in a cargo target directory", binary.display()))
}
