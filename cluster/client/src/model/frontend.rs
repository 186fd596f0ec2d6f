//! A frontend and its state.

use leasehold_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

/// A frontend, or one of its earlier sessions.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Frontend {
    pub name: String,
    /// A frontend that is `down` sends no heartbeats, but may still be serving clients.
    pub state: FrontendState,
    /// Whether an operator has drained it. This lasts while it is down or stopped.
    pub draining: bool,
    /// False for an earlier session, which is listed until it has fully expired.
    pub latest: bool,
    /// The session number. 0 if the frontend has never connected.
    pub epoch: u64,
    /// The links that it cannot serve, each with the reason.
    pub links_down: Vec<String>,
    /// The number of lease changes that the store has not acknowledged yet.
    pub dirty_leases: u64,
    pub ranges_granted: u64,
    pub ranges_closed: u64,
    pub network_version: u64,
    /// Its software version. Empty if there is no contact with it.
    pub version: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FrontendState {
    Up,
    LinkDown,
    NotServing,
    Draining,
    Drained,
    Down,
    DeclaredDown,
    Stopped,
    Terminated,
    Ended,
    Superseded,
    Removed,
    NeverSeen,
}

impl From<&v1::FrontendInfo> for FrontendState {
    fn from(info: &v1::FrontendInfo) -> Self {
        use v1::FrontendInfo as Info;
        match info {
            Info { epoch: 0, .. } => Self::NeverSeen,
            Info { removed: true, .. } => Self::Removed,
            Info { closed: true, .. } => Self::Stopped,
            Info {
                declared_down: true,
                ..
            } => Self::DeclaredDown,
            Info {
                proven_gone: true, ..
            } => Self::Terminated,
            Info { current: false, .. } => Self::Superseded,
            Info { ended: true, .. } => Self::Ended,
            Info {
                draining: true,
                heard: Some(false),
                ..
            } => Self::Down,
            Info {
                draining: true,
                ranges_granted: 0,
                ..
            } => Self::Drained,
            Info { draining: true, .. } => Self::Draining,
            Info {
                live: false,
                heard: Some(true),
                ..
            } => Self::NotServing,
            Info { live: false, .. } => Self::Down,
            _ if !info.links_down.is_empty() => Self::LinkDown,
            _ => Self::Up,
        }
    }
}

impl FrontendState {
    /// The state as tables show it.
    #[must_use]
    pub fn label(self) -> String {
        crate::view::label(&self)
    }
}

impl From<&v1::FrontendInfo> for Frontend {
    fn from(info: &v1::FrontendInfo) -> Self {
        Self {
            name: info.name.clone(),
            state: info.into(),
            draining: info.draining,
            latest: info.current || info.epoch == 0,
            epoch: info.epoch,
            links_down: info.links_down.clone(),
            dirty_leases: info.dirty_leases,
            ranges_granted: info.ranges_granted,
            ranges_closed: info.ranges_closed,
            network_version: info.network_version,
            version: info.version.clone(),
        }
    }
}
