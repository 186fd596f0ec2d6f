//! Protects the console from other local users and from other pages in the browser.

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HOST, ORIGIN};
use hyper::http::uri::Authority;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;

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

/// The access key for this run. Not a cookie, because browsers send cookies to every port of a host.
pub(super) struct Guard(String);

impl Guard {
    pub(super) fn new() -> Result<Self, Failure> {
        let mut key = [0; 16];
        getrandom::fill(&mut key)
            .map_err(|error| Failure::other(format!("cannot generate an access key: {error}")))?;
        Ok(Self(hex(&key)))
    }

    pub(super) fn key(&self) -> &str {
        &self.0
    }

    /// Checks the bearer token in constant time.
    pub(super) fn has_key(&self, headers: &HeaderMap) -> bool {
        let given = headers.get(AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        given.is_some_and(|given| {
            let difference = given.iter().zip(self.0.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
            given.len() == self.0.len() && std::hint::black_box(difference) == 0
        })
    }
}

/// Requires a loopback `Host` (against DNS rebinding) and a matching `Origin`, if present. Any port is accepted, to
/// allow `ssh -L`.
pub(super) fn is_local_origin(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(HOST).map(|host| host.as_bytes()) else { return false };
    Authority::try_from(host).is_ok_and(|named| ["127.0.0.1", "localhost", "[::1]"].contains(&named.host()))
        && headers.get(ORIGIN).is_none_or(|origin| origin.as_bytes().strip_prefix(b"http://") == Some(host))
}
