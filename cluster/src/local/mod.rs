//! A whole cluster on loopback, as real processes. The demo, the benches and the process tests use it.
//!
//! Writes its files, starts its processes, and ends them when it is dropped. All processes are ordinary ones of this
//! program, with ordinary files, so whatever works here also works by hand.

mod asking;
mod layout;

pub use layout::{Layout, LayoutError, Options, free_address};

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use crate::admin::connect::StoreAccess;
use crate::config::AdminProfile;

/// Why a cluster does not come up, or a process does not do what it is told.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    /// The files could not be written.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// A process could not be started or signalled.
    #[error("{name}: {source}")]
    Process {
        /// The process's name.
        name: String,
        /// The system's error.
        source: std::io::Error,
    },
    /// A process ended by itself.
    #[error("{name} exited unexpectedly ({status}); last lines of {}:\n{tail}", log.display())]
    Ended {
        /// The process's name.
        name: String,
        /// Its exit status.
        status: ExitStatus,
        /// Its log file.
        log: PathBuf,
        /// The log's last lines.
        tail: String,
    },
    /// Something did not happen in time.
    #[error("timed out after {} s waiting for {what}: {last}", waited.as_secs())]
    Late {
        /// What was awaited.
        what: String,
        /// How long it was awaited.
        waited: Duration,
        /// What prevented it in the last attempt.
        last: String,
    },
    /// There is no process of that name.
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

/// The pause between two attempts while something is awaited.
const POLL: Duration = Duration::from_millis(20);

impl LocalCluster {
    /// Writes folder, certificates and files. Starts nothing.
    ///
    /// # Errors
    /// When a file cannot be written or no port is free.
    pub fn lay_out(options: Options) -> Result<Self, LocalError> {
        let layout = Layout::create(options)?;
        let member = |name: &str, kind: &str| Member {
            name: name.to_owned(),
            program: layout.binary().to_owned(),
            arguments: vec![kind.to_owned(), "-c".to_owned(), layout.config_file(name).display().to_string()],
            log: layout.log_file(name),
            child: None,
        };
        let stores = layout.stores().iter().map(|(name, _)| member(name, "store"));
        let frontends = layout.frontends().iter().map(|(name, _)| member(name, "frontend"));
        let members = stores.chain(frontends).collect();
        let profile = AdminProfile::load(&layout.profile_file()).map_err(LayoutError::from)?;
        let security = profile.security.open().map_err(LayoutError::from)?;
        let access = StoreAccess::new(profile.store, security);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .map_err(|source| LocalError::Process { name: "runtime".to_owned(), source })?;
        Ok(Self { layout, members, access, runtime, keep_running: false })
    }

    /// The cluster's files.
    #[must_use]
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Lets the processes go on when this value is dropped.
    pub fn keep_running(&mut self) {
        self.keep_running = true;
    }

    /// Sets the `leasehold` program that a process uses from its next start on.
    ///
    /// # Errors
    /// When there is no such process.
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

    /// Starts a process, and appends to its log. Does nothing if it runs.
    ///
    /// # Errors
    /// When there is no such process or it cannot be started.
    pub fn start(&mut self, name: &str) -> Result<(), LocalError> {
        let member = self.member(name)?;
        if member.child.is_some() {
            return Ok(());
        }
        let failed = |source| LocalError::Process { name: name.to_owned(), source };
        let log = File::options().create(true).append(true).open(&member.log).map_err(failed)?;
        let child = Command::new(&member.program)
            .args(&member.arguments)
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
        self.members.iter().find(|m| m.name == name)?.child.as_ref().map(Child::id)
    }

    /// The pids of all running processes, by name.
    #[must_use]
    pub fn pids(&self) -> Vec<(String, u32)> {
        self.members.iter().filter_map(|m| Some((m.name.clone(), m.child.as_ref()?.id()))).collect()
    }

    /// Kills a process with SIGKILL, and waits until it has ended.
    ///
    /// # Errors
    /// When there is no such process, or it does not run.
    pub fn kill(&mut self, name: &str) -> Result<(), LocalError> {
        let mut child = self.take_child(name)?;
        let failed = |source| LocalError::Process { name: name.to_owned(), source };
        child.kill().map_err(failed)?;
        child.wait().map_err(failed)?;
        Ok(())
    }

    /// Stops a process with SIGTERM, and waits until it has ended.
    ///
    /// # Errors
    /// When there is no such process, it does not run, or does not stop within `patience`. Then it is killed.
    pub fn stop(&mut self, name: &str, patience: Duration) -> Result<ExitStatus, LocalError> {
        self.signal(name, nix::sys::signal::Signal::SIGTERM)?;
        let mut child = self.take_child(name)?;
        let failed = |source| LocalError::Process { name: name.to_owned(), source };
        let began = Instant::now();
        while began.elapsed() < patience {
            if let Some(status) = child.try_wait().map_err(failed)? {
                return Ok(status);
            }
            std::thread::sleep(POLL);
        }
        child.kill().map_err(failed)?;
        child.wait().map_err(failed)?;
        Err(LocalError::Late {
            what: format!("{name} to stop"),
            waited: patience,
            last: "the process was killed".to_owned(),
        })
    }

    /// Sends a signal to a process, such as SIGSTOP and SIGCONT to pause it.
    ///
    /// # Errors
    /// When there is no such process or it does not run.
    pub fn signal(&mut self, name: &str, signal: nix::sys::signal::Signal) -> Result<(), LocalError> {
        let gone =
            || LocalError::Process { name: name.to_owned(), source: std::io::ErrorKind::NotFound.into() };
        let pid = self.pid(name).ok_or_else(gone)?;
        let pid = nix::unistd::Pid::from_raw(i32::try_from(pid).map_err(|_| gone())?);
        nix::sys::signal::kill(pid, signal)
            .map_err(|errno| LocalError::Process { name: name.to_owned(), source: errno.into() })
    }

    /// Checks that every process that was started still runs.
    ///
    /// # Errors
    /// The first process that ended, with the end of its log.
    pub fn check_alive(&mut self) -> Result<(), LocalError> {
        for member in &mut self.members {
            let Some(child) = &mut member.child else { continue };
            let status = child
                .try_wait()
                .map_err(|source| LocalError::Process { name: member.name.clone(), source })?;
            if let Some(status) = status {
                member.child = None;
                let (name, log) = (member.name.clone(), member.log.clone());
                let tail = tail(&log);
                return Err(LocalError::Ended { name, status, log, tail });
            }
        }
        Ok(())
    }

    fn member(&mut self, name: &str) -> Result<&mut Member, LocalError> {
        self.members.iter_mut().find(|m| m.name == name).ok_or_else(|| LocalError::Unknown(name.to_owned()))
    }

    fn take_child(&mut self, name: &str) -> Result<Child, LocalError> {
        self.member(name)?.child.take().ok_or_else(|| LocalError::Process {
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
                // The process may have ended by itself. Errors are ignored here.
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
