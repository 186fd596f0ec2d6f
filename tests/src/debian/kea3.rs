//! Kea 3 from Debian 13's backports, unpacked with all its libraries so that it runs on older releases too.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::fetch::run;

/// Must change with the packages in the script, because a cached directory is never updated.
const CACHE_NAME: &str = "kea3-dual-stack";

/// The directory with Kea 3's hook libraries.
///
/// # Errors
///
/// If the packages cannot be fetched.
pub fn hooks_dir() -> Result<PathBuf> {
    Ok(libraries(&super::cached(CACHE_NAME, fetch)?).join("kea/hooks"))
}

/// The command line of one of Kea 3's programs.
///
/// # Errors
///
/// If the packages cannot be fetched.
pub fn argv(program: &str) -> Result<Vec<OsString>> {
    let root = super::cached(CACHE_NAME, fetch)?;
    let is_loader = |path: &PathBuf| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with("ld-linux"))
    };
    let mut files = fs::read_dir(libraries(&root))?
        .flatten()
        .map(|entry| entry.path());
    let loader = files
        .find(is_loader)
        .context("Kea 3 was unpacked without a dynamic loader")?;
    let mut hooks = OsString::from("KEA_HOOKS_PATH=");
    hooks.push(libraries(&root).join("kea/hooks"));
    let program = root.join("usr/sbin").join(program);
    Ok(vec![
        "env".into(),
        hooks,
        loader.into(),
        "--library-path".into(),
        libraries(&root).into(),
        program.into(),
    ])
}

fn libraries(root: &Path) -> PathBuf {
    root.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH))
}

fn fetch(root: &Path) -> Result<()> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/test/kea3.sh");
    run(Command::new(script).arg(root)).map(drop)
}
