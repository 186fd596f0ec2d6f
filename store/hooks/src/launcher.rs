//! Starts a program through a new instance of this binary, which enters the sandbox and then executes it.
//!
//! `pre_exec` would be shorter, but it forks, and copying a large store's page tables for each event would stall Raft.

use std::convert::Infallible;
use std::error::Error;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;

use landlock::RulesetStatus;
use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::Signal;

use crate::config::ProgramConfig;
use crate::sandbox;

/// The launcher's `argv[0]`.
const NAME: &str = "leasehold-hook";
/// The variable with the launcher's input. Arguments would be visible to other users.
const INPUT: &str = "LEASEHOLD_HOOK_LAUNCH";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The status that shells use for a command that cannot be executed.
pub(crate) const CANNOT_EXECUTE: i32 = 126;

/// A command that runs the program in its sandbox. Arguments added to it follow the configured ones.
pub(crate) fn command(
    program: &ProgramConfig,
    variables: &[(String, String)],
) -> io::Result<Command> {
    // This path still works after an upgrade has replaced the binary.
    let mut command = Command::new("/proc/self/exe");
    command
        .arg0(NAME)
        .env(INPUT, serde_json::to_string(&(program, variables))?);
    Ok(command)
}

/// Never returns if this process was started to run a hook's program. Call it first in `main`.
pub fn exec_if_launcher() {
    if std::env::args_os().next().is_some_and(|name| name == NAME) {
        let Err(error) = exec();
        let _ = writeln!(io::stderr(), "{error}");
        std::process::exit(CANNOT_EXECUTE);
    }
}

fn exec() -> Result<Infallible, Box<dyn Error>> {
    let (program, variables): (ProgramConfig, Vec<(String, String)>) =
        serde_json::from_str(&std::env::var(INPUT)?)?;
    let path = std::path::absolute(&program.path)?;

    let status = sandbox::rules(&program)?.restrict_self()?;
    if status.ruleset == RulesetStatus::NotEnforced || !status.no_new_privs {
        return Err("the kernel did not enforce the sandbox".into());
    }
    drop_privileges().map_err(|error| format!("cannot drop privileges: {error}"))?;

    // A program that outlived a crashed node would have no time limit, and could run after the lease's next event.
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;

    let error = Command::new(&path)
        .args(program.args)
        .args(std::env::args_os().skip(1))
        .current_dir("/")
        .env_clear()
        .envs([("PATH", PATH), ("LANG", "C.UTF-8")])
        .envs(variables)
        .exec();
    let remedy = "check its #! line, and add an interpreter outside /usr to `read`";
    Err(format!("cannot execute {}: {error}; {remedy}", path.display()).into())
}

/// Gives up inherited descriptors and root's capabilities, to which Landlock does not apply.
#[expect(unsafe_code, reason = "nix does not wrap these system calls")]
fn drop_privileges() -> nix::Result<()> {
    const CAPABILITY_VERSION_3: u32 = 0x2008_0522;
    // SAFETY: takes only integers, and closes nothing before `exec`.
    Errno::result(unsafe {
        libc::syscall(
            libc::SYS_close_range,
            3,
            u32::MAX,
            libc::CLOSE_RANGE_CLOEXEC,
        )
    })?;

    if nix::unistd::geteuid().is_root() {
        // Clear all capabilities. With `no_new_privs`, `exec` does not restore them.
        let mut header = [CAPABILITY_VERSION_3, 0];
        let sets = [0u32; 6];
        // SAFETY: the arrays have the layout of the version 3 header and data, and outlive the call.
        Errno::result(unsafe {
            libc::syscall(libc::SYS_capset, header.as_mut_ptr(), sets.as_ptr())
        })?;
    }
    Ok(())
}
