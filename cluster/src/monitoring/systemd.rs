//! Reports the process state with `sd_notify`. Does nothing without systemd.

use sd_notify::NotifyState;

use super::process::Monitored;

pub(super) struct Notifier {
    /// The last status sent. `None` if not running under systemd.
    status: Option<String>,
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::debug!(%error, "failed to notify systemd");
    }
}

/// Reports the start of a clean shutdown.
pub(crate) fn notify_stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

impl Notifier {
    /// Reports that the process has started. It may not be serving yet: that depends on other machines, which must
    /// not delay startup.
    pub(super) fn notify_ready() -> Self {
        notify(&[NotifyState::Ready]);
        Self {
            status: std::env::var_os("NOTIFY_SOCKET").map(|_| String::new()),
        }
    }

    /// Pings the watchdog if the process is live, and updates the line that `systemctl status` shows.
    pub(super) fn report(&mut self, process: &dyn Monitored) {
        let Some(last_status) = &mut self.status else {
            return;
        };

        if process.liveness().is_ok() {
            notify(&[NotifyState::Watchdog]);
        }

        let status = process
            .readiness()
            .err()
            .unwrap_or_else(|| "serving".to_owned());
        if status != *last_status {
            notify(&[NotifyState::Status(&status)]);
            *last_status = status;
        }
    }
}
