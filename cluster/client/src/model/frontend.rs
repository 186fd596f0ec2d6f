//! A frontend and its state.

use leasehold_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

/// What a frontend's JSON has in addition to the fields of its session.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Frontend {
    /// A frontend that is `down` sends no heartbeats, but may still be serving clients.
    pub state: FrontendState,
    /// False for an earlier session, which is listed until it has fully expired.
    pub latest: bool,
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
            state: info.into(),
            latest: info.current || info.epoch == 0,
        }
    }
}
