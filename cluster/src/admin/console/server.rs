//! Serves the page's files, and its calls: each is a POST to `/api/NAME`, and is answered with JSON.

use std::cell::Cell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::{Console, acts, client, guard, network, overview, search, trace, unclear};
use crate::config::OCTETS_MAX;
use crate::exit::{ExitKind, Failure};
use crate::output;

/// A browser opens six.
const CONNECTIONS_MAX: usize = 256;
/// A connection that asks nothing for this long is closed.
const IDLE_MAX: Duration = Duration::from_secs(20);
const HEAD_LEN_MAX: usize = 64 << 10;
/// The pause after the kernel refused a connection, as it does when the process has no descriptors left.
const AFTER_REFUSAL: Duration = Duration::from_millis(100);

/// Path, type and content. `make console` builds these from their sources.
const FILES: [(&str, &str, &[u8]); 4] = [
    ("/", "text/html; charset=utf-8", include_bytes!("../../../console/src/index.html")),
    ("/console.js", "text/javascript; charset=utf-8", include_bytes!("../../../console/built/console.js")),
    ("/console.css", "text/css; charset=utf-8", include_bytes!("../../../console/built/console.css")),
    ("/licenses.txt", "text/plain; charset=utf-8", include_bytes!("../../../console/built/licenses.txt")),
];

pub(super) type Body = UnsyncBoxBody<Bytes, Infallible>;

pub(super) async fn serve(listener: TcpListener, console: &Rc<Console>) -> Infallible {
    // Oldest first, each with whether it has shown the key.
    let mut connections = Vec::<(JoinHandle<_>, Rc<Cell<bool>>)>::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(AFTER_REFUSAL).await;
            continue;
        };
        connections.retain(|(task, _)| !task.is_finished());
        if connections.len() == CONNECTIONS_MAX {
            // So other users of the machine cannot keep the operator out.
            let stranger = connections.iter().position(|(_, has_key)| !has_key.get());
            connections.remove(stranger.unwrap_or(0)).0.abort();
        }
        let (console, has_key) = (Rc::clone(console), Rc::new(Cell::new(false)));
        let shown = Rc::clone(&has_key);
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            shown.set(console.guard.has_key(request.headers()));
            let console = Rc::clone(&console);
            async move {
                let mut response = Box::pin(answer(&console, request)).await;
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
        // Gives the connection its turn before a later one can take its place.
        tokio::task::yield_now().await;
    }
}

async fn answer(console: &Rc<Console>, request: Request<Incoming>) -> Response<Body> {
    let (head, body) = request.into_parts();
    if !guard::is_from_here(&head.headers) {
        return refusal(
            StatusCode::FORBIDDEN,
            "requests must come from the console page at 127.0.0.1 or localhost",
        );
    }
    let Some(name) = head.uri.path().strip_prefix("/api/").filter(|_| head.method == Method::POST) else {
        return match FILES.iter().find(|file| file.0 == head.uri.path() && head.method == Method::GET) {
            Some((_, kind, content)) => response(StatusCode::OK, kind, whole(*content)),
            None => refusal(StatusCode::NOT_FOUND, "page not found"),
        };
    };
    if !console.guard.has_key(&head.headers) {
        return refusal(
            StatusCode::UNAUTHORIZED,
            "open the link printed by `leasehold console`; the access key is missing or invalid",
        );
    }
    let Ok(body) = Limited::new(body, OCTETS_MAX.try_into().unwrap_or(usize::MAX)).collect().await else {
        let message = format!("the request is incomplete or exceeds {} MiB", OCTETS_MAX >> 20);
        return refusal(StatusCode::PAYLOAD_TOO_LARGE, &message);
    };
    call(console, name, &body.to_bytes()).await.unwrap_or_else(|failure| {
        let status = match failure.kind {
            ExitKind::Usage | ExitKind::Configuration => StatusCode::BAD_REQUEST,
            ExitKind::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::CONFLICT,
        };
        refusal(status, &failure.message)
    })
}

async fn call(console: &Rc<Console>, name: &str, body: &[u8]) -> Result<Response<Body>, Failure> {
    let mut answer = match name {
        "overview" => overview::show(console, &read(body)?),
        "ranges" => overview::ranges(console, read(body)?).await?,
        "search" => search::search(console, &read(body)?).await?,
        "client" => client::show(console, &read(body)?).await?,
        "act" => acts::act(console, read(body)?).await?,
        "versions" => network::versions(console).await?,
        "check" => network::check(read(body)?).await?,
        "review" => network::review(console, read(body)?).await?,
        "apply" => network::apply(console, read(body)?).await?,
        // The editor gets its text as it is, and marks odd characters itself.
        "network" => return Ok(json_response(StatusCode::OK, &network::show(console, &read(body)?).await?)),
        "decode" => return Ok(json_response(StatusCode::OK, &network::decode(body)?)),
        "trace" => {
            return Ok(response(StatusCode::OK, "application/jsonl", trace::start(console, &read(body)?)?));
        }
        _ => return Ok(refusal(StatusCode::NOT_FOUND, "unknown API endpoint")),
    };
    make_harmless(&mut answer);
    Ok(json_response(StatusCode::OK, &answer))
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|error| unclear(format!("invalid request: {error}")))
}

/// Spells out the characters that are not seen, or that turn the text around them.
fn make_harmless(value: &mut Value) {
    match value {
        Value::String(text) if !text.bytes().all(|octet| (b' '..=b'~').contains(&octet)) => {
            *text = output::shown(&text)
        }
        Value::Array(items) => items.iter_mut().for_each(make_harmless),
        Value::Object(fields) => fields.values_mut().for_each(make_harmless),
        _ => {}
    }
}

fn refusal(status: StatusCode, message: &str) -> Response<Body> {
    json_response(status, &json!({ "error": output::shown(message) }))
}

fn json_response(status: StatusCode, value: &Value) -> Response<Body> {
    response(status, "application/json", whole(value.to_string()))
}

fn whole(content: impl Into<Bytes>) -> Body {
    Full::new(content.into()).boxed_unsync()
}

fn response(status: StatusCode, kind: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
