//! Client selectors and limits for `leasehold trace`.
//!
//! The store only forwards trace events for display, so they stay in Protobuf form. An event must never have a field
//! for a secret (SEC-07).

use crate::convert::{ConvertError, address, required};
use crate::types::Duid;
use crate::v1;
use crate::v1::traced_client::Client;
use std::fmt;

/// A frontend's trace events since its last report.
pub use crate::v1::TraceReport;

/// Maximum concurrent traces per cluster. Each costs every frontend one comparison per message.
pub const TRACES_MAX: usize = 8;
/// Maximum length of a traced link-layer address, in bytes.
pub const LINK_LAYER_LEN_MAX: usize = 32;
/// Maximum length of the text that names a line, in bytes.
const LINE_LEN_MAX: usize = 1000;

/// Identifies the client to trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TracedClient {
    Duid(Duid),
    /// Link-layer address without the hardware type, from the first-hop relay (RFC 6939) or the DUID.
    LinkLayer(Vec<u8>),
    /// The source address of a direct message, or the innermost peer-address.
    Peer(u128),
    /// An Interface-Id, Remote-Id or Subscriber-Id, written as in a search.
    Line(String),
}

impl fmt::Display for TracedClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Duid(duid) => write!(f, "duid {duid}"),
            Self::LinkLayer(bytes) => {
                f.write_str("link-layer address ")?;
                for (at, byte) in bytes.iter().enumerate() {
                    write!(f, "{}{byte:02x}", if at > 0 { ":" } else { "" })?;
                }
                Ok(())
            }
            Self::Line(text) => write!(f, "line {text}"),
            Self::Peer(bits) => write!(f, "address {}", std::net::Ipv6Addr::from_bits(*bits)),
        }
    }
}

/// A trace as it is sent to frontends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceFilter {
    /// Assigned by the leader.
    pub id: u64,
    pub client: TracedClient,
}

impl From<&TracedClient> for v1::TracedClient {
    fn from(client: &TracedClient) -> Self {
        let client = match client {
            TracedClient::Duid(duid) => Client::Duid(duid.as_bytes().to_vec()),
            TracedClient::LinkLayer(bytes) => Client::LinkLayer(bytes.clone()),
            TracedClient::Line(text) => Client::Line(text.clone()),
            TracedClient::Peer(bits) => Client::Peer(bits.to_be_bytes().to_vec()),
        };
        Self {
            client: Some(client),
        }
    }
}

impl TryFrom<&v1::TracedClient> for TracedClient {
    type Error = ConvertError;

    fn try_from(raw: &v1::TracedClient) -> Result<Self, ConvertError> {
        Ok(match required(raw.client.as_ref(), "client")? {
            Client::Duid(bytes) => Self::Duid(Duid::new(bytes)?),
            Client::LinkLayer(bytes) if (1..=LINK_LAYER_LEN_MAX).contains(&bytes.len()) => {
                Self::LinkLayer(bytes.clone())
            }
            Client::LinkLayer(bytes) => {
                return Err(ConvertError::LinkLayerLength {
                    len: bytes.len(),
                    max: LINK_LAYER_LEN_MAX,
                });
            }
            Client::Line(text) if text.trim().is_empty() || text.len() > LINE_LEN_MAX => {
                return Err(ConvertError::LineLength { max: LINE_LEN_MAX });
            }
            Client::Line(text) => Self::Line(text.clone()),
            Client::Peer(bytes) => Self::Peer(address(bytes, "peer")?),
        })
    }
}

impl From<&TraceFilter> for v1::TraceFilter {
    fn from(filter: &TraceFilter) -> Self {
        Self {
            id: filter.id,
            client: Some((&filter.client).into()),
        }
    }
}

impl TryFrom<&v1::TraceFilter> for TraceFilter {
    type Error = ConvertError;

    fn try_from(raw: &v1::TraceFilter) -> Result<Self, ConvertError> {
        Ok(Self {
            id: raw.id,
            client: required(raw.client.as_ref(), "client")?.try_into()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traced_clients_round_trip_and_invalid_ones_are_refused() {
        for client in [
            TracedClient::Duid(Duid::new(&[0, 1, 2]).unwrap()),
            TracedClient::LinkLayer(vec![2, 0, 0, 0, 0, 7]),
            TracedClient::Peer(7),
            TracedClient::Line("port-7".into()),
        ] {
            let filter = TraceFilter { id: 3, client };
            assert_eq!(
                TraceFilter::try_from(&v1::TraceFilter::from(&filter)),
                Ok(filter)
            );
        }
        let refused = |client| TracedClient::try_from(&v1::TracedClient { client }).is_err();
        assert!(refused(None));
        assert!(refused(Some(Client::Line(" ".into()))));
        assert!(refused(Some(Client::Duid(vec![1, 2]))));
        assert!(refused(Some(Client::LinkLayer(vec![]))));
        assert!(refused(Some(Client::LinkLayer(vec![0; 33]))));
        assert!(refused(Some(Client::Peer(vec![0; 4]))));
    }
}
