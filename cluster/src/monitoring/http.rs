//! Serves `/metrics`, `/livez` and `/readyz`. There is no authentication, so the resources a client can use are
//! bounded.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use leasehold_common::exit::Failure;
use parking_lot::Mutex;
use tokio::task::{AbortHandle, JoinSet};

use super::process::{self, Monitored};

/// At this limit the oldest connection is closed, so that idle connections cannot lock out Prometheus.
const CONNECTIONS_MAX: usize = 32;
/// Time limit for a connection's single request and response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_LEN_MAX: usize = 16 << 10;
/// How long the rendered metrics are cached.
const CACHE_TTL: Duration = Duration::from_millis(250);
/// Delay after `accept` fails, for example because the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PLAIN: &str = "text/plain; charset=utf-8";

/// Binds the `[metrics] listen` address, if configured.
pub(crate) fn listen(address: Option<SocketAddr>) -> Result<Option<TcpListener>, Failure> {
    let Some(address) = address else {
        return Ok(None);
    };
    let listener =
        TcpListener::bind(address).and_then(|socket| socket.set_nonblocking(true).map(|()| socket));
    listener.map(Some).map_err(|error| {
        let remedy = "choose another address or port for `listen` under [metrics]";
        Failure::other(format!(
            "cannot serve metrics on {address}: {error}; {remedy}"
        ))
    })
}

struct Handler {
    process: Arc<dyn Monitored>,
    cache: Mutex<Option<(Instant, Bytes)>>,
}

pub(super) async fn serve(listener: TcpListener, process: Arc<dyn Monitored>) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        // Log reference: `/metrics`, `/livez` and `/readyz` are unavailable, but the process keeps running. Fix
        // the reported error and restart it.
        Err(error) => {
            return tracing::error!(event = "metrics_not_served", %error, "cannot serve metrics");
        }
    };

    let handler = Arc::new(Handler {
        process,
        cache: Mutex::default(),
    });
    let mut connections = JoinSet::new();
    let mut by_age = VecDeque::<AbortHandle>::new();

    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };

        while connections.try_join_next().is_some() {}
        by_age.retain(|connection| !connection.is_finished());
        if by_age.len() == CONNECTIONS_MAX
            && let Some(oldest) = by_age.pop_front()
        {
            oldest.abort();
        }

        let handler = Arc::clone(&handler);
        let service = hyper::service::service_fn(move |request| {
            std::future::ready(Ok::<_, Infallible>(handler.handle(&request)))
        });
        let mut server = http1::Builder::new();
        let connection = server
            .keep_alive(false)
            .half_close(true)
            .max_buf_size(REQUEST_LEN_MAX)
            .serve_connection(TokioIo::new(stream), service);
        by_age.push_back(connections.spawn(tokio::time::timeout(CONNECTION_TIMEOUT, connection)));

        // Let the connection run before a newer one can evict it.
        tokio::task::yield_now().await;
    }
}

impl Handler {
    fn handle(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let verdict = |verdict: Result<(), String>| match verdict {
            Ok(()) => (StatusCode::OK, PLAIN, "ok\n".into()),
            Err(reason) => (
                StatusCode::SERVICE_UNAVAILABLE,
                PLAIN,
                format!("{reason}\n").into(),
            ),
        };
        let (status, kind, body): (_, _, Bytes) = match request.uri().path() {
            _ if ![Method::GET, Method::HEAD].contains(request.method()) => (
                StatusCode::METHOD_NOT_ALLOWED,
                PLAIN,
                "only GET and HEAD are supported\n".into(),
            ),
            "/metrics" => (StatusCode::OK, OPEN_METRICS, self.metrics()),
            "/livez" => verdict(self.process.liveness()),
            "/readyz" => verdict(self.process.readiness()),
            _ => (
                StatusCode::NOT_FOUND,
                PLAIN,
                "not found: try /metrics, /livez or /readyz\n".into(),
            ),
        };

        let mut response = Response::new(Full::new(body));
        *response.status_mut() = status;
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        response
    }

    fn metrics(&self) -> Bytes {
        let mut cached = self.cache.lock();
        cached.take_if(|(rendered_at, _)| rendered_at.elapsed() > CACHE_TTL);
        let render = || {
            let text = process::collect(&*self.process).text();
            (Instant::now(), text.into())
        };
        cached.get_or_insert_with(render).1.clone()
    }
}
