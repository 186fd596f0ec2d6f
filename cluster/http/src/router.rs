//! Dispatches requests, and refuses input that their route would ignore.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{FromRequestParts, RawPathParams, Request};
use axum::http::{Method, StatusCode, header};
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use leasehold_proto::types::did_you_mean;
use send_wrapper::SendWrapper;
use serde_json::{Map, Value};
use tonic::Code;

use crate::call::Call;
use crate::problem::Problem;
use crate::route::{JSON, Route};
use crate::{conditions, derived, openapi, resources};

const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// Each request needs a `StoreAccess` in its extensions. The router must stay on one thread, because the admin
/// client's futures are not `Send`.
pub(crate) fn router(mut routes: Vec<Route>) -> Router {
    // The document describes its own route, so it is filled in afterwards.
    static DOCUMENT: OnceLock<String> = OnceLock::new();
    let document = async |_| {
        Ok((
            [(header::CONTENT_TYPE, JSON)],
            DOCUMENT.get().map_or("", String::as_str),
        ))
    };
    routes.push(
        Route::new(
            "GET /v1/openapi.json",
            "Returns the OpenAPI document.",
            document,
        )
        .returns::<Map<String, Value>>(),
    );
    routes.extend(resources::routes().into_iter().chain(derived::routes()));
    DOCUMENT.get_or_init(|| openapi::document(&routes).to_string());

    let mut router = Router::new();
    for route in routes.into_iter().map(Arc::new) {
        let method = route
            .method
            .parse::<Method>()
            .ok()
            .and_then(|method| MethodFilter::try_from(method).ok());
        let path = route.path;
        let handler =
            move |request: Request| SendWrapper::new(async move { handle(&route, request).await });
        router = router.route(path, on(method.expect("a standard method"), handler));
    }
    router
        .fallback(no_route)
        .method_not_allowed_fallback(async |method: Method| {
            let detail = format!("this path does not support {method}; see the Allow header");
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", detail)
        })
}

async fn no_route() -> Problem {
    let detail = "no such path; see /v1/openapi.json, and write the slash of a prefix as %2F";
    Problem::new(StatusCode::NOT_FOUND, "unknown_path", detail)
}

async fn handle(route: &Route, request: Request) -> Result<Response, Problem> {
    let (mut parts, body) = request.into_parts();
    let path = RawPathParams::from_request_parts(&mut parts, &())
        .await
        .map_err(Problem::invalid)?;
    let body = read_body(body, route.body_max).await?;
    let call = Call {
        access: parts
            .extensions
            .remove()
            .ok_or_else(|| Problem::internal("the request has no caller"))?,
        parameter: path.iter().map(|(_, value)| value).collect(),
        headers: parts.headers,
        extensions: parts.extensions,
        uri: parts.uri,
        body,
    };

    check_input(route, &call)?;
    if route.method != "GET" {
        return (route.handler)(call).await;
    }

    let headers = call.headers.clone();
    match (route.handler)(call).await {
        Ok(response) => conditions::apply_to_read(&headers, response),
        // A read has no outcome to be unsure of.
        Err(problem) if problem.status == StatusCode::GATEWAY_TIMEOUT => {
            Err(Problem::from_code(Code::Unavailable, problem.detail))
        }
        Err(problem) => Err(problem),
    }
}

async fn read_body(body: Body, max: usize) -> Result<Bytes, Problem> {
    let too_large = || {
        let detail = format!("the body exceeds this route's limit of {} KiB", max >> 10);
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", detail)
    };
    if body.size_hint().lower() > max as u64 {
        return Err(too_large());
    }

    match tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, max).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large()),
        Ok(Err(error)) => Err(Problem::invalid(format!("cannot read the body: {error}"))),
        Err(_) => {
            let detail = format!(
                "the body did not arrive within {} s",
                BODY_TIMEOUT.as_secs()
            );
            Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "timeout", detail))
        }
    }
}

/// An ignored `dry_run` or `If-Match` would make a change that the caller does not want.
fn check_input(route: &Route, call: &Call) -> Result<(), Problem> {
    let known: Vec<_> = route
        .query
        .iter()
        .map(|parameter| &*parameter.name)
        .collect();

    let mut seen = BTreeSet::new();
    for (name, value) in call.query::<Vec<(String, String)>>()? {
        if !known.contains(&name.as_str()) {
            let hint = did_you_mean(&name, known.iter().copied());
            let known = if known.is_empty() {
                "none".to_owned()
            } else {
                known.join(", ")
            };
            return Err(Problem::invalid(format!(
                "unknown query parameter `{name}` (this route takes {known}){hint}"
            )));
        }

        // An unset shell variable must not switch a filter off.
        if value.is_empty() {
            return Err(Problem::invalid(format!(
                "query parameter `{name}` is empty; set it or omit it"
            )));
        }

        if let Some(name) = seen.replace(name) {
            return Err(Problem::invalid(format!(
                "query parameter `{name}` is given twice"
            )));
        }
    }

    if route.requests.is_empty() && !matches!(call.body.trim_ascii(), b"" | b"{}" | b"null") {
        return Err(Problem::invalid(
            "this route takes no body; put its parameters in the query",
        ));
    }

    if call
        .headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"multipart/"))
    {
        return Err(Problem::invalid(
            "forms are not supported; with curl, send a file with --data-binary @FILE",
        ));
    }

    if route.method == "PUT" && call.body.is_empty() {
        return Err(Problem::invalid(
            "the body is empty; send the whole resource",
        ));
    }

    // A resumed upload would otherwise be taken for the whole resource (RFC 9110 §14.5).
    if call.headers.contains_key(header::CONTENT_RANGE) {
        return Err(Problem::invalid(
            "Content-Range is not supported; send the whole body",
        ));
    }

    for name in ["If-Match", "If-None-Match"] {
        let is_checked = route.headers.iter().any(|(known, _)| *known == name);
        if route.method != "GET" && !is_checked && call.headers.contains_key(name) {
            return Err(Problem::invalid(format!(
                "this route does not support {name}"
            )));
        }
    }
    Ok(())
}
