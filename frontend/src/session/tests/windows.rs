//! How much the store may send ahead on a connection with a long delay, where acknowledgements come late.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_proto::session::{LoadChunk, RangeRecord};
use leasehold_proto::words::{PoolId, RangeId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// Octets on their way at 1 Gbit/s over 100 ms.
const ON_THE_WAY: usize = 12_500_000;
/// Ranges in one message, and octets of one range on the wire. Few, so that no message takes long on a busy machine.
/// Otherwise the store would count as silent.
const RANGES: u64 = 750;
const RANGE_LEN: usize = 68;

/// A connection to the store. Once `silent` is set, nothing from this side arrives there.
async fn long_way(store: SocketAddr, silent: Arc<AtomicBool>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut from_here, mut to_here) = listener.accept().await.unwrap().0.into_split();
        let (mut from_store, mut to_store) = TcpStream::connect(store).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_store, &mut to_here).await });
        let mut buffer = [0; 4096];
        while let Ok(len @ 1..) = from_here.read(&mut buffer).await {
            if !silent.load(Ordering::SeqCst) {
                to_store.write_all(&buffer[..len]).await.unwrap();
            }
        }
    });
    address
}

#[tokio::test]
async fn a_load_over_a_long_way_does_not_wait_for_word_from_here() {
    let mut store = FakeStore::start().await;
    let silent = Arc::new(AtomicBool::new(false));
    let way = long_way(store.address.parse().unwrap(), Arc::clone(&silent)).await;
    let mut kept = keep_with(&[way.to_string()]);
    let (_line, call) = open(&mut kept, &mut store, 7).await;
    silent.store(true, Ordering::SeqCst);
    let range = |slice| RangeRecord {
        range: RangeId { pool: PoolId(u32::MAX), slice: u64::MAX - slice },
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
    for _ in 0..ON_THE_WAY / message_len {
        call.say(chunk.clone()).await;
        assert!(kept.message().await == chunk);
    }
}
