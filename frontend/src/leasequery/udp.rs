//! Leasequery over UDP. The packet thread dispatches queries and sends their answers without blocking.

use std::net::SocketAddrV6;
use std::sync::Arc;
use std::time::Duration;

use leasehold_frontend_core::codec::options::OptionBudget;
use leasehold_frontend_core::codec::wire::{CLIENT_PORT, msg, status};
use leasehold_frontend_core::codec::{RelayChain, Writer, encode_relay_reply};
use leasehold_frontend_core::engine::overload::type_of;
use leasehold_model::network::Network;
use leasehold_proto::v1::{HeldLease, LeaseSelection};
use leasehold_proto_grpc::feed::FeedError;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

use super::answer::{Content, ResponseEncoder, clients, retain_valid};
use super::handler::{Handler, QueryOutcome};
use super::query::Query;
use crate::io::outbox::REPLY_LEN_MAX;
use crate::io::{Outbox, Received, ReplyPath, Waker};

/// Maximum queries in progress, including answers not yet sent.
const PENDING_MAX: usize = 128;
/// By this time the requestor has retransmitted or given up (RFC 5007 §4.1.4).
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The packet thread's handle to the service.
#[derive(Debug)]
pub(crate) struct UdpQueries {
    handler: Arc<Handler>,
    runtime: Handle,
    network_tx: watch::Sender<Option<Arc<Network>>>,
    waker: Waker,
    answers_tx: mpsc::Sender<(Vec<u8>, ReplyPath)>,
    answers: mpsc::Receiver<(Vec<u8>, ReplyPath)>,
}

impl UdpQueries {
    pub(super) fn new(
        handler: Arc<Handler>,
        runtime: Handle,
        network_tx: watch::Sender<Option<Arc<Network>>>,
        waker: Waker,
    ) -> Self {
        let (answers_tx, answers) = mpsc::channel(PENDING_MAX);
        Self {
            handler,
            runtime,
            network_tx,
            waker,
            answers_tx,
            answers,
        }
    }

    /// Consumes the datagram if it is a Leasequery. Returns whether it was. `vrf_index` is 0 outside any VRF.
    pub(crate) fn try_handle(&self, packet: &Received<'_>, vrf_index: u32) -> bool {
        if type_of(packet.bytes) != Some(msg::LEASEQUERY) {
            return false;
        }

        let handler = &self.handler;
        let from = *packet.source.ip();
        if !handler.allows(from) {
            handler.count(
                QueryOutcome::NotAllowed,
                from,
                "the address is not in `allow`",
            );
            return true;
        }
        let Ok(permit) = self.answers_tx.clone().try_reserve_owned() else {
            handler.count(QueryOutcome::Overload, from, "too many queries are pending");
            return true;
        };

        let path = ReplyPath {
            destination: SocketAddrV6::new(from, packet.source.port(), 0, 0),
            interface_index: if from.is_unicast_link_local() {
                packet.interface_index
            } else {
                vrf_index
            },
            source: (!packet.destination.is_multicast()).then_some(packet.destination),
        };

        let handler = Arc::clone(handler);
        let bytes = packet.bytes.to_vec();
        let waker = self.waker.clone();
        self.runtime.spawn(async move {
            let result = tokio::time::timeout(ANSWER_TIMEOUT, answer(&handler, &bytes, path)).await;
            match result {
                Ok(Ok(answer)) => {
                    handler.count(QueryOutcome::Answered, from, "");
                    permit.send(answer);
                    waker.wake();
                }
                Ok(Err((outcome, reason))) => handler.count(outcome, from, reason),
                Err(_) => handler.count(
                    QueryOutcome::NoStore,
                    from,
                    "timed out waiting for the store",
                ),
            }
        });
        true
    }

    /// Publishes the network configuration and moves completed answers to the outbox.
    pub(crate) fn tick(&mut self, network: Option<&Arc<Network>>, out: &mut Outbox) {
        if self.network_tx.borrow().as_ref().map(Arc::as_ptr) != network.map(Arc::as_ptr) {
            self.network_tx.send_replace(network.cloned());
        }

        // An answer may be sent to two ports, so it needs room for two replies.
        while out.remaining() > 1
            && let Ok((answer, mut path)) = self.answers.try_recv()
        {
            out.push(&answer, path);
            // A direct response belongs on the client port (RFC 5007 §4.4.3, RFC 9915 §7.2). The copy above is for
            // requestors that expect it on their source port, where Kea sends it.
            if answer.first() == Some(&msg::LEASEQUERY_REPLY)
                && path.destination.port() != CLIENT_PORT
            {
                path.destination.set_port(CLIENT_PORT);
                out.push(&answer, path);
            }
        }
    }
}

/// Fetches the selected unexpired leases and the store's Unix time.
async fn leases(
    handler: &Handler,
    selection: &LeaseSelection,
) -> Result<(Vec<HeldLease>, u64), FeedError> {
    let mut chunks = handler.feed.query(selection).await?;

    let mut leases = Vec::new();
    let mut unix_secs = 0;
    while let Some(mut chunk) = chunks.next().await? {
        retain_valid(&mut chunk.leases, selection);
        unix_secs = chunk.unix_ms / 1000;
        leases.append(&mut chunk.leases);
    }
    Ok((leases, unix_secs))
}

async fn answer(
    handler: &Handler,
    bytes: &[u8],
    mut path: ReplyPath,
) -> Result<(Vec<u8>, ReplyPath), (QueryOutcome, String)> {
    let discarded = |reason: &str| (QueryOutcome::Discarded, reason.to_owned());

    let mut chain = None;
    if bytes.first() == Some(&msg::RELAY_FORWARD) {
        let decoded = RelayChain::decode(bytes, &mut OptionBudget::new());
        chain = Some(decoded.map_err(|_| discarded("malformed relay message"))?);
    }
    if let Some(chain) = &chain {
        if !handler.allows(chain.client_address()) {
            return Err((
                QueryOutcome::NotAllowed,
                format!(
                    "the query was relayed for {}, which is not in `allow`",
                    chain.client_address()
                ),
            ));
        }
        path.destination
            .set_port(chain.reply_port(path.destination.port()));
    }

    let query = Query::parse(chain.as_ref().map_or(bytes, RelayChain::payload), false);
    let query = query.ok_or_else(|| {
        discarded("the message is malformed, or its Client ID or query option is missing")
    })?;
    let server = handler.server_duid(query.server_id).ok_or_else(|| {
        discarded(
            "the query is addressed to another server, or no network configuration is loaded yet",
        )
    })?;

    let found = match &query.selection {
        Err(status) => Err(*status),
        Ok(selection) => match leases(handler, selection).await {
            Ok(found) => Ok(found),
            Err(FeedError::NotConfigured(_)) => Err((status::NOT_CONFIGURED, "no such link")),
            // Do not answer, so that the requestor tries another server.
            Err(error) => return Err((QueryOutcome::NoStore, error.to_string())),
        },
    };
    let (leases, unix_secs) = found
        .as_ref()
        .map_or((&[][..], 0), |(leases, unix_secs)| (leases, *unix_secs));

    // If the leases are on several links, the response lists those links instead of the leases.
    let on_links: Vec<_> = leases
        .chunk_by(|one, other| one.link == other.link)
        .collect();
    let links: Vec<u8> = on_links
        .iter()
        .flat_map(|all| <[u8; 16]>::try_from(&all[0].link_address[..]).unwrap_or_default())
        .collect();
    let content = Content {
        status: found.as_ref().err().copied(),
        unix_secs,
        ..Content::default()
    };
    let content = match on_links.len() {
        0 | 1 => Content {
            client: clients(leases).next().unwrap_or_default(),
            ..content
        },
        _ => Content {
            links: &links,
            ..content
        },
    };

    let encoder = ResponseEncoder {
        query: &query,
        server,
        withheld: &handler.config.withheld,
    };
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out, REPLY_LEN_MAX);
    let write = |writer: &mut Writer<'_>| encoder.write(msg::LEASEQUERY_REPLY, content, writer);
    match &chain {
        Some(chain) => encode_relay_reply(chain, &mut writer, write),
        None => write(&mut writer),
    }
    .map_err(|_| discarded("the response is too large"))?;
    Ok((out, path))
}
