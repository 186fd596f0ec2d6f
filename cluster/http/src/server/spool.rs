//! Gives a download a `Content-Length` by buffering it in a temporary file, or in memory if that fails.
//!
//! In HTTP/1.0, which nginx uses by default, a response without one ends with its connection, so a failure would look
//! like the end of the file.

use std::io;

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::problem::Problem;

/// The temporary directory may be in memory.
const FILES_KIB_MAX: usize = 2 << 20;
const MEMORY_KIB_MAX: usize = 512 << 10;
const CHUNK_BYTES: usize = 256 << 10;

static FILE_SPACE: Semaphore = Semaphore::const_new(FILES_KIB_MAX);
static MEMORY_SPACE: Semaphore = Semaphore::const_new(MEMORY_KIB_MAX);

#[derive(Default)]
struct Spool {
    file: Option<File>,
    /// Excludes what a failed write has left in the file.
    file_len: u64,
    /// What follows the file's content.
    rest: Vec<Bytes>,
    permits: Vec<SemaphorePermit<'static>>,
}

impl Spool {
    async fn push(&mut self, chunk: Bytes) -> Result<(), Problem> {
        let kib = u32::try_from(chunk.len().div_ceil(1024)).unwrap_or(u32::MAX);
        if self.rest.is_empty()
            && let Some(file) = &mut self.file
            && let Ok(permit) = FILE_SPACE.try_acquire_many(kib)
            && file.write_all(&chunk).await.is_ok()
            && file.flush().await.is_ok()
        {
            self.file_len += chunk.len() as u64;
            self.permits.push(permit);
            return Ok(());
        }

        let Ok(permit) = MEMORY_SPACE.try_acquire_many(kib) else {
            return Err(cannot_buffer(&format!(
                "all downloads share {} MiB of memory, and up to {} GiB in the temporary directory if it is writable",
                MEMORY_KIB_MAX >> 10,
                FILES_KIB_MAX >> 20
            )));
        };
        self.rest.push(chunk);
        self.permits.push(permit);
        Ok(())
    }

    async fn into_body(self) -> io::Result<Body> {
        let mut start = None;
        if let Some(mut file) = self.file {
            file.rewind().await?;
            start = Some(read_chunks(file, self.file_len));
        }

        let permits = self.permits;
        let rest = stream::iter(self.rest).map(move |chunk| {
            let _held_by_the_body = &permits;
            Ok(chunk)
        });
        Ok(Body::from_stream(stream::iter(start).flatten().chain(rest)))
    }
}

fn read_chunks(file: File, len: u64) -> impl Stream<Item = io::Result<Bytes>> {
    stream::try_unfold(file.take(len), async |mut file| {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let is_end = file.read_buf(&mut chunk).await? == 0;
        Ok((!is_end).then(|| (Bytes::from(chunk), file)))
    })
}

fn cannot_buffer(why: &str) -> Problem {
    let detail = format!(
        "cannot buffer this download: {why}; use HTTP/1.1 (in nginx, `proxy_http_version 1.1`)"
    );
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", detail)
}

pub(super) async fn with_length(response: Response) -> Result<Response, Problem> {
    let interrupted = |error| {
        Problem::from_code(
            tonic::Code::Unavailable,
            format!("the download was interrupted: {error}"),
        )
    };
    let (mut parts, body) = response.into_parts();
    let mut chunks = body.into_data_stream();
    let mut spool = Spool {
        file: tempfile::tempfile().ok().map(File::from_std),
        ..Spool::default()
    };

    let mut len = 0;
    while let Some(chunk) = chunks.try_next().await.map_err(interrupted)? {
        len += chunk.len();
        spool.push(chunk).await?;
    }

    parts.headers.insert(CONTENT_LENGTH, len.into());
    let body = spool
        .into_body()
        .await
        .map_err(|error| cannot_buffer(&error.to_string()))?;
    Ok(Response::from_parts(parts, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn content(spool: Spool) -> Bytes {
        let body = spool.into_body().await.unwrap();
        axum::body::to_bytes(body, usize::MAX).await.unwrap()
    }

    #[tokio::test]
    async fn a_download_needs_no_file() {
        let mut spool = Spool::default();
        for chunk in ["one ", "two"] {
            assert!(spool.push(chunk.into()).await.is_ok());
        }
        assert_eq!(content(spool).await, "one two");
    }

    #[tokio::test]
    async fn a_download_continues_in_memory_after_a_failed_write() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let writable = || Some(File::from_std(file.reopen().unwrap()));
        let mut spool = Spool {
            file: writable(),
            ..Spool::default()
        };
        assert!(spool.push("one ".into()).await.is_ok());

        // The disk fills up in the middle of a chunk, and later has space again.
        std::fs::write(&file, "one tw").unwrap();
        spool.file = Some(File::open(&file).await.unwrap());
        assert!(spool.push("two ".into()).await.is_ok());
        spool.file = writable();
        assert!(spool.push("three".into()).await.is_ok());

        assert_eq!(content(spool).await, "one two three");
    }
}
