//! Third-party programs for tests, unpacked from Debian packages without installing them.
//!
//! Programs in [`PACKAGES`] are fetched with `apt-get download` and unpacked with `dpkg -x` into `test-programs` in
//! cargo's target directory; delete that to fetch newer versions. No maintainer script runs, no service starts and no
//! file outside the cache is written. Cache entries are renamed into place, so they are always complete. A file lock
//! serialises parallel tests and processes. `apt-get update` runs only after a failed download, and only as root.

mod fetch;
pub mod kea3;

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};

use crate::build_dir::profile_dir;

/// The programs that can be fetched, each with the Debian package that holds it.
pub const PACKAGES: &[(&str, &str)] = &[
    ("dhclient", "isc-dhcp-client"),
    ("dhcrelay", "isc-dhcp-relay"),
    ("dhcpcd", "dhcpcd-base"),
    ("dibbler-client", "dibbler-client"),
    ("dibbler-relay", "dibbler-relay"),
    ("dhcp6c", "wide-dhcpv6-client"),
    ("dhcp6relay", "wide-dhcpv6-relay"),
    ("systemd-networkd", "systemd"),
    ("kea-dhcp6", "kea-dhcp6-server"),
    ("perfdhcp", "kea-admin"),
    ("dhcpd", "isc-dhcp-server"),
    ("kea-dhcp4", "kea-dhcp4-server"),
    ("kea-dhcp-ddns", "kea-dhcp-ddns-server"),
    ("named", "bind9"),
    ("dig", "bind9-dnsutils"),
    ("nsupdate", "bind9-dnsutils"),
    ("knotd", "knot"),
    ("pdns_server", "pdns-backend-sqlite3"),
    ("pdnsutil", "pdns-server"),
    ("freeradius", "freeradius"),
    ("dictionary.rfc6911", "freeradius-common"),
    ("radiusd.conf", "freeradius-config"),
    ("sqlite3", "sqlite3"),
    ("nginx", "nginx"),
    ("haproxy", "haproxy"),
    ("bird", "bird2"),
    ("zebra", "frr"),
    ("bgpd", "frr"),
    ("libfaketimeMT.so.1", "libfaketime"),
    ("ip", "iproute2"),
    ("tc", "iproute2"),
    ("nft", "nftables"),
];

/// Directories that contain executables, relative to the root.
const PROGRAM_DIRS: [&str; 7] = [
    "usr/sbin",
    "usr/bin",
    "sbin",
    "bin",
    "lib/systemd",
    "usr/lib/systemd",
    "usr/lib/frr",
];

/// An executable and the extra library directories it needs.
#[derive(Clone, Debug)]
pub struct Program {
    path: PathBuf,
    library_dirs: Vec<PathBuf>,
}

impl Program {
    /// The absolute path of the executable.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The command line: the path, prefixed with `env LD_LIBRARY_PATH=…` if it needs private libraries.
    ///
    /// The variable is set on the command line rather than in the environment, so that a wrapper such as `ip netns
    /// exec` still uses the system's libraries.
    pub fn argv(&self) -> Vec<OsString> {
        let path = self.path.clone().into_os_string();
        if self.library_dirs.is_empty() {
            return vec![path];
        }
        vec!["env".into(), self.library_setting(), path]
    }

    pub fn command(&self) -> Command {
        let argv = self.argv();
        let (first, rest) = argv
            .split_first()
            .expect("the command line includes the path");
        let mut command = Command::new(first);
        command.args(rest);
        command
    }

    fn library_setting(&self) -> OsString {
        let mut setting = OsString::from("LD_LIBRARY_PATH=");
        for (index, dir) in self.library_dirs.iter().enumerate() {
            if index > 0 {
                setting.push(":");
            }
            setting.push(dir);
        }
        setting
    }
}

/// Like [`program`], but prefers an installed copy. For tools such as `ip` and `nft`, where any version will do.
///
/// # Errors
///
/// As [`program`].
pub fn tool(name: &str) -> Result<Program> {
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    let listed = std::env::split_paths(&search_path);
    let usual = PROGRAM_DIRS.iter().map(|dir| Path::new("/").join(dir));
    match listed
        .chain(usual)
        .map(|dir| dir.join(name))
        .find(|path| path.is_file())
    {
        Some(path) => Ok(Program {
            path,
            library_dirs: Vec::new(),
        }),
        None => program(name),
    }
}

/// A program from its Debian package, fetched and unpacked privately on first use and taken from the cache later.
///
/// # Errors
/// When the program is not one of [`PACKAGES`], the machine is not a Debian one (no `apt-get` or `dpkg-deb`), or
/// the package cannot be downloaded; the message says which command failed and what it printed.
pub fn program(name: &str) -> Result<Program> {
    let Some((_, package)) = PACKAGES.iter().find(|(program, _)| *program == name) else {
        bail!("no Debian package is known for the program `{name}`: add it to debian::PACKAGES");
    };
    let home = cached(name, |staging| {
        fetch::fetch(name, package, staging).with_context(|| {
            format!(
                "cannot get the program `{name}` from the Debian package `{package}` (offline? As root, \
                 `apt-get update && apt-get download {package}` must work)"
            )
        })
    })?;
    locate(name, &home)
}

/// A directory in the cache, which `fill` creates on first use.
fn cached(name: &str, fill: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let cache = cache_dir()?;
    fs::create_dir_all(&cache).with_context(|| format!("cannot create {}", cache.display()))?;
    let lock_path = cache.join("lock");
    let lock = File::create(&lock_path)
        .with_context(|| format!("cannot create {}", lock_path.display()))?;
    lock.lock()
        .with_context(|| format!("cannot lock {}", lock_path.display()))?;

    let home = cache.join(name);
    if !home.exists() {
        let staging = cache.join(format!("{name}.partial"));
        if staging.exists() {
            fs::remove_dir_all(&staging)
                .with_context(|| format!("cannot remove {}", staging.display()))?;
        }
        fill(&staging)?;
        fs::rename(&staging, &home)
            .with_context(|| format!("cannot rename {}", staging.display()))?;
    }
    Ok(home)
}

/// The cache: `test-programs` in cargo's target directory.
fn cache_dir() -> Result<PathBuf> {
    Ok(profile_dir()?.with_file_name("test-programs"))
}

/// Finds the program in an unpacked tree.
fn locate(name: &str, root: &Path) -> Result<Program> {
    let path = PROGRAM_DIRS
        .iter()
        .map(|dir| root.join(dir).join(name))
        .find(|path| path.is_file());
    let path = match path {
        Some(path) => Some(path),
        None if name == "radiusd.conf" => find_file(&root.join("etc"), name, 3)?,
        None => find_file(&root.join("usr"), name, 3)?,
    };
    let Some(path) = path else {
        bail!(
            "there is no program `{name}` in {}: delete that directory and run again",
            root.display()
        );
    };
    let mut library_dirs = Vec::new();
    for dir in ["lib", "usr/lib"] {
        collect_library_dirs(&root.join(dir), 2, &mut library_dirs)?;
    }
    Ok(Program { path, library_dirs })
}

/// Finds a library to preload or a data file, at most `depth` directories down.
fn find_file(dir: &Path, name: &str, depth: usize) -> Result<Option<PathBuf>> {
    if !dir.is_dir() {
        return Ok(None);
    }
    if dir.join(name).is_file() {
        return Ok(Some(dir.join(name)));
    }
    let entries = fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?;
    if depth == 0 {
        return Ok(None);
    }
    for entry in entries {
        if let Some(path) = find_file(&entry?.path(), name, depth - 1)? {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// Collects the directories that contain shared libraries (`lib*.so*`), from `dir` down to `depth` levels.
fn collect_library_dirs(dir: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<()> {
    if !dir.is_dir() {
        return Ok(());
    }
    let mut holds_library = false;
    let mut subdirs = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            subdirs.push(path);
        } else {
            holds_library |= path.file_name().is_some_and(is_library);
        }
    }
    if holds_library {
        found.push(dir.to_path_buf());
    }
    subdirs.sort();
    if depth > 0 {
        for dir in subdirs {
            collect_library_dirs(&dir, depth - 1, found)?;
        }
    }
    Ok(())
}

fn is_library(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("lib") && name.contains(".so")
}
