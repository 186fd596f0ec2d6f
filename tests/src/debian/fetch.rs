//! Downloads Debian packages and unpacks them, together with those dependencies whose libraries are missing.
//!
//! Dependencies are fetched only while `ldd` reports a missing library, one level at a time, at most [`MAX_LEVELS`]
//! levels. Packages that the system has installed are never fetched. The caller finds the cache and locks it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context as _, Result, bail, ensure};

use super::locate;

/// How many levels of dependencies may be fetched.
const MAX_LEVELS: usize = 6;

/// Creates `root` and unpacks `package` into it, with the dependencies that the program `name` needs.
pub(super) fn fetch(name: &str, package: &str, root: &Path) -> Result<()> {
    let archives = root.join(".archives");
    fs::create_dir_all(&archives)
        .with_context(|| format!("cannot create {}", archives.display()))?;
    let mut seen = BTreeSet::from([package.to_owned()]);
    let mut level = vec![package.to_owned()];
    for _ in 0..=MAX_LEVELS {
        download(&level, &archives)?;
        let depends = unpack(&archives, root)?;
        // The program may itself be in a dependency, so it may not be there yet.
        let missing = match locate(name, root) {
            Ok(program) => missing_libraries(&program)?,
            Err(_) => vec![format!("the program {name}")],
        };
        if missing.is_empty() {
            return Ok(());
        }
        level = depends
            .into_iter()
            .filter(|package| seen.insert(package.clone()) && !is_installed(package))
            .collect();
        ensure!(
            !level.is_empty(),
            "no dependency of `{package}` is left to fetch, but missing are: {missing:?}"
        );
    }
    bail!("the dependencies of `{package}` go deeper than {MAX_LEVELS} levels")
}

/// Downloads packages into a directory. On failure, refreshes the package lists and retries once.
fn download(packages: &[String], dir: &Path) -> Result<()> {
    let mut command = Command::new("apt-get");
    command.arg("-qq");
    let root = nix::unistd::geteuid().is_root();
    if root {
        // apt's sandbox user cannot write to this directory.
        command.args(["-o", "APT::Sandbox::User=root"]);
    }
    command.arg("download").args(packages).current_dir(dir);
    match run(&mut command) {
        Ok(_) => Ok(()),
        // Package lists that are empty, or older than the mirror, are the usual cause.
        Err(_) if root => {
            run(Command::new("apt-get").args(["-qq", "update"]))?;
            run(&mut command).map(drop)
        }
        Err(error) => Err(error),
    }
}

/// Unpacks and deletes the archives in a directory. Returns the names of their dependencies.
pub(super) fn unpack(archives: &Path, root: &Path) -> Result<Vec<String>> {
    let mut depends = Vec::new();
    for archive in listing(archives)? {
        run(Command::new("dpkg-deb").arg("-x").arg(&archive).arg(root))?;
        let fields = run(Command::new("dpkg-deb")
            .arg("-f")
            .arg(&archive)
            .args(["Pre-Depends", "Depends"]))?;
        depends.extend(dependency_names(&String::from_utf8_lossy(&fields.stdout)));
        fs::remove_file(&archive)
            .with_context(|| format!("cannot remove {}", archive.display()))?;
    }
    Ok(depends)
}

fn listing(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        paths.push(entry?.path());
    }
    paths.sort();
    Ok(paths)
}

/// The package names in `Depends: a (>= 1), b:any | c` lines. Of several alternatives, only the first.
fn dependency_names(fields: &str) -> Vec<String> {
    let values = fields
        .lines()
        .map(|line| line.split_once(": ").map_or(line, |(_, value)| value));
    let clauses = values.flat_map(|value| value.split(','));
    let names = clauses.filter_map(|clause| {
        clause
            .split(['|', '(', ':', ' '])
            .find(|word| !word.is_empty())
    });
    names.map(str::to_owned).collect()
}

fn is_installed(package: &str) -> bool {
    let mut query = Command::new("dpkg-query");
    query.args(["-W", "-f=${db:Status-Status}", package]);
    query
        .output()
        .is_ok_and(|output| output.status.success() && output.stdout == b"installed")
}

/// The shared libraries that the loader would not find for a program.
fn missing_libraries(program: &super::Program) -> Result<Vec<String>> {
    if !fs::read(program.path())?.starts_with(b"\x7fELF") {
        return Ok(Vec::new());
    }
    let mut ldd = Command::new("env");
    if !program.library_dirs.is_empty() {
        ldd.arg(program.library_setting());
    }
    let output = run(ldd.arg("ldd").arg(program.path()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let missing = text.lines().filter(|line| line.contains("not found"));
    Ok(missing
        .filter_map(|line| line.split_whitespace().next())
        .map(str::to_owned)
        .collect())
}

/// Runs a command to completion. Errors include the command and its stderr.
pub(super) fn run(command: &mut Command) -> Result<Output> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{command:?} failed ({}): {}",
        output.status,
        stderr.trim()
    );
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::dependency_names;

    #[test]
    fn dependency_fields_yield_the_first_alternatives() {
        let fields = "Pre-Depends: init-system-helpers (>= 1.54~)\nDepends: libc6 (>= 2.36), a:any | b, iproute2\n";
        assert_eq!(
            dependency_names(fields),
            ["init-system-helpers", "libc6", "a", "iproute2"]
        );
    }
}
