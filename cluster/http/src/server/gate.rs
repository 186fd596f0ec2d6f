//! Decides whether a request reaches the router. No body is read before that.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::http::{HeaderValue, Method, StatusCode, Version};
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use leasehold_client::StoreAccess;
use tower::ServiceExt;

use super::browser::{self, Files};
use super::callers::{Callers, Peer};
use super::limits::{ANONYMOUS_DELAY, Quota, Rate, source_of};
use super::{session, spool};
use crate::problem::Problem;
use crate::router::router;

/// A longer body, or one of unknown length, counts as an upload.
const SMALL_BODY_MAX: u64 = 1 << 20;
/// Slows down clients that repeat a refused request, because checking a token may involve the leader.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);

pub(super) type IsReady = Arc<dyn Fn() -> bool + Send + Sync>;

pub(super) struct Gate {
    router: Router,
    files: Files,
    is_ready: IsReady,
    access: StoreAccess,
    callers: Callers,
    rate: Rate,
    connections: Quota,
    requests: Quota,
    uploads: Quota,
    streams: Quota,
}

impl Gate {
    pub(super) fn new(
        access: StoreAccess,
        callers: Callers,
        rate: Rate,
        files: Files,
        is_ready: IsReady,
    ) -> Self {
        Self {
            router: router(session::routes()),
            files,
            is_ready,
            access,
            callers,
            rate,
            connections: Quota::new("connections", 128, 512),
            requests: Quota::new("requests in progress", 64, 256),
            uploads: Quota::new(
                "uploads above 1 MiB or without Content-Length in progress",
                2,
                4,
            ),
            // A connection to a store node carries 100 calls, and streams must not take them all.
            streams: Quota::new("open watches and downloads", 16, 64),
        }
    }

    async fn respond(&self, mut request: Request, peer: &Peer) -> Result<Response, Problem> {
        let forbidden = |detail| Err(Problem::new(StatusCode::FORBIDDEN, "cross_origin", detail));
        let is_local = matches!(self.callers, Callers::Profile { .. });
        if is_local && !browser::is_loopback_host(request.headers()) {
            return forbidden("requests must come from the console page at 127.0.0.1 or localhost");
        }

        if matches!(*request.method(), Method::GET | Method::HEAD)
            && let Some(response) = self.public(request.uri().path())
        {
            // Refusing a health check would let anyone take the node out of a load balancer.
            return match self.admit_anonymous(peer).await {
                Err(problem) if request.uri().path() != "/healthz" => Err(problem),
                _ => Ok(response),
            };
        }

        let scheme = if is_local { "http://" } else { "https://" };
        if browser::is_cross_origin(request.headers(), scheme) {
            return forbidden(
                "other web pages may not use this API; open the console, or call it from a program",
            );
        }

        let (caller, access) = match self
            .callers
            .identify(request.headers(), peer, &self.access)
            .await
        {
            Err(problem) if problem.status.is_client_error() => {
                self.admit_anonymous(peer).await?;
                return Err(problem);
            }
            identified => identified?,
        };

        let label = caller.label();
        self.rate.admit(&label, Instant::now())?;
        browser::check_user(request.headers(), &caller)?;

        // Keep new connections from displacing this one, as long as the caller's quota allows.
        if peer.protected.get().is_none()
            && let Ok(permit) = self.connections.take(&label)
        {
            peer.protected.get_or_init(|| permit);
        }

        let _request = self.requests.take(&label)?;
        let is_upload = request
            .body()
            .size_hint()
            .upper()
            .is_none_or(|len| len > SMALL_BODY_MAX);
        let _upload = is_upload.then(|| self.uploads.take(&label)).transpose()?;

        request.extensions_mut().insert(access);
        request.extensions_mut().insert(caller);
        let has_chunks = request.version() > Version::HTTP_10;
        let Ok(mut response) = self.router.clone().oneshot(request).await;

        if response.body().size_hint().exact().is_some() {
            return Ok(response);
        }

        // The body is a stream, which counts against the caller's quota until it is dropped.
        let permit = self.streams.take(&label)?;
        if !has_chunks && response.headers().contains_key(CONTENT_DISPOSITION) {
            response = spool::with_length(response).await?;
        }
        Ok(response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                let _held_by_the_body = &permit;
                frame
            }))
        }))
    }

    /// Limits the requests without valid credentials from one address or /64. It delays the excess, because such clients
    /// rarely slow down by themselves.
    async fn admit_anonymous(&self, peer: &Peer) -> Result<(), Problem> {
        let source = source_of(peer.address.ip());
        let admitted = self
            .rate
            .admit(&format!("an anonymous client at {source}"), Instant::now());
        if admitted.is_err() {
            tokio::time::sleep(ANONYMOUS_DELAY).await;
        }
        admitted
    }

    /// What is served without credentials.
    fn public(&self, path: &str) -> Option<Response> {
        match path {
            "/healthz" if (self.is_ready)() => Some("ok\n".into_response()),
            "/healthz" => Some((StatusCode::SERVICE_UNAVAILABLE, "not ready\n").into_response()),
            _ => {
                let (_, kind, content) = *self.files.iter().find(|file| file.0 == path)?;
                Some(([(CONTENT_TYPE, kind)], content).into_response())
            }
        }
    }

    pub(super) async fn handle(&self, request: Request, peer: &Peer) -> Response {
        let result = self.respond(request, peer).await;
        if result.is_err() {
            tokio::time::sleep(REFUSAL_DELAY).await;
        }

        let mut response = result.into_response();
        for (name, value) in browser::HEADERS {
            response
                .headers_mut()
                .insert(name, HeaderValue::from_static(value));
        }
        response
    }
}
