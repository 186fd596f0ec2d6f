//! Answers `/metrics`, `/livez` and `/readyz`. Nobody has to prove who he is, so what a caller can cost is bounded.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::task::{AbortHandle, JoinSet};

use super::Watched;
use crate::exit::{ExitKind, Failure};

/// The most open connections. The oldest one goes, so that idle ones cannot keep Prometheus out.
const CONNECTIONS_MAX: usize = 32;
/// How long a connection may take for its one request and the answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const REQUEST_LEN_MAX: usize = 16 << 10;
/// For this long, all callers get the same text.
const SHEET_KEPT_FOR: Duration = Duration::from_millis(250);
/// The pause after the kernel refused a connection, as it does when the process has no descriptors left.
const AFTER_REFUSAL: Duration = Duration::from_millis(100);

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PLAIN: &str = "text/plain; charset=utf-8";

/// Opens the port of `[metrics] listen`, if there is one.
pub(crate) fn listen(address: Option<SocketAddr>) -> Result<Option<TcpListener>, Failure> {
    let Some(address) = address else { return Ok(None) };
    let listener = TcpListener::bind(address).and_then(|open| open.set_nonblocking(true).map(|()| open));
    listener.map(Some).map_err(|error| {
        let remedy = "choose another address or port for `listen` under [metrics]";
        Failure::new(ExitKind::Other, format!("cannot serve metrics on {address}: {error}; {remedy}"))
    })
}

struct Answers {
    process: Arc<dyn Watched>,
    sheet: Mutex<Option<(Instant, Bytes)>>,
}

pub(super) async fn serve(listener: TcpListener, process: Arc<dyn Watched>) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        // Log reference: `/metrics`, `/livez` and `/readyz` are unavailable, but the process keeps running. Fix
        // the reported error and restart it.
        Err(error) => return tracing::error!(event = "metrics_not_served", %error, "cannot serve metrics"),
    };
    let answers = Arc::new(Answers { process, sheet: Mutex::default() });
    let (mut connections, mut by_age) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(AFTER_REFUSAL).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        by_age.retain(|connection| !connection.is_finished());
        if by_age.len() == CONNECTIONS_MAX {
            by_age.pop_front().inspect(AbortHandle::abort);
        }
        let answers = Arc::clone(&answers);
        let service = hyper::service::service_fn(move |request| {
            std::future::ready(Ok::<_, Infallible>(answers.to(&request)))
        });
        let mut server = http1::Builder::new();
        let talk = server
            .keep_alive(false)
            .half_close(true)
            .max_buf_size(REQUEST_LEN_MAX)
            .serve_connection(TokioIo::new(stream), service);
        by_age.push_back(connections.spawn(tokio::time::timeout(ANSWER_WITHIN, talk)));
        // Gives the connection its turn before a later one can take its place.
        tokio::task::yield_now().await;
    }
}

impl Answers {
    fn to(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let verdict = |verdict: Result<(), String>| match verdict {
            Ok(()) => (StatusCode::OK, PLAIN, "ok\n".into()),
            Err(why) => (StatusCode::SERVICE_UNAVAILABLE, PLAIN, format!("{why}\n").into()),
        };
        let (status, kind, body): (_, _, Bytes) = match request.uri().path() {
            _ if ![Method::GET, Method::HEAD].contains(request.method()) => {
                (StatusCode::METHOD_NOT_ALLOWED, PLAIN, "only GET and HEAD are supported\n".into())
            }
            "/metrics" => (StatusCode::OK, OPEN_METRICS, self.metrics()),
            "/livez" => verdict(self.process.liveness()),
            "/readyz" => verdict(self.process.readiness()),
            _ => (StatusCode::NOT_FOUND, PLAIN, "not found: try /metrics, /livez or /readyz\n".into()),
        };
        let mut response = Response::new(Full::new(body));
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        response
    }

    fn metrics(&self) -> Bytes {
        let mut kept = self.sheet.lock().unwrap_or_else(PoisonError::into_inner);
        kept.take_if(|(made, _)| made.elapsed() > SHEET_KEPT_FOR);
        let make = || {
            let text = super::sheet(&*self.process).text();
            (Instant::now(), text.into())
        };
        kept.get_or_insert_with(make).1.clone()
    }
}
