//! Where the host lock lies. The file must outlast the process, and belong to this machine and this frontend alone.
//!
//! Owns the choice if the configuration names no file, and the warning about a place that does not last. Refuses to
//! lock: `host_lock` does. Input: the names of cluster and frontend, and the folders that systemd names in the
//! environment.
//!
//! Why these places: `/run/lock` is made for locks. It is in memory, so never on a network file system, and on most
//! systems everybody may write to it. A systemd unit that may not write there uses its state folder, which systemd
//! makes for it. A process that a person starts uses the folder of that person's session. A container has its own copy
//! of each of these places. A new container begins without the file, which proves nothing and does no harm.

use std::path::{Path, PathBuf};

use leasehold_proto::words::FrontendId;
use nix::unistd::{User, geteuid};

/// The system's folder for locks; it is emptied at each boot.
const LOCKS: &str = "/run/lock";

/// The variables in which systemd names the folders of a unit and of a session. Lists are separated by colons.
const STATE_FOLDERS: &str = "STATE_DIRECTORY";
const RUNTIME_FOLDERS: &str = "RUNTIME_DIRECTORY";
const SESSION_FOLDER: &str = "XDG_RUNTIME_DIR";

/// Reads a variable of the environment; tests replace it.
pub(super) type Environment<'e> = &'e dyn Fn(&str) -> Option<String>;

/// The places to try if the configuration names no file, the best one first.
pub(super) fn usual_places(
    cluster: &str,
    frontend: &FrontendId,
    environment: Environment<'_>,
) -> Vec<PathBuf> {
    let name = format!("leasehold-{cluster}-{frontend}.lock");
    let folders = [Some(PathBuf::from(LOCKS))].into_iter().chain(
        [STATE_FOLDERS, SESSION_FOLDER].map(|variable| folders(environment, variable).into_iter().next()),
    );
    folders.flatten().map(|folder| folder.join(&name)).collect()
}

/// Why a new file in this place will be gone when the process ends; `None` if it stays, as far as one can tell.
pub(super) fn why_lost(path: &Path, environment: Environment<'_>) -> Option<&'static str> {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    if folders(environment, RUNTIME_FOLDERS).iter().any(|folder| path.starts_with(folder)) {
        return Some(
            "it is in the unit's RuntimeDirectory, which systemd removes whenever the unit stops; unset or \
             change `lock_file`, or set RuntimeDirectoryPreserve=restart in the unit",
        );
    }
    let is_unit = environment("INVOCATION_ID").is_some();
    let is_temporary = ["/tmp", "/var/tmp"].iter().any(|folder| path.starts_with(folder));
    (is_unit && is_temporary).then_some(
        "it is in a temporary directory, which systemd removes whenever a unit with PrivateTmp stops; \
         unset or change `lock_file`",
    )
}

fn folders(environment: Environment<'_>, variable: &str) -> Vec<PathBuf> {
    let named = environment(variable).unwrap_or_default();
    named.split(':').filter(|folder| folder.starts_with('/')).map(PathBuf::from).collect()
}

/// The name of the user who runs this process, for messages.
pub(super) fn this_user() -> String {
    let id = geteuid();
    let name = User::from_uid(id).ok().flatten().map(|user| user.name);
    name.map_or_else(|| format!("user {id}"), |name| format!("user {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r6_each_frontend_of_each_cluster_has_a_usual_place_of_its_own_that_outlasts_a_stop() {
        let frontend = FrontendId::new("fe-a").unwrap();
        let unit = |variable: &str| match variable {
            "STATE_DIRECTORY" => Some("/var/lib/leasehold:/var/lib/other".to_owned()),
            "RUNTIME_DIRECTORY" => Some("/run/leasehold".to_owned()),
            _ => None,
        };
        let places = usual_places("home", &frontend, &unit);
        let expected = ["/run/lock/leasehold-home-fe-a.lock", "/var/lib/leasehold/leasehold-home-fe-a.lock"];
        assert_eq!(places, expected.map(PathBuf::from));
        assert!(places.iter().all(|place| why_lost(place, &unit).is_none()));
        assert_eq!(usual_places("home", &frontend, &|_| None).len(), 1);
    }

    #[test]
    fn r6_a_file_that_systemd_removes_at_each_stop_is_told_with_the_remedy() {
        let unit = |variable: &str| match variable {
            "RUNTIME_DIRECTORY" => Some("/run/leasehold".to_owned()),
            "INVOCATION_ID" => Some("1".to_owned()),
            _ => None,
        };
        let why = |path: &str| why_lost(Path::new(path), &unit);
        assert!(why("/run/leasehold/fe-a.lock").is_some_and(|why| why.contains("RuntimeDirectoryPreserve")));
        assert!(why("/tmp/fe-a.lock").is_some_and(|why| why.contains("PrivateTmp")));
        assert_eq!(why("/run/leasehold-other/fe-a.lock"), None);
        assert_eq!(why_lost(Path::new("/tmp/fe-a.lock"), &|_| None), None, "not under systemd");
    }
}
