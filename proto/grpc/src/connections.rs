//! Connections to the store nodes that concurrent calls can share.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tonic::transport::Channel;

use crate::tls::{ExpectedServer, Security, TlsError, connector, endpoint};

/// Flow control windows, in bytes. The connection window never fills, so a slow reader cannot block other streams.
const STREAM_WINDOW: u32 = 1 << 19;
const CONNECTION_WINDOW: u32 = 1 << 30;

/// One connection per address, shared by all clones.
#[derive(Clone, Debug)]
pub struct Connections {
    pub(crate) security: Security,
    channels: Arc<Mutex<BTreeMap<String, Channel>>>,
}

impl Connections {
    #[must_use]
    pub fn new(security: &Security) -> Self {
        Self {
            security: security.clone(),
            channels: Arc::default(),
        }
    }

    /// Connects lazily, in the tokio runtime of the first caller. Fails if the address is invalid.
    pub fn get(&self, address: &str) -> Result<Channel, TlsError> {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(address) {
            return Ok(channel.clone());
        }

        let cluster = self
            .security
            .identity()
            .map(|own| own.cluster().to_owned())
            .unwrap_or_default();
        let channel = endpoint(address)?
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .connect_with_connector_lazy(connector(
                &self.security,
                ExpectedServer::any_store(cluster),
            ));

        channels.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }
}
