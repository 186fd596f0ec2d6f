//! The tasks of a node that keeps a history: they fetch what it missed from the other nodes, write its lines, and drop
//! its old days.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold_proto::v1::admin_client::AdminClient;
use leasehold_proto::v1::{ListChangesRequest, TimeSpan};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::clock;
use super::replica::Replica;
use crate::history::History;
use crate::history::spans::{span, without};
use crate::raft::{Connector, MAX_MESSAGE_BYTES, NodeAddress, RaftNode};

/// The time between two looks for new gaps, and for lines that wait.
const LOOK_EACH: Duration = Duration::from_secs(1);
/// The time between two attempts to fill the same gaps.
const ASK_EACH: Duration = Duration::from_secs(30);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two pieces, which leaves the disks to the log.
const PIECE_PAUSE: Duration = Duration::from_millis(20);
const DROP_EACH: Duration = Duration::from_secs(600);

/// Fills the history's gaps from the other nodes, for as long as the node runs.
pub(super) async fn fill_gaps(history: Arc<History>, own: RaftNode<Replica>, connector: Connector) {
    let mut asked: Option<(Vec<u64>, Instant)> = None;
    loop {
        sleep(LOOK_EACH).await;
        let ends =
            || history.wanted(clock::unix_ms()).iter().map(|gap| gap.until_unix_ms).collect::<Vec<_>>();
        if asked.as_ref().is_some_and(|(known, at)| *known == ends() && at.elapsed() < ASK_EACH) {
            continue;
        }
        asked = Some((ends(), Instant::now()));
        for node in &own.others() {
            for gap in history.wanted(clock::unix_ms()) {
                if let Err(error) = fetch(&history, node, &connector, gap).await {
                    tracing::debug!(node = node.name, %error, "failed to fetch lease history");
                    break;
                }
            }
        }
    }
}

/// Fetches what a node has of one gap.
async fn fetch(
    history: &Arc<History>,
    node: &NodeAddress,
    connector: &Connector,
    gap: TimeSpan,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let mut client = AdminClient::new(connector(node)?).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let mut request = ListChangesRequest { stale: true, during: Some(gap), after: Vec::new() };
    // What the node lacked at the first piece counts: it may be filling its own gaps meanwhile.
    let mut lacks = None;
    let mut fetched = 0;
    loop {
        let piece = timeout(ANSWER_TIMEOUT, client.list_changes(request.clone())).await??.into_inner();
        let lacks: &Vec<TimeSpan> = lacks.get_or_insert(piece.missing);
        if without(gap, lacks).is_empty() {
            return Ok(());
        }
        // The next piece may have more changes of the same millisecond.
        let last = piece.changes.last().filter(|_| !piece.next.is_empty());
        let reached = last.map_or(gap.until_unix_ms, |change| change.at_unix_ms.saturating_sub(1));
        let complete = without(span(gap.from_unix_ms, reached), lacks);
        fetched += piece.changes.len();
        let history = Arc::clone(history);
        spawn_blocking(move || {
            history.learn_outages(&piece.outages);
            history.fill(piece.changes, &complete)
        })
        .await??;
        if piece.next.is_empty() {
            tracing::info!(
                event = "history_fetched",
                changes = fetched,
                "fetched missing lease history from {}",
                node.name
            );
            return Ok(());
        }
        request.after = piece.next;
        sleep(PIECE_PAUSE).await;
    }
}

/// Writes the lines that wait, for as long as the node runs.
pub(super) async fn write_lines(history: Arc<History>) {
    loop {
        let writing = Arc::clone(&history);
        if !spawn_blocking(move || writing.write_lines()).await.unwrap_or(false) {
            sleep(LOOK_EACH).await;
        }
    }
}

/// Drops old days, for as long as the node runs.
pub(super) async fn drop_old_days(history: Arc<History>) {
    loop {
        let dropping = Arc::clone(&history);
        if let Ok(Err(error)) = spawn_blocking(move || dropping.drop_old(clock::unix_ms())).await {
            // Log reference: Lease history older than `keep` could not be deleted. Check the disk and the
            // permissions of the history directory.
            tracing::warn!(event = "history_not_dropped", %error, "failed to delete expired lease history; will retry");
        }
        sleep(DROP_EACH).await;
    }
}
