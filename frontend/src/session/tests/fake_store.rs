//! A fake store node that hands each session RPC to the test.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, Ordering};

use leasehold_model::session::{FromStore, ToStore};
use leasehold_proto::v1;
use leasehold_proto_grpc::services::frontend_session_server::{
    FrontendSession, FrontendSessionServer,
};
use leasehold_proto_grpc::tls::{ConnectionLimits, Security, listen, server};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::with_timeout;

/// Buffers a single message, so that tests can observe backpressure.
const SEND_BUFFER: usize = 1;

pub(crate) struct FakeStore {
    pub(crate) address: String,
    calls: mpsc::Receiver<Call>,
    task: JoinHandle<()>,
}

/// One frontend's stream.
pub(crate) struct Call {
    from_frontend: Streaming<v1::FrontendMessage>,
    to_frontend: mpsc::Sender<Result<v1::StoreMessage, Status>>,
}

struct Service {
    calls: mpsc::Sender<Call>,
}

#[tonic::async_trait]
impl FrontendSession for Service {
    type SessionStream = ReceiverStream<Result<v1::StoreMessage, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<v1::FrontendMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let (to_frontend, answers) = mpsc::channel(SEND_BUFFER);
        let call = Call {
            from_frontend: request.into_inner(),
            to_frontend,
        };
        self.calls
            .send(call)
            .await
            .map_err(|_| Status::unavailable("the test is over"))?;
        Ok(Response::new(ReceiverStream::new(answers)))
    }
}

impl FakeStore {
    /// Starts on a loopback address of its own. A frontend keeps dialling a stopped store, and must not reach the
    /// store of another test that was given the same port.
    pub(crate) async fn start() -> Self {
        static NEXT: AtomicU16 = AtomicU16::new(0);
        let [b, c] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        Self::start_at(SocketAddr::from(([127, b, c, 4], 0))).await
    }

    pub(crate) async fn start_at(address: SocketAddr) -> Self {
        // An earlier listener may still hold the address.
        let listener = with_timeout("a free port", async {
            loop {
                match TcpListener::bind(address).await {
                    Ok(listener) => break listener,
                    Err(_) => tokio::task::yield_now().await,
                }
            }
        })
        .await;
        let incoming = listen(
            listener,
            &Security::InsecureLoopback,
            ConnectionLimits::default(),
        )
        .unwrap();
        let address = incoming.local_address().to_string();
        let (sender, calls) = mpsc::channel(16);
        let service = FrontendSessionServer::new(Service { calls: sender });
        // A test drops all traffic towards the store, and a keepalive would limit that test to five seconds.
        let serving = server()
            .http2_keepalive_interval(None)
            .add_service(service)
            .serve_with_incoming(incoming);
        let task = tokio::spawn(async move { serving.await.unwrap() });
        Self {
            address,
            calls,
            task,
        }
    }

    /// Waits for the next call, with a timeout.
    pub(crate) async fn call(&mut self) -> Call {
        with_timeout("a call at the store", self.calls.recv())
            .await
            .expect("the server runs")
    }

    /// Waits for the next call without a timeout; `None` once the server has stopped.
    pub(crate) async fn next_call(&mut self) -> Option<Call> {
        self.calls.recv().await
    }

    /// Whether no call has arrived since the last [`FakeStore::call`].
    pub(crate) fn is_quiet(&mut self) -> bool {
        self.calls.try_recv().is_err()
    }
}

impl Drop for FakeStore {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Call {
    /// Receives the frontend's next message; `None` at the end of the stream.
    pub(crate) async fn recv(&mut self) -> Option<ToStore> {
        let raw = with_timeout("a message of the frontend", self.from_frontend.message())
            .await
            .ok()
            .flatten()?;
        Some(ToStore::try_from(&raw).unwrap())
    }

    /// Like `recv`, but without a timeout. Cancel-safe.
    pub(crate) async fn recv_no_timeout(&mut self) -> Option<ToStore> {
        let raw = self.from_frontend.message().await.ok().flatten()?;
        Some(ToStore::try_from(&raw).unwrap())
    }

    /// Discards messages until the stream ends.
    pub(crate) async fn drain(&mut self) {
        while self.recv().await.is_some() {}
    }

    /// Sends a message. Returns whether the frontend is still connected.
    pub(crate) async fn send(&self, message: FromStore) -> bool {
        self.send_raw(v1::StoreMessage::from(&message)).await
    }

    /// Sends a message that may be invalid.
    pub(crate) async fn send_raw(&self, message: v1::StoreMessage) -> bool {
        with_timeout("room for a message", self.to_frontend.send(Ok(message)))
            .await
            .is_ok()
    }

    /// Ends the stream with an error.
    pub(crate) async fn fail(self) {
        let _ = self
            .to_frontend
            .send(Err(Status::unavailable("going down")))
            .await;
    }
}
