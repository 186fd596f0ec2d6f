//! Links RocksDB, and puts the commit into the text of `leasehold --version`.

#[path = "../store/build.rs"]
mod rocksdb;

use std::env;
use std::error::Error;
use std::path::Path;
use std::process::Command;

fn main() -> Result<(), Box<dyn Error>> {
    let version = env::var("CARGO_PKG_VERSION")?;
    let commit = commit().unwrap_or_else(|| "unknown commit".to_owned());
    println!("cargo:rustc-env=LEASEHOLD_VERSION={version} ({commit})");

    rocksdb::main()
}

/// The commit that is checked out. Tells cargo to run this script again when it changes.
fn commit() -> Option<String> {
    // A source archive may be unpacked inside another project's repository.
    if !Path::new("../.git").exists() {
        return None;
    }

    for name in ["HEAD", "refs/heads", "reftable"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Cargo treats a missing file as always changed.
        if Path::new(&path).exists() {
            println!("cargo:rerun-if-changed={path}");
        }
    }

    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    if !output.status.success() {
        return None;
    }
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
