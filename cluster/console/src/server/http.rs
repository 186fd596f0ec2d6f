//! The console's HTTP server: static files, and a JSON API at `POST /api/NAME`.

use std::cell::Cell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::parser::BYTES_MAX;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::api::{actions, client, network, overview, search, trace};
use super::guard;
use super::state::{Body, Console};

/// A browser opens six.
const CONNECTIONS_MAX: usize = 256;
/// Idle connections are closed after this long.
const IDLE_MAX: Duration = Duration::from_secs(20);
const HEAD_LEN_MAX: usize = 64 << 10;
/// Backoff after `accept` fails, for example when file descriptors run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Path, type and content. `make console` builds these from their sources.
const FILES: [(&str, &str, &[u8]); 4] = [
    ("/", "text/html; charset=utf-8", include_bytes!("../../web/src/index.html")),
    ("/console.js", "text/javascript; charset=utf-8", include_bytes!("../../web/built/console.js")),
    ("/console.css", "text/css; charset=utf-8", include_bytes!("../../web/built/console.css")),
    ("/licenses.txt", "text/plain; charset=utf-8", include_bytes!("../../web/built/licenses.txt")),
];

pub(super) async fn serve(listener: TcpListener, console: &Rc<Console>) -> Infallible {
    // Oldest first, each with a flag for whether it has authenticated.
    let mut connections = Vec::<(JoinHandle<_>, Rc<Cell<bool>>)>::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        connections.retain(|(task, _)| !task.is_finished());
        if connections.len() == CONNECTIONS_MAX {
            // Evict unauthenticated connections first, so that other local users cannot lock the operator out.
            let unauthenticated = connections.iter().position(|(_, has_key)| !has_key.get());
            connections.remove(unauthenticated.unwrap_or(0)).0.abort();
        }
        let (console, has_key) = (Rc::clone(console), Rc::new(Cell::new(false)));
        let authenticated = Rc::clone(&has_key);
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            authenticated.set(console.guard.has_key(request.headers()));
            let console = Rc::clone(&console);
            async move {
                let mut response = Box::pin(handle(&console, request)).await;
                for (name, value) in guard::HEADERS {
                    response.headers_mut().insert(name, HeaderValue::from_static(value));
                }
                Ok::<_, Infallible>(response)
            }
        });
        let mut server = http1::Builder::new();
        server.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX).max_buf_size(HEAD_LEN_MAX);
        connections.push((
            tokio::task::spawn_local(server.serve_connection(TokioIo::new(stream), service)),
            has_key,
        ));
        // Let the connection run before a later one can evict it.
        tokio::task::yield_now().await;
    }
}

async fn handle(console: &Rc<Console>, request: Request<Incoming>) -> Response<Body> {
    let (head, body) = request.into_parts();
    if !guard::is_local_origin(&head.headers) {
        return error_response(
            StatusCode::FORBIDDEN,
            "requests must come from the console page at 127.0.0.1 or localhost",
        );
    }
    let Some(name) = head.uri.path().strip_prefix("/api/").filter(|_| head.method == Method::POST) else {
        return match FILES.iter().find(|file| file.0 == head.uri.path() && head.method == Method::GET) {
            Some((_, kind, content)) => response(StatusCode::OK, kind, full_body(*content)),
            None => error_response(StatusCode::NOT_FOUND, "page not found"),
        };
    };
    if !console.guard.has_key(&head.headers) {
        return error_response(
            StatusCode::UNAUTHORIZED,
            "open the link printed by `leasehold console`; the access key is missing or invalid",
        );
    }
    let Ok(body) = Limited::new(body, BYTES_MAX.try_into().unwrap_or(usize::MAX)).collect().await else {
        let message = format!("the request is incomplete or exceeds {} MiB", BYTES_MAX >> 20);
        return error_response(StatusCode::PAYLOAD_TOO_LARGE, &message);
    };
    dispatch(console, name, &body.to_bytes()).await.unwrap_or_else(|failure| {
        let status = match failure.kind {
            ExitKind::Usage | ExitKind::Configuration => StatusCode::BAD_REQUEST,
            ExitKind::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::CONFLICT,
        };
        error_response(status, &failure.message)
    })
}

async fn dispatch(console: &Rc<Console>, name: &str, body: &[u8]) -> Result<Response<Body>, Failure> {
    let mut result = match name {
        "overview" => overview::show(console, &read(body)?),
        "ranges" => overview::ranges(console, read(body)?).await?,
        "search" => search::search(console, &read(body)?).await?,
        "client" => client::show(console, &read(body)?).await?,
        "act" => actions::perform(console, read(body)?).await?,
        "versions" => network::versions(console).await?,
        "check" => network::check(read(body)?).await?,
        "review" => network::review(console, read(body)?).await?,
        "apply" => network::apply(console, read(body)?).await?,
        // Not sanitised: the editor needs the raw text and highlights unusual characters itself.
        "network" => return Ok(json_response(StatusCode::OK, &network::show(console, &read(body)?).await?)),
        "decode" => return Ok(json_response(StatusCode::OK, &network::decode(body)?)),
        "trace" => {
            return Ok(response(StatusCode::OK, "application/jsonl", trace::start(console, &read(body)?)?));
        }
        _ => return Ok(error_response(StatusCode::NOT_FOUND, "unknown API endpoint")),
    };
    sanitize_json(&mut result);
    Ok(json_response(StatusCode::OK, &result))
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|error| Failure::usage(format!("invalid request: {error}")))
}

/// Escapes control and bidirectional characters in all strings.
fn sanitize_json(value: &mut Value) {
    match value {
        Value::String(text) if !text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) => {
            *text = output::sanitize_lines(&text)
        }
        Value::Array(items) => items.iter_mut().for_each(sanitize_json),
        Value::Object(fields) => fields.values_mut().for_each(sanitize_json),
        _ => {}
    }
}

fn error_response(status: StatusCode, message: &str) -> Response<Body> {
    json_response(status, &json!({ "error": output::brief_lines(message) }))
}

fn json_response(status: StatusCode, value: &Value) -> Response<Body> {
    response(status, "application/json", full_body(value.to_string()))
}

fn full_body(content: impl Into<Bytes>) -> Body {
    Full::new(content.into()).boxed_unsync()
}

fn response(status: StatusCode, kind: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
