//! Conditional requests (RFC 9110 §13).

use axum::body::Body;
use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::Response;

use crate::problem::Problem;

/// The entity tags of a header, without their quotation marks. `*` stands for any.
///
/// A proxy that compresses a response weakens its tag or appends the encoding. The tag still identifies the version
/// that was read, so this compares weakly even for `If-Match`.
pub(crate) fn tags(headers: &HeaderMap, name: HeaderName) -> Vec<&str> {
    let mut tags = Vec::new();
    for list in headers.get_all(name) {
        for tag in list.to_str().unwrap_or_default().split(',').map(str::trim) {
            let tag = tag.strip_prefix("W/").unwrap_or(tag).trim_matches('"');
            tags.push(without_encoding(tag));
        }
    }
    tags
}

fn without_encoding(tag: &str) -> &str {
    ["-gzip", "-br", "-zstd"]
        .iter()
        .find_map(|suffix| tag.strip_suffix(suffix))
        .unwrap_or(tag)
}

/// Whether a header matches an existing resource, which may have a tag.
pub(crate) fn matches(headers: &HeaderMap, name: HeaderName, current: Option<&str>) -> bool {
    let current = current.map(|tag| tag.trim_matches('"'));
    tags(headers, name)
        .into_iter()
        .any(|tag| tag == "*" || Some(tag) == current)
}

/// Applies the conditions of a GET request to its successful response.
pub(crate) fn apply_to_read(
    request: &HeaderMap,
    mut response: Response,
) -> Result<Response, Problem> {
    let current = response
        .headers()
        .get(ETAG)
        .and_then(|tag| tag.to_str().ok());
    // Clients may rely on routes without tags ignoring these headers.
    if current.is_none() {
        return Ok(response);
    }

    if request.contains_key(IF_MATCH) && !matches(request, IF_MATCH, current) {
        return Err(Problem::precondition_failed(
            "the resource has changed since it was read; omit If-Match",
        ));
    }

    if matches(request, IF_NONE_MATCH, current) {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        *response.body_mut() = Body::empty();
    }
    Ok(response)
}
