//! Tests for the status socket's file handling and protocol.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use leasehold_proto::time::LocalTime;
use leasehold_proto::types::FrontendId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

use super::serve::CONNECTIONS_MAX;
use super::*;
use crate::session::tests::with_timeout;
use leasehold_frontend_core::engine::budget::{StoreReachability, SurvivalBudget};

/// A temporary directory, removed on drop.
struct TempDir(std::path::PathBuf);

impl TempDir {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("leasehold-{}-{name}", std::process::id()));
        std::fs::create_dir(&path).unwrap();
        Self(path)
    }

    fn socket(&self) -> std::path::PathBuf {
        self.0.join("status.sock")
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn budget() -> Arc<SurvivalBudget> {
    Arc::new(SurvivalBudget {
        serves_without_pools: false,
        frontend: FrontendId::new("fe-a").unwrap(),
        as_of: LocalTime::ZERO,
        store: StoreReachability::Reachable,
        store_problem: None,
        is_superseded: false,
        is_stopping: false,
        is_draining: false,
        warnings: Vec::new(),
        unreported_leases: 3,
        pools: Arc::default(),
        crowded: Vec::new(),
    })
}

/// Starts a server on a socket in `dir`.
fn start(dir: &TempDir) -> (SocketFile, watch::Sender<LatestBudget>) {
    let (listener, file) = open(&dir.socket()).unwrap();
    let (sender, published) = watch::channel(None);
    tokio::spawn(serve(UnixListener::from_std(listener).unwrap(), published));
    (file, sender)
}

async fn query(path: &Path, request: &[u8]) -> StatusResponse {
    let mut stream = with_timeout("a connection", UnixStream::connect(path))
        .await
        .unwrap();
    stream.write_all(request).await.unwrap();
    let mut answer = Vec::new();
    with_timeout("an answer", stream.read_to_end(&mut answer))
        .await
        .unwrap();
    assert_eq!(answer.pop(), Some(b'\n'));
    serde_json::from_slice(&answer).unwrap()
}

#[test]
fn socket_is_private_and_removed_on_drop() {
    let dir = TempDir::new("mode");
    let (_listener, file) = open(&dir.socket()).unwrap();
    let found = std::fs::symlink_metadata(dir.socket()).unwrap();
    assert!(found.file_type().is_socket());
    assert_eq!(found.mode() & 0o777, 0o600);
    drop(file);
    assert!(!dir.socket().exists());
}

#[test]
fn only_stale_socket_is_replaced() {
    let dir = TempDir::new("stale");
    let (listener, file) = open(&dir.socket()).unwrap();
    // Simulate a running process whose accept queue is full.
    let full: Vec<_> = (0..64).map_while(|_| connect_now(&dir.socket())).collect();
    assert!(full.len() < 64, "the kernel's queue is bounded");
    assert!(matches!(
        open(&dir.socket()),
        Err(StatusSocketError::InUse { .. })
    ));
    drop((listener, full));
    // Simulate a killed process: the file exists but has no listener.
    let old = std::fs::symlink_metadata(dir.socket()).unwrap();
    let (_again, second) = open(&dir.socket()).unwrap();
    assert!(dir.socket().exists());
    // The new file has another inode, unless the file system has reused the number.
    let new = std::fs::symlink_metadata(dir.socket()).unwrap();
    drop(file);
    assert_eq!(dir.socket().exists(), old.ino() != new.ino());
    drop(second);
    assert!(!dir.socket().exists());
}

fn connect_now(path: &Path) -> Option<socket2::Socket> {
    let socket = socket2::Socket::new(socket2::Domain::UNIX, socket2::Type::STREAM, None).unwrap();
    socket.set_nonblocking(true).unwrap();
    socket
        .connect(&socket2::SockAddr::unix(path).unwrap())
        .ok()
        .map(|()| socket)
}

#[test]
fn non_socket_file_is_not_replaced() {
    let dir = TempDir::new("file");
    std::fs::write(dir.socket(), "precious").unwrap();
    let refused = open(&dir.socket()).unwrap_err();
    assert!(
        matches!(refused, StatusSocketError::NotASocket { .. }),
        "{refused}"
    );
    assert_eq!(std::fs::read_to_string(dir.socket()).unwrap(), "precious");
    // Symlinks to sockets are not followed.
    let elsewhere = dir.0.join("elsewhere");
    let link = dir.0.join("link");
    drop(std::os::unix::net::UnixListener::bind(&elsewhere).unwrap());
    std::os::unix::fs::symlink(&elsewhere, &link).unwrap();
    assert!(matches!(
        open(&link),
        Err(StatusSocketError::NotASocket { .. })
    ));
    let missing = open(&dir.0.join("no/such/folder.sock")).unwrap_err();
    assert!(missing.to_string().contains("does not exist"), "{missing}");
}

#[tokio::test]
async fn one_line_is_answered_by_one_line() {
    let dir = TempDir::new("answer");
    let (_file, sender) = start(&dir);
    let early = query(&dir.socket(), b"budget\n").await;
    assert!(early.budget.is_none() && early.error.unwrap().contains("try again"));
    sender.send_replace(Some(budget()));
    let answer = query(&dir.socket(), b"budget\r\n").await;
    assert_eq!((answer.version, answer.error), (VERSION, None));
    let view = answer.budget.unwrap();
    assert_eq!(
        (
            view.frontend.as_str(),
            view.untold_leases,
            view.store.in_reach
        ),
        ("fe-a", 3, true)
    );
    for garbage in [
        &b"\n"[..],
        b"status\n",
        b"budget budget\n",
        &[0xff; 64],
        b"GET / HTTP/1.1\r\n\r\n",
    ] {
        let answer = query(&dir.socket(), garbage).await;
        assert!(answer.budget.is_none() && answer.error.unwrap().contains("invalid request"));
    }
}

#[tokio::test]
async fn idle_clients_time_out() {
    let dir = TempDir::new("slow");
    let (_file, sender) = start(&dir);
    sender.send_replace(Some(budget()));
    let mut slow = Vec::new();
    for _ in 0..CONNECTIONS_MAX + 4 {
        let mut stream = UnixStream::connect(dir.socket()).await.unwrap();
        // Trickling bytes does not extend the timeout.
        stream.write_all(b"b").await.unwrap();
        slow.push(stream);
    }
    // This connection is served only after the first eight slow ones have timed out.
    assert!(query(&dir.socket(), b"budget\n").await.budget.is_some());
    // The server has closed all of them.
    for mut stream in slow {
        let mut rest = Vec::new();
        // Either EOF or a reset.
        let _ = with_timeout("the end", stream.read_to_end(&mut rest)).await;
        assert!(rest.is_empty());
    }
}

#[tokio::test]
async fn flooding_client_is_disconnected() {
    let dir = TempDir::new("flood");
    let (_file, sender) = start(&dir);
    sender.send_replace(Some(budget()));
    let mut stream = UnixStream::connect(dir.socket()).await.unwrap();
    let flood = async {
        // Terminates because the socket buffer is bounded and writes fail once the peer closes.
        loop {
            if stream.write_all(&[b'x'; 4096]).await.is_err() {
                break;
            }
        }
    };
    with_timeout("the end of the connection", flood).await;
    assert!(query(&dir.socket(), b"budget\n").await.budget.is_some());
}
