//! Starts a trace of one client's messages and the frontends' decisions on them.
//!
//! Only the leader can trace, because frontends connect to it. Each trace is logged with the caller's name, since it
//! exposes a client's activity.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, Stream};
use leasehold_proto::trace::TracedClient;
use leasehold_proto::v1;
use leasehold_proto_grpc::unavailable::Unavailable;
use leasehold_store_core::manager::{TraceId, TraceRefusal};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Status;

use super::{AdminService, errors};
use crate::replica::SharedReplica;
use crate::service::redirect::not_leader;

const DURATION_MAX: Duration = Duration::from_secs(24 * 3600);

impl AdminService {
    pub(super) async fn trace_client(
        &self,
        request: &v1::TraceRequest,
        by: &str,
    ) -> Result<ActiveTrace, Status> {
        let client = request
            .client
            .as_ref()
            .ok_or_else(|| Status::invalid_argument("specify the client to trace"))?;
        let client =
            TracedClient::try_from(client).map_err(|e| Status::invalid_argument(e.to_string()))?;

        let duration = Duration::from_millis(request.span_ms);
        if duration.is_zero() || duration > DURATION_MAX {
            let hours = DURATION_MAX.as_secs() / 3600;
            return Err(Status::invalid_argument(format!(
                "the trace duration must be greater than 0 and at most {hours} h"
            )));
        }

        self.require_leader(errors::no_quorum).await?;
        let until = Instant::now() + duration;
        let (id, responses) = self
            .replica
            .lock()
            .trace(client, &self.name)
            .map_err(|refusal| match refusal {
                // Leadership was lost since the check above.
                TraceRefusal::NotLeading => match self.node.metrics().borrow().leader.as_ref() {
                    Some(leader) => not_leader(leader),
                    None => Unavailable::Election
                        .status("no store node leads the cluster: try again in a second"),
                },
                TraceRefusal::TooMany => Status::resource_exhausted(refusal.to_string()),
            })?;

        tracing::info!(event = "trace_begun", trace = id.0, %by, "client trace started");
        Ok(ActiveTrace {
            replica: Arc::clone(&self.replica),
            id,
            responses,
            until,
        })
    }
}

/// A running trace, which ends when this is dropped.
pub(super) struct ActiveTrace {
    replica: SharedReplica,
    id: TraceId,
    responses: mpsc::Receiver<v1::TraceAnswer>,
    until: Instant,
}

impl Drop for ActiveTrace {
    fn drop(&mut self) {
        self.replica.lock().end_trace(self.id);
    }
}

impl ActiveTrace {
    /// The response stream. It ends at the requested deadline, or with an error if this node loses leadership.
    pub(super) fn into_stream(
        self,
    ) -> impl Stream<Item = Result<v1::TraceAnswer, Status>> + Send + 'static {
        stream::unfold(Some(self), |trace| async move {
            let mut trace = trace?;
            let response = tokio::select! {
                biased;
                () = tokio::time::sleep_until(trace.until) => return None,
                response = trace.responses.recv() => response,
            };
            match response {
                Some(response) => Some((Ok(response), Some(trace))),
                None => {
                    let status = Status::unavailable(
                        "this store node is no longer the leader: restart the trace",
                    );
                    Some((Err(status), None))
                }
            }
        })
    }
}
