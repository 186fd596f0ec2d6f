//! Protects the console and the API from other pages in the user's browser.

use axum::http::HeaderMap;
use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::Authority;

/// The path, media type and content of each of the page's files.
pub type Files = &'static [(&'static str, &'static str, &'static [u8])];

/// Security headers for every response: same-origin resources only, no markup from strings, no framing. The editor
/// needs inline styles.
pub(super) const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src data:; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

/// Whether another origin's page sent the request. Browsers attach client certificates to such requests, and also
/// `SameSite` cookies if that page is on a sibling host or another port.
pub(super) fn is_cross_origin(headers: &HeaderMap, scheme: &str) -> bool {
    // Unlike `Origin`, this stays right behind a proxy that rewrites `Host`.
    if let Some(site) = headers.get("sec-fetch-site") {
        return site != "same-origin" && site != "none";
    }

    headers.get(ORIGIN).is_some_and(|origin| {
        headers
            .get(HOST)
            .is_none_or(|host| origin.as_bytes() != [scheme.as_bytes(), host.as_bytes()].concat())
    })
}

/// Guards plain HTTP against DNS rebinding. Any port is accepted, to allow `ssh -L`.
pub(super) fn is_loopback_host(headers: &HeaderMap) -> bool {
    let host = headers
        .get(HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok());
    host.is_some_and(|named| ["127.0.0.1", "localhost", "[::1]"].contains(&named.host()))
}
