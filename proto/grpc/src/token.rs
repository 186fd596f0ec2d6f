//! Join tokens: one word that tells a new machine where the cluster is, how to verify it, and what to present to it.

use std::fmt;
use std::str::FromStr;

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use sha2::{Digest, Sha256};

use crate::identity::Role;

const PREFIX: &str = "lh1-";
/// Detects a token that was truncated or mistyped.
const CHECKSUM_LEN: usize = 4;
const ID_LEN: usize = 5;

/// The role and name only inform the client. The store enforces its own copy.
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

impl Token {
    /// Identifies the token without revealing its secret.
    #[must_use]
    pub fn id(&self) -> String {
        HEXLOWER.encode(&sha256(&self.secret)[..ID_LEN])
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
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text.trim()).ok_or_else(|| {
            "the token is incomplete or mistyped; copy the whole line that `leasehold token create` printed".to_owned()
        })
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = format!("{},{}", self.name.as_deref().unwrap_or_default(), self.store.join(","));
        let mut bytes = [&self.ca_hash[..], &self.secret[..], names.as_bytes()].concat();
        let checksum = sha256(&bytes);
        bytes.extend(&checksum[..CHECKSUM_LEN]);
        write!(f, "{PREFIX}{}-{}", self.role, BASE64URL_NOPAD.encode(&bytes))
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
            let token = Token { role: Role::Frontend, name, store, ca_hash: [1; 32], secret: [2; 16] };
            let text = token.to_string();
            assert_eq!(format!("{text}\r\n").parse(), Ok(token));
            assert!((0..text.len()).all(|end| text[..end].parse::<Token>().is_err()));
        }
    }
}
