//! Long lists of messages, which are converted one by one.
//!
//! A lease in Protobuf's types is five allocations. For a whole list at once, these would push everything else out of
//! the processor's cache. One at a time, each lease uses the memory of the one before.

use super::ConvertError;
use prost::Message;
use prost::bytes::{Bytes, BytesMut};

/// How many octets are allocated at once, for some hundred messages.
const BUFFER_LEN: usize = 16 << 10;

pub(super) fn encode_each<M: Message>(messages: impl Iterator<Item = M>) -> Vec<Bytes> {
    let mut buffer = BytesMut::new();
    let encode = |message: M| {
        let len = message.encoded_len();
        if buffer.capacity() < len {
            buffer = BytesMut::with_capacity(len.max(BUFFER_LEN));
        }
        message.encode(&mut buffer).expect("the buffer grows");
        buffer.split().freeze()
    };
    messages.map(encode).collect()
}

pub(super) fn decode_each<M: Message + Default, T>(
    encoded: &[Bytes],
    name: &'static str,
    check: impl Fn(&M) -> Result<T, ConvertError>,
) -> Result<Vec<T>, ConvertError> {
    let mut checked = Vec::with_capacity(encoded.len().min(BUFFER_LEN));
    for octets in encoded {
        let message = M::decode(&octets[..]).map_err(|error| ConvertError::Undecodable(name, error))?;
        checked.push(check(&message)?);
    }
    Ok(checked)
}
