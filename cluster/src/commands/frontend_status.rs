//! `leasehold frontend-status --socket PATH`: asks a frontend on this machine how long it can go on without the store.
//!
//! Prints a sentence and a table for people; programs get the frontend's own answer as JSON. The command needs no store
//! and no certificate, so it works when nothing else does.

use std::io::ErrorKind;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use leasehold_frontend::process::status_socket::{Answer, BUDGET_REQUEST, BudgetView, PoolView, VERSION};
use leasehold_proto::time::span_words;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::admin::Output;
use crate::admin::table::{table, text};
use crate::cli::runtime;
use crate::exit::{ExitKind, Failure};
use crate::output;

/// How long to wait for the answer. The frontend answers in milliseconds, or gives up a waiting request after 2 s.
const PATIENCE: Duration = Duration::from_secs(10);
/// The longest answer that is read, in octets: enough for some ten thousand pools.
const ANSWER_MAX: u64 = 16 << 20;

/// Arguments of `leasehold frontend-status`.
#[derive(Args, Debug)]
pub struct FrontendStatusCommand {
    /// Status socket of the frontend (`status_socket` in its node file).
    #[arg(long, value_name = "PATH", default_value = crate::config::PACKAGE_STATUS_SOCKET)]
    socket: PathBuf,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
    /// Shorthand for --output json.
    #[arg(long, conflicts_with = "output")]
    json: bool,
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// No frontend can be reached.
    #[error("cannot reach the frontend at {}: {}", path.display(), why_unreachable(path, source))]
    Unreachable {
        /// The socket's path.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
    /// The connection was made, but no whole answer came in time.
    #[error("the frontend at {} did not send a complete response within {} s", path.display(), PATIENCE.as_secs())]
    Late {
        /// The socket's path.
        path: PathBuf,
    },
    /// The answer cannot be read.
    #[error("invalid response from {}: {what}; check that the socket belongs to a frontend of the same \
             release", path.display())]
    Unreadable {
        /// The socket's path.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
    },
}

fn why_unreachable(path: &Path, error: &std::io::Error) -> String {
    // The kernel reports "connection refused" for every file that is no socket.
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

impl AskError {
    fn kind(&self) -> ExitKind {
        match self {
            Self::Unreachable { .. } | Self::Late { .. } => ExitKind::Unreachable,
            Self::Unreadable { .. } => ExitKind::Other,
        }
    }
}

/// Asks the frontend and prints the answer.
///
/// # Errors
/// Why there is no answer, with its exit code.
pub fn run(command: &FrontendStatusCommand) -> Result<(), Failure> {
    let path = &command.socket;
    let budget = runtime()?.block_on(ask(path)).map_err(|error| Failure::new(error.kind(), error))?;
    let form = if command.json { Output::Json } else { command.output };
    output::print(form.whole(&budget, words)?)
}

/// Asks a frontend for its survival budget.
///
/// # Errors
/// [`AskError`].
pub async fn ask(path: &Path) -> Result<BudgetView, AskError> {
    let unreadable = |what: String| AskError::Unreadable { path: path.to_owned(), what };
    let answer = match tokio::time::timeout(PATIENCE, exchange(path)).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(source)) => return Err(AskError::Unreachable { path: path.to_owned(), source }),
        Err(_) => return Err(AskError::Late { path: path.to_owned() }),
    };
    let answer: Answer = serde_json::from_slice(&answer).map_err(|error| unreadable(error.to_string()))?;
    match answer {
        Answer { version, .. } if version != VERSION => {
            Err(unreadable(format!("unsupported version {version} (expected {VERSION})")))
        }
        Answer { budget: Some(budget), .. } => Ok(budget),
        Answer { error, .. } => Err(unreadable(error.unwrap_or_else(|| "empty response".to_owned()))),
    }
}

async fn exchange(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut stream = UnixStream::connect(path).await?;
    stream.write_all(format!("{BUDGET_REQUEST}\n").as_bytes()).await?;
    let mut answer = Vec::new();
    stream.take(ANSWER_MAX).read_to_end(&mut answer).await?;
    Ok(answer)
}

/// The answer for people: a sentence, then a line for each pool.
fn words(budget: &BudgetView) -> String {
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
            pace(pool),
            span(pool.lasts_ms),
            span(pool.autonomy_left_ms),
            span(pool.autonomy_ms),
            known.map_or_else(|| "-".to_owned(), |known| known.active.to_string()),
            known.map_or_else(|| "-".to_owned(), |known| span(known.acknowledged_left_ms)),
        ]);
    }
    let warnings = budget.warnings.iter().map(|warning| format!("\nwarning: {warning}"));
    let head = format!("{}: {}{}", budget.frontend, budget.summary, warnings.collect::<String>());
    if budget.pools.is_empty() { head } else { format!("{head}\n\n{}", text(&rows)) }
}

fn pace(pool: &PoolView) -> String {
    format!("{} in {}", pool.new_leases_of_late, span_words(pool.of_late_ms))
}

fn span(ms: Option<u64>) -> String {
    ms.map_or_else(|| "unlimited".to_owned(), span_words)
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_frontend::process::status_socket::{KnownView, StoreView};

    fn view() -> BudgetView {
        let pool = PoolView {
            name: "lan".to_owned(),
            link: "office".to_owned(),
            kind: "addresses".to_owned(),
            length_bits: 128,
            slots_owned: 64,
            slots_free: 17,
            new_leases: 17,
            new_leases_of_late: 5,
            of_late_ms: 600_000,
            lasts_ms: Some(2_040_000),
            autonomy_ms: None,
            autonomy_left_ms: None,
            mclt_secs: Some(3600),
            known: Some(KnownView { active: 47, acknowledged_left_ms: Some(7_200_000) }),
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

    #[test]
    fn fo_904_people_read_a_sentence_and_a_line_for_each_pool() {
        let text = words(&view());
        let lines: Vec<Vec<&str>> =
            text.lines().map(|l| l.split("  ").filter(|w| !w.is_empty()).map(str::trim).collect()).collect();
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
            ["homes", "office", "/56 prefixes", "17", "64", "5 in 10m", "34m", "1m", "4h", "-", "-"]
        );
        assert!(!words(&BudgetView { pools: Vec::new(), ..view() }).contains('\n'));
        let warned = BudgetView { pools: Vec::new(), warnings: vec!["eth0 is open".to_owned()], ..view() };
        assert_eq!(words(&warned), "fe-a: The store is away.\nwarning: eth0 is open");
    }

    #[tokio::test]
    async fn who_asks_where_no_frontend_answers_is_told_why() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("fe.sock");
        let gone = ask(&path).await.unwrap_err();
        assert_eq!(gone.kind(), ExitKind::Unreachable);
        assert!(gone.to_string().contains("status_socket"), "{gone}");
        let file = folder.path().join("fe-a.toml");
        std::fs::write(&file, "").unwrap();
        let no_socket = ask(&file).await.unwrap_err().to_string();
        assert!(no_socket.contains("fe-a.toml: not a socket;"), "{no_socket}");
        let listener = tokio::net::UnixListener::bind(&path).unwrap();
        let other = tokio::spawn(async move {
            for answer in ["nonsense", r#"{"version":9}"#, r#"{"version":1,"error":"no"}"#] {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 7];
                stream.read_exact(&mut request).await.unwrap();
                assert_eq!(&request, b"budget\n");
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        for part in ["expected", "version 9", "fe.sock: no;"] {
            let error = ask(&path).await.unwrap_err();
            assert!(
                matches!(error, AskError::Unreadable { .. }) && error.to_string().contains(part),
                "{error}"
            );
        }
        other.await.unwrap();
    }
}
