//! The state and the response type shared by all request handlers.

use std::cell::RefCell;
use std::convert::Infallible;

use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Bytes;
use leasehold_admin::client::StoreAccess;

use super::guard::Guard;
use super::poller::Overview;

/// State shared by all requests.
pub(crate) struct Console {
    pub(super) access: StoreAccess,
    /// Description of the context or profile.
    pub(super) source: String,
    pub(super) guard: Guard,
    pub(super) overview: RefCell<Overview>,
}

impl Console {
    /// Whether to use stale reads, because the leader is unavailable.
    pub(super) fn stale(&self) -> bool {
        self.overview.borrow().is_stale()
    }
}

pub(crate) type Body = UnsyncBoxBody<Bytes, Infallible>;
