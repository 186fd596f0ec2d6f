//! Leasequeries in datagrams. The packet thread hands them over and sends their answers, and waits for neither.

use std::net::SocketAddrV6;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::feed::FeedError;
use leasehold_proto::network::Network;
use leasehold_proto::v1::{HeldLease, LeaseSelection};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

use super::answer::{Answers, Content, clients, keep_valid};
use super::query::Query;
use super::{Desk, Fate};
use crate::codec::options::OptionBudget;
use crate::codec::wire::{msg, status};
use crate::codec::{RelayChain, Writer, encode_relay_reply};
use crate::engine::admission::type_of;
use crate::io::outbox::REPLY_LEN_MAX;
use crate::io::{Outbox, Received, ReplyPath, Waker};

/// The most queries that wait for the store, or whose answers wait to be sent.
const WAITING_MAX: usize = 128;
/// A requestor has sent its query again by then, or given up. Source: RFC 5007 §4.1.4.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// The packet thread's end.
#[derive(Debug)]
pub(crate) struct Datagrams {
    desk: Arc<Desk>,
    runtime: Handle,
    networks: watch::Sender<Option<Arc<Network>>>,
    waker: Waker,
    places: mpsc::Sender<(Vec<u8>, ReplyPath)>,
    answers: mpsc::Receiver<(Vec<u8>, ReplyPath)>,
}

impl Datagrams {
    pub(super) fn new(
        desk: Arc<Desk>,
        runtime: Handle,
        networks: watch::Sender<Option<Arc<Network>>>,
        waker: Waker,
    ) -> Self {
        let (places, answers) = mpsc::channel(WAITING_MAX);
        Self { desk, runtime, networks, waker, places, answers }
    }

    /// Takes a datagram if it has a Leasequery, and returns whether it did.
    pub(crate) fn takes(&self, packet: &Received<'_>) -> bool {
        if type_of(packet.bytes) != Some(msg::LEASEQUERY) {
            return false;
        }
        let (desk, from) = (&self.desk, *packet.source.ip());
        if !desk.allows(from) {
            desk.count(Fate::NotAllowed, from, "the address is not in `allow`");
            return true;
        }
        let Ok(place) = self.places.clone().try_reserve_owned() else {
            desk.count(Fate::Overload, from, "too many queries are pending");
            return true;
        };
        let path = ReplyPath {
            destination: SocketAddrV6::new(from, packet.source.port(), 0, 0),
            interface_index: if from.is_unicast_link_local() { packet.interface_index } else { 0 },
            source: (!packet.destination.is_multicast()).then_some(packet.destination),
        };
        let (desk, bytes, waker) = (Arc::clone(desk), packet.bytes.to_vec(), self.waker.clone());
        self.runtime.spawn(async move {
            let late = |_| Err((Fate::NoStore, "timed out waiting for the store".to_owned()));
            match tokio::time::timeout(ANSWER_WITHIN, answer(&desk, &bytes, path)).await.unwrap_or_else(late)
            {
                Ok(answer) => {
                    desk.count(Fate::Answered, from, "");
                    place.send(answer);
                    waker.wake();
                }
                Err((fate, why)) => desk.count(fate, from, why),
            }
        });
        true
    }

    /// Puts the answers that are ready into the outbox, and passes the network on.
    pub(crate) fn turn(&mut self, network: Option<&Arc<Network>>, out: &mut Outbox) {
        if self.networks.borrow().as_ref().map(Arc::as_ptr) != network.map(Arc::as_ptr) {
            self.networks.send_replace(network.cloned());
        }
        while out.room() > 0
            && let Ok((answer, path)) = self.answers.try_recv()
        {
            out.push(&answer, path);
        }
    }
}

/// The selected leases that have time left, and the time of day.
async fn leases(desk: &Desk, selection: &LeaseSelection) -> Result<(Vec<HeldLease>, u64), FeedError> {
    let (mut pieces, mut leases, mut unix_secs) = (desk.feed.query(selection).await?, Vec::new(), 0);
    while let Some(mut piece) = pieces.next().await? {
        keep_valid(&mut piece.leases, selection);
        unix_secs = piece.unix_ms / 1000;
        leases.append(&mut piece.leases);
    }
    Ok((leases, unix_secs))
}

async fn answer(
    desk: &Desk,
    bytes: &[u8],
    mut path: ReplyPath,
) -> Result<(Vec<u8>, ReplyPath), (Fate, String)> {
    let discarded = |why: &str| (Fate::Discarded, why.to_owned());
    let is_relayed = bytes.first() == Some(&msg::RELAY_FORWARD);
    let chain = is_relayed.then(|| RelayChain::decode(bytes, &mut OptionBudget::new()));
    let chain = chain.transpose().map_err(|_| discarded("malformed relay message"))?;
    if let Some(chain) = &chain {
        if !desk.allows(chain.client_address()) {
            return Err((
                Fate::NotAllowed,
                format!("the query was relayed for {}, which is not in `allow`", chain.client_address()),
            ));
        }
        path.destination.set_port(chain.reply_port(path.destination.port()));
    }
    let query = Query::read(chain.as_ref().map_or(bytes, RelayChain::payload), false);
    let query = query
        .ok_or_else(|| discarded("the message is malformed, or its Client ID or query option is missing"))?;
    let server = desk.server_duid(query.server_id).ok_or_else(|| {
        discarded("the query is addressed to another server, or no network configuration is loaded yet")
    })?;
    let found = match &query.selection {
        Err(status) => Err(*status),
        Ok(selection) => match leases(desk, selection).await {
            Ok(found) => Ok(found),
            Err(FeedError::NotConfigured(_)) => Err((status::NOT_CONFIGURED, "no such link")),
            // Silence makes the requestor ask another server.
            Err(error) => return Err((Fate::NoStore, error.to_string())),
        },
    };
    let (leases, unix_secs) = found.as_ref().map_or((&[][..], 0), |(leases, unix_secs)| (leases, *unix_secs));
    let on_links: Vec<_> = leases.chunk_by(|one, other| one.link == other.link).collect();
    let links: Vec<u8> = on_links
        .iter()
        .flat_map(|all| <[u8; 16]>::try_from(&all[0].link_address[..]).unwrap_or_default())
        .collect();
    let content = Content { status: found.as_ref().err().copied(), unix_secs, ..Content::default() };
    let content = match on_links.len() {
        0 | 1 => Content { client: clients(leases).next().unwrap_or_default(), ..content },
        _ => Content { links: &links, ..content },
    };
    let (answers, mut out) = (Answers { query: &query, server, withheld: &desk.config.withheld }, Vec::new());
    let mut writer = Writer::new(&mut out, REPLY_LEN_MAX);
    let write = |writer: &mut Writer<'_>| answers.write(msg::LEASEQUERY_REPLY, content, writer);
    match &chain {
        Some(chain) => encode_relay_reply(chain, &mut writer, write),
        None => write(&mut writer),
    }
    .map_err(|_| discarded("the response is too large"))?;
    Ok((out, path))
}
