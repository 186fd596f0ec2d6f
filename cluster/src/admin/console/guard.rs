//! Keeps everybody but the operator's own page out: other users of the machine, and other pages in the browser.

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HOST, ORIGIN};
use hyper::http::uri::Authority;

use crate::admin::hex;
use crate::exit::Failure;

/// Sent with every answer. The page loads only its own files, turns no text into markup, and is shown in no frame. The
/// editor needs inline styles.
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

/// The key of one run. It is no cookie, since browsers send cookies to all ports of a host.
pub(super) struct Guard(String);

impl Guard {
    pub(super) fn new() -> Result<Self, Failure> {
        let mut key = [0; 16];
        getrandom::fill(&mut key)
            .map_err(|error| super::other(format!("cannot generate an access key: {error}")))?;
        Ok(Self(hex(&key)))
    }

    pub(super) fn key(&self) -> &str {
        &self.0
    }

    /// Whether a request has the key. The time that this takes says nothing of the key.
    pub(super) fn has_key(&self, headers: &HeaderMap) -> bool {
        let given = headers.get(AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        given.is_some_and(|given| {
            let difference = given.iter().zip(self.0.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
            given.len() == self.0.len() && std::hint::black_box(difference) == 0
        })
    }
}

/// Whether a request names this machine, and comes from no other page. A page whose own name was made to point at
/// 127.0.0.1 fails the first. The port may differ from ours, as through `ssh -L`.
pub(super) fn is_from_here(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(HOST).map(|host| host.as_bytes()) else { return false };
    Authority::try_from(host).is_ok_and(|named| ["127.0.0.1", "localhost", "[::1]"].contains(&named.host()))
        && headers.get(ORIGIN).is_none_or(|origin| origin.as_bytes().strip_prefix(b"http://") == Some(host))
}
