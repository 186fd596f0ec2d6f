//! Tests the HTTP/2 window size for high-latency connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_model::session::{LoadChunk, RangeRecord};
use leasehold_proto::types::{PoolId, RangeId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// Bytes in flight at 1 Gbit/s and 100 ms.
const BYTES_IN_FLIGHT: usize = 12_500_000;
/// Ranges per message; each takes `RANGE_LEN` bytes. Messages are small so that a busy machine does not hit the idle
/// timeout.
const RANGES: u64 = 750;
const RANGE_LEN: usize = 68;

/// Starts a proxy that drops all traffic towards the store once `silent` is set.
async fn start_proxy(store: SocketAddr, silent: Arc<AtomicBool>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
        let (mut from_store, mut to_store) = TcpStream::connect(store).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_store, &mut to_client).await });
        let mut buffer = [0; 4096];
        while let Ok(len @ 1..) = from_client.read(&mut buffer).await {
            if !silent.load(Ordering::SeqCst) {
                to_store.write_all(&buffer[..len]).await.unwrap();
            }
        }
    });
    address
}

#[tokio::test]
async fn load_does_not_wait_for_window_updates() {
    let mut store = FakeStore::start().await;
    let silent = Arc::new(AtomicBool::new(false));
    let proxy = start_proxy(store.address.parse().unwrap(), Arc::clone(&silent)).await;
    let mut session = start_session(&[proxy.to_string()]);
    let (_sender, call) = open(&mut session, &mut store, 7).await;
    silent.store(true, Ordering::SeqCst);
    let range = |index| RangeRecord {
        ranges: RangeId {
            pool: PoolId(u32::MAX),
            index: u64::MAX - index,
        }
        .into(),
        owner: Epoch(u64::MAX),
        frontend: Some(FrontendId::new("a-frontend-with-a-rather-long-name").unwrap()),
        closed: false,
        fresh: false,
        replaced: false,
    };
    let ranges: Vec<_> = (0..RANGES).map(range).collect();
    let message_len = ranges.len() * RANGE_LEN;
    let chunk = FromStore::Load(LoadChunk {
        leases: vec![],
        ranges,
        registrations: vec![],
        done: None,
        ..Default::default()
    });
    for _ in 0..BYTES_IN_FLIGHT / message_len {
        call.send(chunk.clone()).await;
        assert!(session.message().await == chunk);
    }
}
