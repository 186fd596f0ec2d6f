//! Tokens as text. A join token tells a new machine where the cluster is, how to verify it, and what to present to it.
//! An API token is only a secret.

use std::fmt;
use std::str::FromStr;

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use sha2::{Digest, Sha256};

use crate::identity::Role;

const PREFIX: &str = "lh1-";
const API_PREFIX: &str = "lha1-";
/// Detects a token that was truncated or mistyped.
const CHECKSUM_LEN: usize = 4;
const ID_LEN: usize = 5;

/// Text that is not a token of the expected kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error(
        "the token is incomplete or mistyped; copy the whole line that `leasehold token create` printed"
    )]
    Mistyped,
    #[error("this is a join token; create an API token with `leasehold token create --api`")]
    UnexpectedJoinToken,
    #[error("this is an API token; run `leasehold token create` without --api")]
    UnexpectedApiToken,
}

/// A join token. The role and name only inform the client. The store enforces its own copy.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    pub role: Role,
    pub name: Option<String>,
    /// Addresses of the store nodes.
    pub store: Vec<String>,
    /// SHA-256 of the CA's SubjectPublicKeyInfo.
    pub ca_hash: [u8; 32],
    pub secret: [u8; 16],
}

#[must_use]
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

/// Identifies a token by the hash of its secret.
#[must_use]
pub fn id_of(hash: &[u8; 32]) -> String {
    HEXLOWER.encode(&hash[..ID_LEN])
}

#[must_use]
pub fn api_token(secret: &[u8; 32]) -> String {
    format!("{API_PREFIX}{}", BASE64URL_NOPAD.encode(secret))
}

/// Parses an API token and returns the hash of its secret.
pub fn api_token_hash(text: &str) -> Result<[u8; 32], TokenError> {
    let text = text.trim();
    if text.starts_with(PREFIX) {
        return Err(TokenError::UnexpectedJoinToken);
    }

    let secret = text
        .strip_prefix(API_PREFIX)
        .and_then(|rest| BASE64URL_NOPAD.decode(rest.as_bytes()).ok());
    secret
        .filter(|secret| secret.len() == 32)
        .map(|secret| sha256(&secret))
        .ok_or(TokenError::Mistyped)
}

impl Token {
    #[must_use]
    pub fn id(&self) -> String {
        id_of(&sha256(&self.secret))
    }

    fn parse(text: &str) -> Option<Self> {
        let (role, encoded) = text.strip_prefix(PREFIX)?.split_once('-')?;
        let bytes = BASE64URL_NOPAD.decode(encoded.as_bytes()).ok()?;
        let (body, checksum) = bytes.split_last_chunk::<CHECKSUM_LEN>()?;
        let (ca_hash, rest) = body.split_first_chunk::<32>()?;
        let (secret, rest) = rest.split_first_chunk::<16>()?;
        let (name, store) = std::str::from_utf8(rest).ok()?.split_once(',')?;

        let is_intact = sha256(body).starts_with(checksum) && rest.iter().all(u8::is_ascii_graphic);
        is_intact.then_some(Self {
            role: role.parse().ok()?,
            name: (!name.is_empty()).then(|| name.to_owned()),
            store: store.split(',').map(str::to_owned).collect(),
            ca_hash: *ca_hash,
            secret: *secret,
        })
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        if text.trim().starts_with(API_PREFIX) {
            return Err(TokenError::UnexpectedApiToken);
        }
        Self::parse(text.trim()).ok_or(TokenError::Mistyped)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = format!(
            "{},{}",
            self.name.as_deref().unwrap_or_default(),
            self.store.join(",")
        );
        let mut bytes = [&self.ca_hash[..], &self.secret[..], names.as_bytes()].concat();
        let checksum = sha256(&bytes);
        bytes.extend(&checksum[..CHECKSUM_LEN]);

        write!(
            f,
            "{PREFIX}{}-{}",
            self.role,
            BASE64URL_NOPAD.encode(&bytes)
        )
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_token_parses() {
        for name in [None, Some("fe-b".to_owned())] {
            let store = vec!["[2001:db8::1]:7547".to_owned(), "dhcp2:7547".to_owned()];
            let token = Token {
                role: Role::Frontend,
                name,
                store,
                ca_hash: [1; 32],
                secret: [2; 16],
            };
            let text = token.to_string();
            assert_eq!(format!("{text}\r\n").parse(), Ok(token));
            assert!((0..text.len()).all(|end| text[..end].parse::<Token>().is_err()));
            assert_eq!(api_token_hash(&text), Err(TokenError::UnexpectedJoinToken));
        }
        let text = api_token(&[3; 32]);
        assert_eq!(api_token_hash(&format!("{text}\r\n")), Ok(sha256(&[3; 32])));
        assert!((0..text.len()).all(|end| api_token_hash(&text[..end]).is_err()));
        assert_eq!(text.parse::<Token>(), Err(TokenError::UnexpectedApiToken));
    }
}
