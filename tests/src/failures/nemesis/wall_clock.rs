//! A wall clock for each process, which can be stepped while the process runs.

use std::ffi::OsString;
use std::fs;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};

use crate::cluster::build_preload;
use crate::netns::{Lab, Node};

/// The command prefix that makes a program use `node`'s wall clock, which starts with no offset.
pub(super) fn wrapper(lab: &Lab, node: Node) -> Result<Vec<OsString>> {
    set(lab, node, 0)?;
    let library = build_preload(
        &lab.dir().join("wall_clock.so"),
        include_str!("wall_clock.c"),
    )?;
    Ok(vec![
        "env".into(),
        library.into(),
        format!("WALL_CLOCK={}", file(lab, node).display()).into(),
    ])
}

/// Sets the clock of a node ahead of the true time.
pub(super) fn set(lab: &Lab, node: Node, ahead_secs: i64) -> Result<()> {
    // The process has the file mapped, so it must keep its length.
    let mut file = fs::File::options()
        .create(true)
        .write(true)
        .truncate(false)
        .open(file(lab, node))?;
    file.write_all(&ahead_secs.to_ne_bytes())
        .context("cannot set a clock")
}

fn file(lab: &Lab, node: Node) -> PathBuf {
    lab.dir().join(format!("{node}.clock"))
}
