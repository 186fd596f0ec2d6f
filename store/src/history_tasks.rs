//! Background tasks of the lease history: backfill from other nodes and backups, line output and retention.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold_proto::v1::{HistoryPage, ListChangesRequest, TimeSpan};
use leasehold_proto_grpc::services::admin_client::AdminClient;
use leasehold_proto_grpc::timer::next_tick;
use leasehold_store_formats::export::{HistoryFile, HistoryPages};
use leasehold_store_raft::{Connector, MAX_MESSAGE_BYTES, NodeAddress, RaftNode, SideRecord};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::clock;
use crate::history::History;
use crate::history::spans::{take_completed, without};
use crate::replica::Replica;

/// Interval between checks for new gaps and queued lines.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between attempts to fill the same gaps.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between pages, which leaves disk time for the log.
const PAGE_PAUSE: Duration = Duration::from_millis(20);
const PRUNE_INTERVAL: Duration = Duration::from_secs(600);

/// Continuously fills the history's gaps from other nodes.
pub(crate) async fn fill_gaps(
    history: Arc<History>,
    local: RaftNode<Replica>,
    connector: Connector,
) {
    let mut last_attempt: Option<(Vec<u64>, Instant)> = None;
    loop {
        next_tick(POLL_INTERVAL).await;

        // New gaps are tried at once, and known ones only after a pause.
        if let Some((known, at)) = &last_attempt
            && *known == gap_ends(&history)
            && at.elapsed() < RETRY_INTERVAL
        {
            continue;
        }
        last_attempt = Some((gap_ends(&history), Instant::now()));

        for node in &local.others() {
            for gap in history.gaps_to_backfill(clock::unix_ms()) {
                if let Err(error) = fetch(&history, node, &connector, gap).await {
                    tracing::debug!(node = node.name, %error, "failed to fetch lease history");
                    break;
                }
            }
        }
    }
}

/// Identifies the gaps by their ends, because the first gap's start moves with the retention period.
fn gap_ends(history: &History) -> Vec<u64> {
    let gaps = history.gaps_to_backfill(clock::unix_ms());
    gaps.iter().map(|gap| gap.until_unix_ms).collect()
}

/// Fetches a node's records for one gap.
async fn fetch(
    history: &Arc<History>,
    node: &NodeAddress,
    connector: &Connector,
    gap: TimeSpan,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let mut client =
        AdminClient::new(connector(node)?).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let mut request = ListChangesRequest {
        stale: true,
        during: Some(gap),
        after: Vec::new(),
    };

    // Use the gaps reported with the first page, since the node may be filling its own gaps meanwhile.
    let mut peer_gaps = None;
    let mut fetched = 0;
    let mut rest = gap;
    loop {
        let page = timeout(RESPONSE_TIMEOUT, client.list_changes(request.clone()))
            .await??
            .into_inner();
        let peer_gaps: &Vec<TimeSpan> = peer_gaps.get_or_insert(page.missing);
        if without(gap, peer_gaps).is_empty() {
            return Ok(());
        }

        let complete = without(
            take_completed(&mut rest, &page.changes, page.next.is_empty()),
            peer_gaps,
        );
        fetched += page.changes.len();
        let history = Arc::clone(history);
        let records = HistoryPage {
            changes: page.changes,
            complete,
            outages: page.outages,
            limited: page.limited,
        };
        spawn_blocking(move || history.backfill(records)).await??;

        if page.next.is_empty() {
            tracing::info!(
                event = "history_fetched",
                changes = fetched,
                "fetched missing lease history from {}",
                node.name
            );
            return Ok(());
        }
        request.after = page.next;
        sleep(PAGE_PAUSE).await;
    }
}

/// Merges the lease history of the backup that the node was started with. Service does not wait for this.
pub(crate) async fn restore(history: Option<Arc<History>>, backup: PathBuf) {
    let merge = move || merge_backup(history.as_deref(), &backup);
    if let Ok(Err(error)) = spawn_blocking(merge).await {
        // Log reference: The lease history in the backup was not fully restored on this node. Correct the cause, then
        // run `leasehold backup --merge-history FILE`.
        tracing::warn!(
            event = "history_not_restored",
            "cannot restore the lease history: {error}. To retry, run `leasehold backup --merge-history FILE`"
        );
    }
}

/// Blocks.
fn merge_backup(
    history: Option<&History>,
    backup: &Path,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    // An unusable state is reported by the restore itself.
    let files = HistoryFile::of_backup(backup).unwrap_or_default();
    if files.is_empty() {
        return Ok(());
    }
    let history = history.ok_or("`keep` is not set under [history] in the node file")?;

    let mut changes = 0;
    for page in HistoryPages::new(files) {
        let page = page?;
        changes += page.changes.len();
        history.backfill(page)?;
        std::thread::sleep(PAGE_PAUSE);
    }

    tracing::info!(
        event = "history_restored",
        changes,
        "restored the lease history from the backup"
    );
    Ok(())
}

/// Continuously writes queued lines.
pub(crate) async fn write_lines(history: Arc<History>) {
    while history.has_line_output() {
        let writing = Arc::clone(&history);
        let write = move || {
            // The state writer may postpone this for half a minute.
            writing.save();
            writing.write_lines()
        };
        if !spawn_blocking(write).await.unwrap_or(false) {
            next_tick(POLL_INTERVAL).await;
        }
    }
}

/// Periodically deletes expired days.
pub(crate) async fn drop_old_days(history: Arc<History>) {
    loop {
        let dropping = Arc::clone(&history);
        if let Ok(Err(error)) = spawn_blocking(move || dropping.drop_old(clock::unix_ms())).await {
            // Log reference: Lease history older than `keep` could not be deleted. Check the disk and the
            // permissions of the history directory.
            tracing::warn!(event = "history_not_dropped", %error, "failed to delete expired lease history; will retry");
        }
        sleep(PRUNE_INTERVAL).await;
    }
}
