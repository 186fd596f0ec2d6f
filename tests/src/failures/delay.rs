//! A TCP proxy that adds latency between the frontends and the store, for kernels without netem.
//!
//! It listens on the store nodes' addresses inside each frontend's namespace, and forwards to the real nodes from the
//! bridges' namespace. It is therefore transparent to both configured addresses and leader redirects. Order is
//! preserved, memory is bounded, and a new delay applies only to data that arrives after the change.

use std::ffi::OsString;
use std::net::{Ipv6Addr, SocketAddrV6, TcpListener as Listener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::debian;
use crate::netns::{Lab, Node, Side};

/// Where store nodes listen in the lab.
const STORE_PORT: u16 = 7547;
/// Maximum chunks in flight per connection and direction.
const CHUNKS_MAX: usize = 4096;
/// Maximum chunk size in bytes.
const CHUNK_LEN: usize = 16 * 1024;

/// The proxy. It runs until dropped.
#[derive(Debug)]
pub struct SlowStore {
    delay_ms: Arc<AtomicU64>,
    forwarded: Arc<AtomicU64>,
    /// Its only worker thread is in the bridges' namespace.
    _runtime: Runtime,
}

impl SlowStore {
    /// Starts to relay between both frontends and the store, at first without a delay. Call it before the frontends
    /// start.
    ///
    /// # Errors
    /// When a namespace cannot be entered, or an address is in use.
    pub fn start(lab: &Lab) -> Result<Self> {
        let delay_ms = Arc::new(AtomicU64::new(0));
        let forwarded = Arc::new(AtomicU64::new(0));
        let build = || {
            Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()
        };
        let runtime = lab.inside(Node::Core, build)?.context("no runtime")?;
        for side in [Side::A, Side::B] {
            for number in 1..=3 {
                let store = lab.store_address(Node::Store(number))?;
                let node = Node::Frontend(side);
                let mut argv = debian::tool("ip")?.argv();
                let own = format!("{store}/128");
                argv.extend(["addr", "add", &own, "dev", "lo", "nodad"].map(OsString::from));
                lab.run(node, &argv)?;
                let listener = lab.inside(node, || listen(store))?;
                let listener =
                    listener.with_context(|| format!("cannot listen for {store} in {node}"))?;
                let shared = (Arc::clone(&delay_ms), Arc::clone(&forwarded));
                runtime.spawn(accept(listener, store, shared));
            }
        }
        Ok(Self {
            delay_ms,
            forwarded,
            _runtime: runtime,
        })
    }

    /// Delays all new data by this time in each direction.
    pub fn set(&self, delay: Duration) {
        self.delay_ms.store(
            u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
            Ordering::Relaxed,
        );
    }

    /// Bytes forwarded so far, which shows whether the frontends use the proxy.
    #[must_use]
    pub fn forwarded(&self) -> u64 {
        self.forwarded.load(Ordering::Relaxed)
    }
}

type Shared = (Arc<AtomicU64>, Arc<AtomicU64>);

fn listen(store: Ipv6Addr) -> std::io::Result<Listener> {
    let listener = Listener::bind(SocketAddrV6::new(store, STORE_PORT, 0, 0))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

async fn accept(listener: Listener, store: Ipv6Addr, shared: Shared) {
    let Ok(listener) = TcpListener::from_std(listener) else {
        return;
    };
    while let Ok((near, _)) = listener.accept().await {
        tokio::spawn(proxy(near, store, shared.clone()));
    }
}

/// Relays one connection until either side ends it.
async fn proxy(near: TcpStream, store: Ipv6Addr, shared: Shared) {
    // If the store node is down, the connection ends, as it would without this relay.
    let Ok(far) = TcpStream::connect((store, STORE_PORT)).await else {
        return;
    };
    for stream in [&near, &far] {
        // Nagle's algorithm would delay small chunks.
        let _ = stream.set_nodelay(true);
    }
    let (near_in, near_out) = near.into_split();
    let (far_in, far_out) = far.into_split();
    tokio::select! {
        () = forward(near_in, far_out, shared.clone()) => {}
        () = forward(far_in, near_out, shared) => {}
    }
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, (delay_ms, forwarded): Shared) {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let read = async move {
        let mut buffer = vec![0; CHUNK_LEN];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let due = Instant::now() + Duration::from_millis(delay_ms.load(Ordering::Relaxed));
            let chunk = buffer.get(..length).unwrap_or_default().to_vec();
            if sender.send((due, chunk)).await.is_err() {
                break;
            }
        }
    };
    let write = async move {
        while let Some((due, chunk)) = chunks.recv().await {
            tokio::time::sleep_until(due).await;
            if to.write_all(&chunk).await.is_err() {
                break;
            }
            forwarded.fetch_add(u64::try_from(chunk.len()).unwrap_or(0), Ordering::Relaxed);
        }
    };
    tokio::join!(read, write);
}
