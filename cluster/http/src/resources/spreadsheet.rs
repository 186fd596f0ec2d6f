//! CSV downloads, sent page by page so that their size does not matter.

use std::io;

use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use leasehold_client::AdminError;
use send_wrapper::SendWrapper;

use crate::problem::Problem;

/// The first page determines the status. A later failure aborts the transfer, so that the file is seen to be incomplete.
pub(super) async fn download<const N: usize>(
    file: &'static str,
    titles: [&'static str; N],
    pages: impl Stream<Item = Result<Vec<[String; N]>, AdminError>> + 'static,
) -> Result<Response, Problem> {
    let mut pages = pages.fuse().boxed_local();
    let mut first = vec![titles.map(str::to_owned)];
    first.extend(pages.try_next().await?.unwrap_or_default());

    let chunks = stream::iter([Ok(first)]).chain(pages).map(|rows| {
        let mut out = csv::Writer::from_writer(Vec::new());
        rows.map_err(io::Error::other)?
            .into_iter()
            .try_for_each(|row| out.write_record(row))?;
        out.into_inner().map_err(csv::IntoInnerError::into_error)
    });

    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8".to_owned()),
        (
            CONTENT_DISPOSITION,
            format!("attachment; filename=\"{file}\""),
        ),
    ];
    Ok((headers, Body::from_stream(SendWrapper::new(chunks))).into_response())
}
