//! Conversions for trace filters. Trace reports are forwarded unchanged.

use super::{ConvertError, address, required};
use crate::trace::{LINK_LAYER_LEN_MAX, TraceFilter, TracedClient};
use crate::types::Duid;
use crate::v1;
use crate::v1::traced_client::Client;

impl From<&TracedClient> for v1::TracedClient {
    fn from(client: &TracedClient) -> Self {
        let client = match client {
            TracedClient::Duid(duid) => Client::Duid(duid.as_bytes().to_vec()),
            TracedClient::LinkLayer(bytes) => Client::LinkLayer(bytes.clone()),
            TracedClient::Peer(bits) => Client::Peer(bits.to_be_bytes().to_vec()),
        };
        Self { client: Some(client) }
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
            Client::LinkLayer(bytes) => return Err(ConvertError::LinkLayerLength(bytes.len())),
            Client::Peer(bytes) => Self::Peer(address(bytes, "peer")?),
        })
    }
}

impl From<&TraceFilter> for v1::TraceFilter {
    fn from(filter: &TraceFilter) -> Self {
        Self { id: filter.id, client: Some((&filter.client).into()) }
    }
}

impl TryFrom<&v1::TraceFilter> for TraceFilter {
    type Error = ConvertError;

    fn try_from(raw: &v1::TraceFilter) -> Result<Self, ConvertError> {
        Ok(Self { id: raw.id, client: required(raw.client.as_ref(), "client")?.try_into()? })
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
        ] {
            let filter = TraceFilter { id: 3, client };
            assert_eq!(TraceFilter::try_from(&v1::TraceFilter::from(&filter)), Ok(filter));
        }
        let refused = |client| TracedClient::try_from(&v1::TracedClient { client }).is_err();
        assert!(refused(None));
        assert!(refused(Some(Client::Duid(vec![1, 2]))));
        assert!(refused(Some(Client::LinkLayer(vec![]))));
        assert!(refused(Some(Client::LinkLayer(vec![0; 33]))));
        assert!(refused(Some(Client::Peer(vec![0; 4]))));
    }
}
