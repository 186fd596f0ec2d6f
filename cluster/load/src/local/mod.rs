//! Runs a whole cluster as real processes on loopback, for the demo, benchmarks and process tests.
//!
//! The processes are killed on drop. They use the normal binary and configuration files, so anything done here can be
//! reproduced manually.

mod layout;
mod node_files;
mod ports;
mod queries;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use leasehold_client::StoreAccess;
use leasehold_config::AdminProfile;

pub use layout::{Layout, LayoutError, Options};
pub use node_files::{NodeFiles, Security};
pub use ports::{NoFreePort, free_address};

/// An error while starting or controlling a local cluster.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    /// The files could not be written.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// A process could not be started or signalled.
    #[error("{name}: {source}")]
    Process {
        name: String,
        source: std::io::Error,
    },
    #[error("{name} exited unexpectedly ({status}); last lines of {}:\n{tail}", log.display())]
    Exited {
        name: String,
        status: ExitStatus,
        log: PathBuf,
        /// The log's last lines.
        tail: String,
    },
    #[error("timed out after {} s waiting for {what}: {last}", waited.as_secs())]
    Timeout {
        /// The awaited condition.
        what: String,
        waited: Duration,
        /// Why the last attempt failed.
        last: String,
    },
    #[error("no process named `{0}` in this cluster")]
    Unknown(String),
}

/// One process of the cluster.
#[derive(Debug)]
struct Member {
    name: String,
    program: PathBuf,
    arguments: Vec<String>,
    log: PathBuf,
    child: Option<Child>,
}

/// A cluster of processes.
#[derive(Debug)]
pub struct LocalCluster {
    layout: Layout,
    members: Vec<Member>,
    access: StoreAccess,
    runtime: tokio::runtime::Runtime,
    keep_running: bool,
}

const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl LocalCluster {
    /// Creates the directory, certificates and configuration files, without starting anything.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be written or no port is free.
    pub fn create(options: Options) -> Result<Self, LocalError> {
        let layout = Layout::create(options)?;
        let member = |name: &str, kind: &str| Member {
            name: name.to_owned(),
            program: layout.binary().to_owned(),
            arguments: vec![
                kind.to_owned(),
                "-c".to_owned(),
                layout.config_file(name).display().to_string(),
            ],
            log: layout.log_file(name),
            child: None,
        };
        let stores = layout
            .stores()
            .iter()
            .map(|(name, _)| member(name, "store"));
        let frontends = layout
            .frontends()
            .iter()
            .map(|(name, _)| member(name, "frontend"));
        let members = stores.chain(frontends).collect();

        let profile = AdminProfile::load(&layout.profile_file()).map_err(LayoutError::from)?;
        let security = profile.security.open().map_err(LayoutError::from)?;
        let access = StoreAccess::new(profile.store, security);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .map_err(|source| LocalError::Process {
                name: "runtime".to_owned(),
                source,
            })?;

        Ok(Self {
            layout,
            members,
            access,
            runtime,
            keep_running: false,
        })
    }

    /// The cluster's files.
    #[must_use]
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Leaves the processes running when this value is dropped.
    pub(crate) fn keep_running(&mut self) {
        self.keep_running = true;
    }

    /// Sets the `leasehold` binary for subsequent starts of a process.
    ///
    /// # Errors
    ///
    /// Fails if there is no such process.
    pub fn set_program(&mut self, name: &str, program: &Path) -> Result<(), LocalError> {
        program.clone_into(&mut self.member(name)?.program);
        Ok(())
    }

    /// Starts every process that is not running.
    ///
    /// # Errors
    /// When one cannot be started.
    pub fn start_all(&mut self) -> Result<(), LocalError> {
        let names: Vec<String> = self.members.iter().map(|m| m.name.clone()).collect();
        names.iter().try_for_each(|name| self.start(name))
    }

    /// Starts a process unless it is already running, appending to its log.
    ///
    /// # Errors
    ///
    /// Fails if there is no such process or it cannot be spawned.
    pub fn start(&mut self, name: &str) -> Result<(), LocalError> {
        self.start_with(name, &[])
    }

    /// Like [`LocalCluster::start`], with further arguments for this start only.
    pub fn start_with(&mut self, name: &str, arguments: &[&str]) -> Result<(), LocalError> {
        let member = self.member(name)?;
        if member.child.is_some() {
            return Ok(());
        }

        let failed = |source| LocalError::Process {
            name: name.to_owned(),
            source,
        };
        let log = File::options()
            .create(true)
            .append(true)
            .open(&member.log)
            .map_err(failed)?;

        let child = Command::new(&member.program)
            .args(&member.arguments)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone().map_err(failed)?)
            .stderr(log)
            .spawn()
            .map_err(failed)?;
        member.child = Some(child);
        Ok(())
    }

    /// The pid of a running process.
    #[must_use]
    pub fn pid(&self, name: &str) -> Option<u32> {
        self.members
            .iter()
            .find(|m| m.name == name)?
            .child
            .as_ref()
            .map(Child::id)
    }

    /// The pids of all running processes, by name.
    #[must_use]
    pub fn pids(&self) -> Vec<(String, u32)> {
        self.members
            .iter()
            .filter_map(|m| Some((m.name.clone(), m.child.as_ref()?.id())))
            .collect()
    }

    /// Sends SIGKILL and waits for the process to exit.
    ///
    /// # Errors
    ///
    /// Fails if the process is unknown or not running.
    pub fn kill(&mut self, name: &str) -> Result<(), LocalError> {
        let mut child = self.take_child(name)?;
        let failed = |source| LocalError::Process {
            name: name.to_owned(),
            source,
        };
        child.kill().map_err(failed)?;
        child.wait().map_err(failed)?;
        Ok(())
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    ///
    /// Fails if the process is unknown or not running, or if it does not exit within `timeout`, in which case it is
    /// killed.
    pub fn stop(&mut self, name: &str, timeout: Duration) -> Result<ExitStatus, LocalError> {
        self.signal(name, nix::sys::signal::Signal::SIGTERM)?;
        let mut child = self.take_child(name)?;
        let failed = |source| LocalError::Process {
            name: name.to_owned(),
            source,
        };

        let started = Instant::now();
        while started.elapsed() < timeout {
            if let Some(status) = child.try_wait().map_err(failed)? {
                return Ok(status);
            }
            std::thread::sleep(POLL_INTERVAL);
        }

        child.kill().map_err(failed)?;
        child.wait().map_err(failed)?;
        Err(LocalError::Timeout {
            what: format!("{name} to stop"),
            waited: timeout,
            last: "the process was killed".to_owned(),
        })
    }

    /// Sends a signal, such as SIGSTOP or SIGCONT.
    ///
    /// # Errors
    ///
    /// Fails if the process is unknown or not running.
    pub fn signal(
        &mut self,
        name: &str,
        signal: nix::sys::signal::Signal,
    ) -> Result<(), LocalError> {
        let not_running = || LocalError::Process {
            name: name.to_owned(),
            source: std::io::ErrorKind::NotFound.into(),
        };
        let pid = self.pid(name).ok_or_else(not_running)?;
        let pid = nix::unistd::Pid::from_raw(i32::try_from(pid).map_err(|_| not_running())?);
        nix::sys::signal::kill(pid, signal).map_err(|errno| LocalError::Process {
            name: name.to_owned(),
            source: errno.into(),
        })
    }

    /// Checks that every started process is still running.
    ///
    /// # Errors
    ///
    /// Returns the first process that has exited, with the tail of its log.
    pub fn check_alive(&mut self) -> Result<(), LocalError> {
        for member in &mut self.members {
            let Some(child) = &mut member.child else {
                continue;
            };
            let status = child.try_wait().map_err(|source| LocalError::Process {
                name: member.name.clone(),
                source,
            })?;
            if let Some(status) = status {
                member.child = None;
                let name = member.name.clone();
                let log = member.log.clone();
                let tail = tail(&log);
                return Err(LocalError::Exited {
                    name,
                    status,
                    log,
                    tail,
                });
            }
        }
        Ok(())
    }

    fn member(&mut self, name: &str) -> Result<&mut Member, LocalError> {
        self.members
            .iter_mut()
            .find(|m| m.name == name)
            .ok_or_else(|| LocalError::Unknown(name.to_owned()))
    }

    fn take_child(&mut self, name: &str) -> Result<Child, LocalError> {
        self.member(name)?
            .child
            .take()
            .ok_or_else(|| LocalError::Process {
                name: name.to_owned(),
                source: std::io::ErrorKind::NotFound.into(),
            })
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        if self.keep_running {
            return;
        }
        for member in &mut self.members {
            if let Some(child) = &mut member.child {
                // Ignore errors: the process may already have exited.
                let _ = child.kill();
                let _ = child.wait();
            }
        }
    }
}

/// The last lines of a log.
fn tail(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(12)..].join("\n")
}
