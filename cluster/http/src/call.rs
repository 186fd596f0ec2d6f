//! A request as handlers see it, and the conventions that they share.

use axum::Json;
use axum::extract::Query;
use axum::http::{Extensions, HeaderMap, Uri};
use bytes::Bytes;
use data_encoding::BASE64URL_NOPAD;
use leasehold_client::StoreAccess;
use leasehold_proto_grpc::text::{self, Decoded};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::Semaphore;

use crate::problem::Problem;

const LIMIT_DEFAULT: u32 = 1000;
pub(crate) const LIMIT_MAX: u32 = 10_000;

pub(crate) struct Call {
    /// Acts with the caller's role.
    pub(crate) access: StoreAccess,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    pub(crate) extensions: Extensions,
    pub(crate) uri: Uri,
    pub(crate) parameter: String,
}

impl Call {
    /// The path's parameter, decoded.
    pub(crate) fn path(&self) -> &str {
        &self.parameter
    }

    pub(crate) fn query<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        Query::try_from_uri(&self.uri)
            .map(|Query(query)| query)
            .map_err(|error| {
                let cause = std::error::Error::source(&error).unwrap_or(&error);
                Problem::invalid(format!("invalid query: {cause}"))
            })
    }

    /// Ignores `Content-Type`, which `curl -d` sets to a form's.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let text = text::decode(&self.body)
            .and_then(Decoded::exact)
            .map_err(|cause| Problem::invalid(format!("invalid JSON body: {cause}")))?;

        // An empty body stands for an empty object.
        let body: &[u8] = if text.trim_ascii().is_empty() {
            b"{}"
        } else {
            text.as_bytes()
        };
        parse_json(body).map_err(|cause| Problem::invalid(format!("invalid JSON body: {cause}")))
    }
}

/// Parses JSON. The error names the field that is wrong.
pub(crate) fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match Json::from_bytes(bytes) {
        Ok(Json(value)) => Ok(value),
        Err(error) => Err(std::error::Error::source(&error)
            .unwrap_or(&error)
            .to_string()),
    }
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Stale {
    /// If true, the node responds from its local state, which may be out of date.
    #[serde(default)]
    pub(crate) stale: bool,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}Page")]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    /// The `cursor` of the next page. Null on the last page.
    pub(crate) next_cursor: Option<String>,
}

/// Validates a page size.
pub(crate) fn limit(given: Option<u32>) -> Result<usize, Problem> {
    match given.unwrap_or(LIMIT_DEFAULT) {
        limit @ 1..=LIMIT_MAX => Ok(limit as usize),
        _ => Err(Problem::invalid(format!(
            "`limit` must be from 1 to {LIMIT_MAX}"
        ))),
    }
}

/// Encodes a position in a list. It must mean the same on every node.
pub(crate) fn cursor(position: &impl Serialize) -> String {
    BASE64URL_NOPAD.encode(json!(position).to_string().as_bytes())
}

/// Decodes the position in a [`cursor`].
pub(crate) fn position<T: DeserializeOwned>(cursor: &str) -> Result<T, Problem> {
    let bytes = BASE64URL_NOPAD
        .decode(cursor.as_bytes())
        .map_err(|_| invalid_cursor())?;
    serde_json::from_slice(&bytes).map_err(|_| invalid_cursor())
}

pub(crate) fn invalid_cursor() -> Problem {
    Problem::invalid("invalid `cursor`; pass the `next_cursor` of the previous page unchanged")
}

/// Runs heavy work on another thread, one job at a time, so that it takes at most one core from the store.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    static TURN: Semaphore = Semaphore::const_new(1);
    let turn = TURN.acquire().await;

    // The job holds the permit, because it continues if the client disconnects.
    let job = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    job.await.map_err(Problem::internal)
}
