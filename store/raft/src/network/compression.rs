//! Compresses what a node needs to catch up, so that it can do so over a slow link.

use std::io::Read;

use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};
use leasehold_proto::v1;
use prost::Message;
use tonic::Status;

use super::channels::MAX_MESSAGE_BYTES;

/// Nodes that support this payload format can also decompress.
pub(crate) const SINCE_FORMAT: u32 = 7;

/// Smaller append requests are not worth compressing.
const REQUEST_BYTES_MIN: usize = 64 << 10;

/// Uses the fastest level, so that compression does not hold up a fast link.
pub(crate) fn deflate(plain: &[u8]) -> Vec<u8> {
    let mut deflated = Vec::new();
    DeflateEncoder::new(plain, Compression::fast())
        .read_to_end(&mut deflated)
        .expect("compressing in memory cannot fail");
    deflated
}

pub(crate) fn inflate(deflated: &[u8]) -> Result<Vec<u8>, Status> {
    let mut plain = Vec::new();
    DeflateDecoder::new(deflated)
        .take(MAX_MESSAGE_BYTES as u64 + 1)
        .read_to_end(&mut plain)
        .map_err(|error| {
            Status::invalid_argument(format!("cannot decompress a message: {error}"))
        })?;

    if plain.len() > MAX_MESSAGE_BYTES {
        return Err(Status::invalid_argument(
            "a compressed message is too large",
        ));
    }
    Ok(plain)
}

/// Compresses the entries of a large request.
pub(crate) fn deflate_entries(request: &mut v1::RaftAppendRequest) {
    if request.encoded_len() < REQUEST_BYTES_MIN {
        return;
    }

    let plain = v1::RaftAppendRequest {
        entries: std::mem::take(&mut request.entries),
        ..Default::default()
    };
    let body = deflate(&plain.encode_to_vec());
    request.deflated = Some(v1::RaftDeflatedEntries { body });
}

pub(crate) fn inflate_entries(
    mut request: v1::RaftAppendRequest,
) -> Result<v1::RaftAppendRequest, Status> {
    if let Some(deflated) = request.deflated.take() {
        let plain = v1::RaftAppendRequest::decode(inflate(&deflated.body)?.as_slice()).map_err(
            |error| Status::invalid_argument(format!("invalid compressed entries: {error}")),
        )?;
        request.entries = plain.entries;
    }
    Ok(request)
}
