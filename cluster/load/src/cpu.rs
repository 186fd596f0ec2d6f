//! The CPU time of other processes on this host.

use std::io;
use std::time::Duration;

use nix::time::ClockId;
use nix::unistd::Pid;

/// The process does not exist, or access is denied.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the CPU time of process {pid}: {source}; is it running?")]
pub struct CpuError {
    pid: u32,
    source: io::Error,
}

/// A process's total user and system CPU time, across all threads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CpuTime {
    pub pid: u32,
    /// The name of the program.
    pub name: String,
    pub used: Duration,
}

/// Reads a process's CPU time.
///
/// # Errors
/// When there is no such process.
pub fn cpu_time(pid: u32) -> Result<CpuTime, CpuError> {
    let read = || {
        let name = std::fs::read_to_string(format!("/proc/{pid}/comm"))?
            .trim_end()
            .to_owned();
        let used = ClockId::pid_cpu_clock_id(Pid::from_raw(pid.cast_signed()))?
            .now()?
            .into();
        Ok(CpuTime { pid, name, used })
    };
    read().map_err(|source| CpuError { pid, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_a_cpu_time() {
        assert!(cpu_time(std::process::id()).unwrap().used > Duration::ZERO);
        assert!(cpu_time(u32::MAX).is_err());
    }
}
