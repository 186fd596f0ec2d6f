//! The status socket's accept loop and request handling.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, watch};

use super::view::{BUDGET_REQUEST, BudgetView, StatusResponse};
use crate::io::clock;
use leasehold_frontend_core::engine::budget::SurvivalBudget;

/// Maximum concurrent connections.
pub(super) const CONNECTIONS_MAX: usize = 8;
/// Covers both the request and the response.
pub(super) const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum request size in bytes, including the newline.
pub(super) const REQUEST_MAX: usize = 64;
/// The delay after a failed accept, to avoid a busy loop when out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The last budget that the packet thread published; `None` before the first.
pub(in crate::process) type LatestBudget = Option<Arc<SurvivalBudget>>;

/// Serves until the runtime shuts down.
pub(in crate::process) async fn serve(
    listener: UnixListener,
    published: watch::Receiver<LatestBudget>,
) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        // The semaphore is never closed.
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            return;
        };

        match listener.accept().await {
            Ok((stream, _)) => {
                let published = published.borrow().clone();
                tokio::spawn(async move {
                    // Errors and timeouts affect only this caller.
                    let _ =
                        tokio::time::timeout(CONNECTION_TIMEOUT, answer(stream, published)).await;
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::debug!(%error, "failed to accept a connection on the status socket");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

async fn answer(mut stream: UnixStream, published: LatestBudget) -> std::io::Result<()> {
    let mut request = [0; REQUEST_MAX];
    let mut len = 0;
    let line = loop {
        if let Some(end) = request[..len].iter().position(|byte| *byte == b'\n') {
            break request[..end].trim_ascii();
        }
        let read = if len < REQUEST_MAX {
            stream.read(&mut request[len..]).await?
        } else {
            0
        };
        // The connection has ended, or the request is longer than any valid one.
        if read == 0 {
            break request[..len].trim_ascii();
        }
        len += read;
    };

    let answer = match published {
        _ if line != BUDGET_REQUEST.as_bytes() => StatusResponse::error(format!(
            "invalid request: expected `{BUDGET_REQUEST}` followed by a newline"
        )),
        None => StatusResponse::error("this frontend is still starting; try again".to_owned()),
        Some(budget) => {
            let age = clock::now().saturating_since(budget.as_of);
            StatusResponse::budget(BudgetView::new(&budget, age))
        }
    };

    let mut text = serde_json::to_vec(&answer)?;
    text.push(b'\n');
    stream.write_all(&text).await?;
    stream.shutdown().await
}
