//! The Landlock rules for a program. They deny every file that is not listed.

use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use landlock::{
    ABI, Access, AccessFs, CompatLevel, Compatible, PathBeneath, Ruleset, RulesetAttr,
    RulesetCreated, RulesetCreatedAttr, RulesetError, Scope,
};

use crate::config::ProgramConfig;

/// The version whose restrictions we request. Older kernels enforce those that they support.
const NEWEST: ABI = ABI::V9;

/// What interpreters, name resolution and TLS clients need. The rest of /etc and /usr/local may contain keys.
const SYSTEM_READ: &str = "/bin /sbin /lib /lib64 /usr/bin /usr/sbin /usr/lib /usr/lib64 /usr/libexec /usr/share \
    /usr/local/bin /usr/local/sbin /usr/local/lib /usr/local/lib64 /usr/local/libexec /usr/local/share \
    /etc/ld.so.cache /etc/passwd /etc/group /etc/localtime /etc/os-release /etc/mime.types \
    /etc/nsswitch.conf /etc/hosts /etc/host.conf /etc/resolv.conf /etc/gai.conf /etc/services /etc/protocols \
    /etc/ssl/certs /etc/ssl/openssl.cnf /etc/pki/ca-trust /etc/pki/tls/openssl.cnf /etc/crypto-policies \
    /etc/python3.11 /etc/python3.12 /etc/python3.13 /etc/python3.14 /dev/zero /dev/random /dev/urandom";
const SYSTEM_WRITE: &str = "/dev/null /dev/log";

/// Builds the rules without enforcing them.
pub(crate) fn rules(program: &ProgramConfig) -> Result<RulesetCreated, String> {
    let mut rules = deny_all().map_err(|_| {
        "programs need Landlock, which is unavailable; use Linux 5.13 or later with `landlock` in \
         /sys/kernel/security/lsm and allow its system calls, or use a webhook"
    })?;

    let protected: Vec<_> = program
        .protected
        .iter()
        .filter_map(|path| resolve(path))
        .collect();

    let system = |paths: &'static str| {
        paths
            .split(' ')
            .map(PathBuf::from)
            .filter(|path| path.exists())
    };
    let read = system(SYSTEM_READ)
        .chain([program.path.clone()])
        .chain(program.read.clone());
    let write = system(SYSTEM_WRITE).chain(program.write.clone());
    let write_access = AccessFs::from_all(NEWEST) & !(AccessFs::MakeBlock | AccessFs::MakeChar);
    let read = read.map(|path| (path, AccessFs::from_read(NEWEST)));

    for (path, access) in read.chain(write.map(|path| (path, write_access))) {
        let missing = |error| {
            format!(
                "cannot open {}: {error}; create it or correct the path",
                path.display()
            )
        };
        let file = fs::File::options()
            .read(true)
            .custom_flags(nix::libc::O_PATH)
            .open(&path)
            .map_err(missing)?;

        // Check what was opened, because an earlier run may have replaced the path with a symbolic link.
        let opened = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))
            .map_err(|error| format!("programs need /proc, which is unavailable: {error}"))?;
        if let Some(private) = protected
            .iter()
            .find(|it| it.starts_with(&opened) || opened.starts_with(it))
        {
            return Err(format!(
                "access to {} would expose {} to the program; keep its files apart from the node's keys and data",
                path.display(),
                private.display()
            ));
        }

        let access = if opened.is_dir() {
            access
        } else {
            access & AccessFs::from_file(NEWEST)
        };
        rules = rules
            .add_rule(PathBeneath::new(file, access))
            .map_err(|error| format!("cannot allow access to {}: {error}", path.display()))?;
    }
    Ok(rules)
}

fn deny_all() -> Result<RulesetCreated, RulesetError> {
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(ABI::V1))?
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(NEWEST))?
        .scope(Scope::from_all(NEWEST))?
        .create()
}

/// Resolves symbolic links in a path whose last components may not exist yet.
fn resolve(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    path.ancestors().find_map(|base| {
        let resolved = base.canonicalize().ok()?;
        let rest = path.strip_prefix(base).ok()?;
        Some(resolved.iter().chain(rest).collect())
    })
}
