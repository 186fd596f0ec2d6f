//! Chooses the host lock's default path, and detects paths that will not survive a restart. The file must outlive the
//! process and be unique to this machine and frontend.
//!
//! `/run/lock` comes first: it is in memory, so never on a network file system, and usually world-writable. A systemd
//! unit that cannot write there uses its state directory, and an interactive process uses the user's runtime
//! directory. A new container starts without the file, which proves nothing but is harmless.

use std::path::{Path, PathBuf};

use leasehold_proto::types::FrontendId;
use nix::unistd::{User, geteuid};

/// The system's lock directory, cleared at boot.
const LOCK_DIR: &str = "/run/lock";

/// systemd's environment variables for unit and user directories. Lists are colon-separated.
const STATE_DIRS: &str = "STATE_DIRECTORY";
const RUNTIME_DIRS: &str = "RUNTIME_DIRECTORY";
const SESSION_DIR: &str = "XDG_RUNTIME_DIR";

/// Looks up an environment variable. Replaceable in tests.
pub(super) type Environment<'e> = &'e dyn Fn(&str) -> Option<String>;

/// The paths to try if none is configured, in order of preference.
pub(super) fn default_paths(
    cluster: &str,
    frontend: &FrontendId,
    environment: Environment<'_>,
) -> Vec<PathBuf> {
    let name = format!("leasehold-{cluster}-{frontend}.lock");

    let mut paths = vec![Path::new(LOCK_DIR).join(&name)];
    for variable in [STATE_DIRS, SESSION_DIR] {
        if let Some(dir) = dirs(environment, variable).first() {
            paths.push(dir.join(&name));
        }
    }
    paths
}

/// The start of the journal's and working set's names if no lock file is configured. Unlike the lock at `lock`, they
/// should outlast a reboot.
pub(super) fn default_journal_base(lock: &Path, environment: Environment<'_>) -> PathBuf {
    match (dirs(environment, STATE_DIRS).first(), lock.file_name()) {
        (Some(dir), Some(name)) => dir.join(name),
        _ => lock.to_owned(),
    }
}

/// Why `path` will be removed when the process exits, or `None` if it appears to be persistent.
pub(super) fn why_ephemeral(path: &Path, environment: Environment<'_>) -> Option<&'static str> {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    if dirs(environment, RUNTIME_DIRS)
        .iter()
        .any(|dir| path.starts_with(dir))
    {
        return Some(
            "it is in the unit's RuntimeDirectory, which systemd removes whenever the unit stops; unset or \
             change `lock_file`, or set RuntimeDirectoryPreserve=restart in the unit",
        );
    }

    let is_unit = environment("INVOCATION_ID").is_some();
    let is_temporary = ["/tmp", "/var/tmp"].iter().any(|dir| path.starts_with(dir));
    (is_unit && is_temporary).then_some(
        "it is in a temporary directory, which systemd removes whenever a unit with PrivateTmp stops; \
         unset or change `lock_file`",
    )
}

fn dirs(environment: Environment<'_>, variable: &str) -> Vec<PathBuf> {
    let value = environment(variable).unwrap_or_default();
    value
        .split(':')
        .filter(|dir| dir.starts_with('/'))
        .map(PathBuf::from)
        .collect()
}

/// Describes the current user for error messages.
pub(super) fn this_user() -> String {
    let id = geteuid();
    let name = User::from_uid(id).ok().flatten().map(|user| user.name);
    name.map_or_else(|| format!("user {id}"), |name| format!("user {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    // Covers R6.
    #[test]
    fn default_paths_are_unique_and_persistent() {
        let frontend = FrontendId::new("fe-a").unwrap();
        let unit = |variable: &str| match variable {
            "STATE_DIRECTORY" => Some("/var/lib/leasehold:/var/lib/other".to_owned()),
            "RUNTIME_DIRECTORY" => Some("/run/leasehold".to_owned()),
            _ => None,
        };
        let paths = default_paths("home", &frontend, &unit);
        let expected = [
            "/run/lock/leasehold-home-fe-a.lock",
            "/var/lib/leasehold/leasehold-home-fe-a.lock",
        ];
        assert_eq!(paths, expected.map(PathBuf::from));
        assert!(
            paths
                .iter()
                .all(|path| why_ephemeral(path, &unit).is_none())
        );
        assert_eq!(default_paths("home", &frontend, &|_| None).len(), 1);
        assert_eq!(default_journal_base(&paths[0], &unit), paths[1]);
        assert_eq!(default_journal_base(&paths[0], &|_| None), paths[0]);
    }

    // Covers R6.
    #[test]
    fn path_removed_by_systemd_is_reported_with_fix() {
        let unit = |variable: &str| match variable {
            "RUNTIME_DIRECTORY" => Some("/run/leasehold".to_owned()),
            "INVOCATION_ID" => Some("1".to_owned()),
            _ => None,
        };
        let reason = |path: &str| why_ephemeral(Path::new(path), &unit);
        assert!(
            reason("/run/leasehold/fe-a.lock")
                .is_some_and(|reason| reason.contains("RuntimeDirectoryPreserve"))
        );
        assert!(reason("/tmp/fe-a.lock").is_some_and(|reason| reason.contains("PrivateTmp")));
        assert_eq!(reason("/run/leasehold-other/fe-a.lock"), None);
        assert_eq!(
            why_ephemeral(Path::new("/tmp/fe-a.lock"), &|_| None),
            None,
            "not under systemd"
        );
    }
}
