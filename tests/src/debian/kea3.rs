//! Kea 3 from Debian 13's backports, unpacked with all its libraries so that it runs on older releases too.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::fetch::{run, unpack};

const SUITES: [&str; 2] = ["trixie", "trixie-backports"];
const PACKAGES: [&str; 3] = [
    "kea-dhcp4-server",
    "kea-dhcp6-server",
    "kea-dhcp-ddns-server",
];
/// Must change with the packages, because a cached directory is never updated.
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

/// Uses the system's Debian mirror, with private package lists in which nothing is installed.
fn fetch(root: &Path) -> Result<()> {
    let apt = root.join(".apt");
    for dir in ["lists/partial", "cache/archives/partial"] {
        fs::create_dir_all(apt.join(dir))?;
    }
    let query = [
        "indextargets",
        "--format",
        "$(REPO_URI)",
        "Origin: Debian",
        "Label: Debian",
    ];
    let mirrors = String::from_utf8(run(Command::new("apt-get").args(query))?.stdout)?;
    let mirror = mirrors
        .lines()
        .next()
        .context("apt knows no Debian mirror; run `apt-get update`")?;
    let keys = "signed-by=/usr/share/keyrings/debian-archive-keyring.gpg";
    fs::write(
        apt.join("sources.list"),
        SUITES
            .map(|suite| format!("deb [{keys}] {mirror} {suite} main\n"))
            .concat(),
    )?;
    fs::write(apt.join("status"), "")?;
    let apt_get = || {
        let mut command = Command::new("apt-get");
        command.args([
            "-qq",
            "-oDir::Etc::sourceparts=-",
            "-oAPT::Sandbox::User=root",
        ]);
        for (key, name) in [
            ("Etc::sourcelist", "sources.list"),
            ("State::lists", "lists"),
            ("State::status", "status"),
            ("Cache", "cache"),
        ] {
            command.arg(format!("-oDir::{key}={}", apt.join(name).display()));
        }
        command
    };
    run(apt_get().arg("update"))?;
    run(apt_get()
        .args([
            "install",
            "-y",
            "--download-only",
            "--no-install-recommends",
            "-t",
            SUITES[1],
        ])
        .args(PACKAGES))?;
    let archives = apt.join("cache/archives");
    fs::remove_dir_all(archives.join("partial"))?;
    fs::remove_file(archives.join("lock"))?;
    unpack(&archives, root)?;
    Ok(fs::remove_dir_all(apt)?)
}
