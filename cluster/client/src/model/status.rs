//! The state of a cluster.

use leasehold_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::health::{self, Finding, Snapshot};
use crate::json::Wire;

#[derive(JsonSchema, Serialize)]
pub struct Status {
    #[serde(flatten)]
    pub store: Wire<v1::StatusAnswer>,
    /// The problems, most urgent first.
    pub findings: Vec<Finding>,
}

impl From<Snapshot> for Status {
    fn from(cluster: Snapshot) -> Self {
        Self {
            findings: health::assess(&cluster),
            store: Wire(cluster.status),
        }
    }
}
