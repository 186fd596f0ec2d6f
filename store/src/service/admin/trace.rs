//! Traces: an operator sees one client's messages, and what frontends decide on them.
//!
//! Owns the bounds on a request. Only the leader can answer, because frontends are connected to it. Each trace is
//! logged with the caller's name, since it shows what a client does.

use super::super::replica::lock;
use super::super::traces::Tracing;
use super::{AdminService, words};
use leasehold_proto::trace::TracedClient;
use leasehold_proto::unavailable::Unavailable;
use leasehold_proto::v1;
use leasehold_store_core::hub::TraceRefusal;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

/// The longest time that one trace may run.
const SPAN_MAX: Duration = Duration::from_secs(24 * 3600);

impl AdminService {
    pub(super) async fn trace_client(&self, request: &v1::TraceRequest, by: &str) -> Result<Tracing, Status> {
        let client =
            request.client.as_ref().ok_or_else(|| Status::invalid_argument("specify the client to trace"))?;
        let client = TracedClient::try_from(client).map_err(|e| Status::invalid_argument(e.to_string()))?;
        let span = Duration::from_millis(request.span_ms);
        if span.is_zero() || span > SPAN_MAX {
            let hours = SPAN_MAX.as_secs() / 3600;
            return Err(Status::invalid_argument(format!(
                "the trace duration must be greater than 0 and at most {hours} h"
            )));
        }
        self.lead(words::no_quorum).await?;
        let until = Instant::now() + span;
        let (id, answers) =
            lock(&self.replica).trace(client, &self.name).map_err(|refusal| match refusal {
                // It led a moment ago.
                TraceRefusal::NotLeading => match self.node.metrics().borrow().leader.as_ref() {
                    Some(leader) => words::not_leader(leader),
                    None => {
                        Unavailable::Election.status("no store node leads the cluster: try again in a second")
                    }
                },
                TraceRefusal::TooMany => Status::resource_exhausted(refusal.to_string()),
            })?;
        tracing::info!(event = "trace_begun", trace = id.0, %by, "client trace started");
        Ok(Tracing { replica: Arc::clone(&self.replica), id, answers, until })
    }
}
