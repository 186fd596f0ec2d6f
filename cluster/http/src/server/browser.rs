//! Protects the console and the API from other pages and other logins in the user's browser.

use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode};

use super::callers::Caller;
use crate::problem::Problem;

/// `ROLE:NAME` in UTF-8, with the values that `GET /v1/session` returned.
const USER_HEADER: &str = "Leasehold-Expected-User";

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

/// Refuses a request that was meant to be another user's. All tabs share their cookies, so a login in one tab, here or
/// at a proxy, changes who the others act as.
pub(super) fn check_user(headers: &HeaderMap, caller: &Caller) -> Result<(), Problem> {
    let Caller { role, name, .. } = caller;
    for expected in headers.get_all(USER_HEADER) {
        if expected.as_bytes() != format!("{role}:{name}").as_bytes() {
            let detail = format!(
                "the request was refused, because it is from {name} ({role}) and {USER_HEADER} names another user"
            );
            return Err(Problem::new(StatusCode::CONFLICT, "other_user", detail));
        }
    }
    Ok(())
}

/// Guards plain HTTP against DNS rebinding. Any port is accepted, to allow `ssh -L`.
pub(super) fn is_loopback_host(headers: &HeaderMap) -> bool {
    let host = headers
        .get(HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok());
    host.is_some_and(|named| ["127.0.0.1", "localhost", "[::1]"].contains(&named.host()))
}
