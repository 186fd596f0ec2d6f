//! Gives a download a `Content-Length` by writing it to a temporary file first.
//!
//! In HTTP/1.0, which nginx uses by default, a response without one ends with its connection, so a failure would look
//! like the end of the file.

use std::io;

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use futures::{TryStreamExt, stream};
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};
use tokio::sync::Semaphore;

use crate::problem::Problem;

/// The temporary directory may be in memory.
const TOTAL_KIB_MAX: usize = 2 << 20;
const CHUNK_BYTES: usize = 256 << 10;

pub(super) async fn with_length(response: Response) -> Result<Response, Problem> {
    static SPACE: Semaphore = Semaphore::const_new(TOTAL_KIB_MAX);
    let failed = |why: String| {
        let detail = format!(
            "cannot buffer this download: {why}; use HTTP/1.1 (in nginx, `proxy_http_version 1.1`)"
        );
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", detail)
    };
    let unwritable = |error: io::Error| failed(error.to_string());
    let (mut parts, body) = response.into_parts();
    let (mut chunks, mut permits, mut len) = (body.into_data_stream(), Vec::new(), 0);
    let mut file = File::from_std(tempfile::tempfile().map_err(unwritable)?);
    let interrupted = |error| {
        Problem::from_code(
            tonic::Code::Unavailable,
            format!("the download was interrupted: {error}"),
        )
    };
    while let Some(chunk) = chunks.try_next().await.map_err(interrupted)? {
        let permit =
            SPACE.try_acquire_many(u32::try_from(chunk.len().div_ceil(1024)).unwrap_or(u32::MAX));
        permits.push(
            permit.map_err(|_| {
                failed(format!("the limit is {} GiB in total", TOTAL_KIB_MAX >> 20))
            })?,
        );
        file.write_all(&chunk).await.map_err(unwritable)?;
        len += chunk.len();
    }
    file.flush().await.map_err(unwritable)?;
    file.rewind().await.map_err(unwritable)?;
    let chunks = stream::try_unfold((file, permits), async |(mut file, permits)| {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let is_end = file.read_buf(&mut chunk).await? == 0;
        io::Result::Ok((!is_end).then(|| (Bytes::from(chunk), (file, permits))))
    });
    parts.headers.insert(CONTENT_LENGTH, len.into());
    Ok(Response::from_parts(parts, Body::from_stream(chunks)))
}
