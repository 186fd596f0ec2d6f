//! Tells systemd how the process stands (sd_notify). Without systemd this does nothing.

use sd_notify::NotifyState;

use super::Watched;

/// What systemd was told last.
pub(super) struct Supervisor {
    /// None if no systemd listens.
    status: Option<String>,
}

fn tell(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(false, states) {
        tracing::debug!(%error, "failed to notify systemd");
    }
}

/// Says that a clean stop has begun.
pub(crate) fn tell_stopping() {
    tell(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

impl Supervisor {
    /// Says that the process is up. It need not serve yet: that depends on other machines, and a start must not wait for
    /// them.
    pub(super) fn tell_ready() -> Self {
        tell(&[NotifyState::Ready]);
        Self { status: std::env::var_os("NOTIFY_SOCKET").map(|_| String::new()) }
    }

    /// Feeds the watchdog if the process lives, and renews the line that `systemctl status` shows.
    pub(super) fn report(&mut self, process: &dyn Watched) {
        let Some(told) = &mut self.status else { return };
        if process.liveness().is_ok() {
            tell(&[NotifyState::Watchdog]);
        }
        let status = process.readiness().err().unwrap_or_else(|| "serving".to_owned());
        if status != *told {
            tell(&[NotifyState::Status(&status)]);
            *told = status;
        }
    }
}
