//! `leasehold frontend-status`: shows how long the local frontend can serve without the store.
//!
//! The command needs neither the store nor a certificate, so it works during an outage. Its JSON output is the
//! frontend's own budget.

use std::io::ErrorKind;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::Output;
use leasehold_common::table::{table, text};
use leasehold_common::{output, runtime};
use leasehold_config::PACKAGE_STATUS_SOCKET;
use leasehold_frontend::process::status_socket::{
    BUDGET_REQUEST, BudgetView, PoolView, StatusResponse, VERSION,
};
use leasehold_proto::time::format_millis;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// The frontend responds within milliseconds, or drops a stalled request after 2 s.
const TIMEOUT: Duration = Duration::from_secs(10);
/// In bytes: enough for the largest network.
const RESPONSE_LEN_MAX: u64 = 64 << 20;

/// Arguments of `leasehold frontend-status`.
#[derive(Args, Debug)]
pub(crate) struct FrontendStatusCommand {
    /// Status socket of the frontend (`status_socket` in its node file).
    #[arg(long, value_name = "PATH", default_value = PACKAGE_STATUS_SOCKET)]
    socket: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
    /// Shorthand for --output json.
    #[arg(long, conflicts_with = "output")]
    json: bool,
}

/// Why a status query failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum QueryError {
    #[error("cannot reach the frontend at {}: {}", path.display(), why_unreachable(path, source))]
    Unreachable {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("the frontend at {} did not send a complete response within {} s", path.display(), TIMEOUT.as_secs())]
    Timeout { path: PathBuf },
    #[error("invalid response from {}: {what}; check that the socket belongs to a frontend of the same \
             release", path.display())]
    InvalidResponse { path: PathBuf, what: String },
}

fn why_unreachable(path: &Path, error: &std::io::Error) -> String {
    // The kernel reports "connection refused" for any file that is not a socket.
    let is_other = std::fs::metadata(path).is_ok_and(|found| !found.file_type().is_socket());
    match error.kind() {
        _ if is_other => {
            "not a socket; use the path set by `status_socket` under [frontend] in the node file".to_owned()
        }
        ErrorKind::NotFound => {
            "no such socket; check that the frontend is running and that `status_socket` under [frontend] \
             is set to this path"
                .to_owned()
        }
        ErrorKind::ConnectionRefused => "the frontend is not running; start it".to_owned(),
        ErrorKind::PermissionDenied => {
            "permission denied; run this command as root or as the frontend's user".to_owned()
        }
        _ => error.to_string(),
    }
}

impl QueryError {
    fn kind(&self) -> ExitKind {
        match self {
            Self::Unreachable { .. } | Self::Timeout { .. } => ExitKind::Unreachable,
            Self::InvalidResponse { .. } => ExitKind::Other,
        }
    }
}

pub(crate) fn run(command: &FrontendStatusCommand) -> Result<(), Failure> {
    let path = &command.socket;
    let budget = runtime()?
        .block_on(query(path))
        .map_err(|error| Failure::new(error.kind(), error))?;

    let format = if command.json {
        Output::Json
    } else {
        command.output
    };
    output::print(format.render(&budget, format_budget)?)
}

/// Fetches a frontend's survival budget.
pub(crate) async fn query(path: &Path) -> Result<BudgetView, QueryError> {
    let invalid = |what: String| QueryError::InvalidResponse {
        path: path.to_owned(),
        what,
    };
    let response = match tokio::time::timeout(TIMEOUT, exchange(path)).await {
        Ok(Ok(response)) => response,
        Ok(Err(source)) => {
            return Err(QueryError::Unreachable {
                path: path.to_owned(),
                source,
            });
        }
        Err(_) => {
            return Err(QueryError::Timeout {
                path: path.to_owned(),
            });
        }
    };

    let response: StatusResponse =
        serde_json::from_slice(&response).map_err(|error| invalid(error.to_string()))?;
    match response {
        StatusResponse { version, .. } if version != VERSION => Err(invalid(format!(
            "unsupported version {version} (expected {VERSION})"
        ))),
        StatusResponse {
            budget: Some(budget),
            ..
        } => Ok(budget),
        StatusResponse { error, .. } => Err(invalid(
            error.unwrap_or_else(|| "empty response".to_owned()),
        )),
    }
}

async fn exchange(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut stream = UnixStream::connect(path).await?;
    stream
        .write_all(format!("{BUDGET_REQUEST}\n").as_bytes())
        .await?;

    let mut response = Vec::new();
    stream
        .take(RESPONSE_LEN_MAX)
        .read_to_end(&mut response)
        .await?;
    Ok(response)
}

/// Formats the summary and a table of pools.
fn format_budget(budget: &BudgetView) -> String {
    let mut rows = table([
        "pool",
        "link",
        "kind",
        "reserve",
        "granted",
        "recent demand",
        "enough for",
        "autonomy left",
        "autonomy",
        "active leases",
        "max validity",
    ]);
    for pool in &budget.pools {
        let known = pool.known.as_ref();
        rows.add_row([
            pool.name.clone(),
            pool.link.clone(),
            if pool.kind == "prefixes" {
                format!("/{} prefixes", pool.length_bits)
            } else {
                pool.kind.clone()
            },
            pool.new_leases.to_string(),
            pool.slots_owned.to_string(),
            recent_demand(pool),
            if pool.needs_lookup {
                "needs lookup".to_owned()
            } else {
                duration_text(pool.lasts_ms)
            },
            duration_text(pool.autonomy_left_ms),
            duration_text(pool.autonomy_ms),
            known.map_or_else(|| "-".to_owned(), |known| known.active.to_string()),
            known.map_or_else(
                || "-".to_owned(),
                |known| duration_text(known.acknowledged_left_ms),
            ),
        ]);
    }

    let warnings = budget
        .warnings
        .iter()
        .map(|warning| format!("\nwarning: {warning}"));
    let head = format!(
        "{}: {}{}",
        budget.frontend,
        budget.summary,
        warnings.collect::<String>()
    );
    if budget.pools.is_empty() {
        head
    } else {
        format!("{head}\n\n{}", text(&rows))
    }
}

fn recent_demand(pool: &PoolView) -> String {
    format!(
        "{} in {}",
        pool.new_leases_of_late,
        format_millis(pool.of_late_ms)
    )
}

fn duration_text(ms: Option<u64>) -> String {
    ms.map_or_else(|| "unlimited".to_owned(), format_millis)
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_frontend::process::status_socket::{KnownLeasesView, StoreView};

    fn view() -> BudgetView {
        let pool = PoolView {
            name: "lan".to_owned(),
            link: "office".to_owned(),
            kind: "addresses".to_owned(),
            length_bits: 128,
            slots_owned: 64,
            slots_free: 17,
            new_leases: 17,
            needs_lookup: false,
            new_leases_of_late: 5,
            of_late_ms: 600_000,
            lasts_ms: Some(2_040_000),
            autonomy_ms: None,
            autonomy_left_ms: None,
            mclt_secs: Some(3600),
            known: Some(KnownLeasesView {
                active: 47,
                acknowledged_left_ms: Some(7_200_000),
            }),
        };
        let homes = PoolView {
            name: "homes".to_owned(),
            kind: "prefixes".to_owned(),
            length_bits: 56,
            autonomy_ms: Some(14_400_000),
            autonomy_left_ms: Some(60_000),
            known: None,
            ..pool.clone()
        };
        BudgetView {
            frontend: "fe-a".to_owned(),
            age_ms: 1,
            store: StoreView {
                in_reach: false,
                was_reached: true,
                out_of_reach_ms: Some(5_000),
                problem: None,
            },
            summary: "The store is away.".to_owned(),
            superseded: false,
            stopping: false,
            drained: false,
            warnings: Vec::new(),
            untold_leases: 3,
            pools: vec![pool, homes],
        }
    }

    // Covers FO-904.
    #[test]
    fn text_output_has_summary_and_row_per_pool() {
        let text = format_budget(&view());
        let lines: Vec<Vec<&str>> = text
            .lines()
            .map(|l| {
                l.split("  ")
                    .filter(|w| !w.is_empty())
                    .map(str::trim)
                    .collect()
            })
            .collect();

        assert_eq!(lines[0], ["fe-a: The store is away."]);
        assert_eq!(
            lines[3],
            [
                "lan",
                "office",
                "addresses",
                "17",
                "64",
                "5 in 10m",
                "34m",
                "unlimited",
                "unlimited",
                "47",
                "2h"
            ]
        );
        assert_eq!(
            lines[4],
            [
                "homes",
                "office",
                "/56 prefixes",
                "17",
                "64",
                "5 in 10m",
                "34m",
                "1m",
                "4h",
                "-",
                "-"
            ]
        );
        assert!(
            !format_budget(&BudgetView {
                pools: Vec::new(),
                ..view()
            })
            .contains('\n')
        );

        let warned = BudgetView {
            pools: Vec::new(),
            warnings: vec!["eth0 is open".to_owned()],
            ..view()
        };
        assert_eq!(
            format_budget(&warned),
            "fe-a: The store is away.\nwarning: eth0 is open"
        );
    }

    #[tokio::test]
    async fn query_errors_explain_the_cause() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("fe.sock");
        let missing = query(&path).await.unwrap_err();
        assert_eq!(missing.kind(), ExitKind::Unreachable);
        assert!(missing.to_string().contains("status_socket"), "{missing}");
        let file = dir.path().join("fe-a.toml");
        std::fs::write(&file, "").unwrap();
        let no_socket = query(&file).await.unwrap_err().to_string();
        assert!(
            no_socket.contains("fe-a.toml: not a socket;"),
            "{no_socket}"
        );
        let listener = tokio::net::UnixListener::bind(&path).unwrap();
        let other = tokio::spawn(async move {
            for response in [
                "nonsense",
                r#"{"version":9}"#,
                r#"{"version":1,"error":"no"}"#,
            ] {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 7];
                stream.read_exact(&mut request).await.unwrap();
                assert_eq!(&request, b"budget\n");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        for part in ["expected", "version 9", "fe.sock: no;"] {
            let error = query(&path).await.unwrap_err();
            assert!(
                matches!(error, QueryError::InvalidResponse { .. })
                    && error.to_string().contains(part),
                "{error}"
            );
        }
        other.await.unwrap();
    }
}
