//! Encodes requests, and decodes and authenticates responses (RFC 2865 §3, RFC 2866 §3, RFC 3579 §3.2).

use hmac::{Hmac, KeyInit, Mac};
use md5::{Digest, Md5};

pub(super) const ACCESS_REQUEST: u8 = 1;
pub(super) const ACCESS_ACCEPT: u8 = 2;
pub(super) const ACCESS_REJECT: u8 = 3;
pub(super) const ACCOUNTING_REQUEST: u8 = 4;
pub(super) const ACCOUNTING_RESPONSE: u8 = 5;
pub(super) const ACCESS_CHALLENGE: u8 = 11;

pub(super) const USER_PASSWORD: u8 = 2;
pub(super) const MESSAGE_AUTHENTICATOR: u8 = 80;

pub(super) const PACKET_LEN_MAX: usize = 4096;
pub(super) const VALUE_LEN_MAX: usize = 253;
pub(super) const PASSWORD_LEN_MAX: usize = 128;
const HEADER_LEN: usize = 20;
const AUTHENTICATOR: std::ops::Range<usize> = 4..HEADER_LEN;

/// Types and values.
pub(super) type Attributes = Vec<(u8, Vec<u8>)>;

/// Why a datagram is not the response to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum BadResponse {
    #[error("the response is malformed")]
    Malformed,
    #[error("the response is not authentic; check the secret")]
    NotAuthentic,
    #[error(
        "the response has no Message-Authenticator; have the server send it, or set `require_message_authenticator = false`"
    )]
    Unsigned,
}

fn hmac(secret: &[u8], parts: &[&[u8]]) -> Hmac<Md5> {
    let mut hmac = Hmac::<Md5>::new_from_slice(secret).expect("HMAC takes a key of any length");
    for part in parts {
        hmac.update(part);
    }
    hmac
}

/// Encodes a request. `random` supplies the identifier and, for an Access-Request, the authenticator. Returns `None`
/// if a value or the packet is too long.
pub(super) fn encode(
    code: u8,
    random: [u8; 17],
    attributes: &Attributes,
    secret: &[u8],
) -> Option<Vec<u8>> {
    let [identifier, authenticator @ ..] = random;
    let mut packet = vec![code, identifier, 0, 0];
    if code == ACCESS_REQUEST {
        packet.extend(authenticator);
        // Placed first, so that no chosen prefix can precede it (CVE-2024-3596).
        packet.extend([MESSAGE_AUTHENTICATOR, 18]);
    }
    // These zeros are filled in last: with the Message-Authenticator of an Access-Request, or with the authenticator of
    // an Accounting-Request.
    packet.extend([0; 16]);

    for (kind, value) in attributes {
        let hidden = (*kind == USER_PASSWORD).then(|| hide_password(value, &authenticator, secret));
        let value = hidden.as_ref().unwrap_or(value);
        packet.extend([*kind, u8::try_from(value.len() + 2).ok()?]);
        packet.extend(value);
    }

    if packet.len() > PACKET_LEN_MAX {
        return None;
    }
    let len = u16::try_from(packet.len()).ok()?;
    packet[2..4].copy_from_slice(&len.to_be_bytes());

    if code == ACCESS_REQUEST {
        let tag = hmac(secret, &[&packet]).finalize().into_bytes();
        packet[HEADER_LEN + 2..][..16].copy_from_slice(&tag);
    } else {
        let digest = Md5::new()
            .chain_update(&packet)
            .chain_update(secret)
            .finalize();
        packet[AUTHENTICATOR].copy_from_slice(&digest);
    }
    Some(packet)
}

/// RFC 2865 §5.2.
fn hide_password(password: &[u8], authenticator: &[u8; 16], secret: &[u8]) -> Vec<u8> {
    let mut hidden = password[..password.len().min(PASSWORD_LEN_MAX)].to_vec();
    hidden.resize(hidden.len().next_multiple_of(16).max(16), 0);

    let mut previous = *authenticator;
    for block in hidden.as_chunks_mut::<16>().0 {
        let pad = Md5::new()
            .chain_update(secret)
            .chain_update(previous)
            .finalize();
        for (byte, pad) in block.iter_mut().zip(pad) {
            *byte ^= pad;
        }
        previous = *block;
    }
    hidden
}

/// The code and attributes of the response to a request that [`encode`] returned.
pub(super) fn decode(
    datagram: &[u8],
    request: &[u8],
    secret: &[u8],
    requires_message_authenticator: bool,
) -> Result<(u8, Attributes), BadResponse> {
    let [code, identifier, high, low] = *datagram.first_chunk().ok_or(BadResponse::Malformed)?;
    let len = usize::from(u16::from_be_bytes([high, low]));
    let is_expected = match request[0] {
        ACCESS_REQUEST => matches!(code, ACCESS_ACCEPT | ACCESS_REJECT | ACCESS_CHALLENGE),
        _ => code == ACCOUNTING_RESPONSE,
    };
    if !is_expected || identifier != request[1] || !(HEADER_LEN..=datagram.len()).contains(&len) {
        return Err(BadResponse::Malformed);
    }

    // Bytes beyond the length are padding.
    let (header, body) = datagram[..len].split_at(HEADER_LEN);
    let signed_header = [&header[..4], &request[AUTHENTICATOR]].concat();
    let digest = Md5::new()
        .chain_update(&signed_header)
        .chain_update(body)
        .chain_update(secret)
        .finalize();
    // The comparison takes the same time wherever the digests differ.
    let difference = digest
        .iter()
        .zip(&header[AUTHENTICATOR])
        .fold(0, |all, (one, other)| all | (one ^ other));
    if difference != 0 {
        return Err(BadResponse::NotAuthentic);
    }

    let mut attributes = Attributes::new();
    let mut is_signed = false;
    let mut rest = body;
    while !rest.is_empty() {
        let [kind, len] = *rest.first_chunk().ok_or(BadResponse::Malformed)?;
        let value = rest.get(2..len.into()).ok_or(BadResponse::Malformed)?;
        let after = &rest[len.into()..];
        if kind != MESSAGE_AUTHENTICATOR {
            attributes.push((kind, value.to_vec()));
        } else if code != ACCOUNTING_RESPONSE {
            // The tag covers the whole packet, with its own value replaced by zeros.
            let before = &body[..body.len() - rest.len() + 2];
            let tag = hmac(secret, &[&signed_header, before, &[0; 16], after]);
            tag.verify_slice(value)
                .map_err(|_| BadResponse::NotAuthentic)?;
            is_signed = true;
        }
        rest = after;
    }

    if requires_message_authenticator && code != ACCOUNTING_RESPONSE && !is_signed {
        return Err(BadResponse::Unsigned);
    }
    Ok((code, attributes))
}
