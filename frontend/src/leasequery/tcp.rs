//! Connections of requestors, and bulk leasequeries (LQ-08 to LQ-10). The queries of a connection are answered one after
//! the other. Source: RFC 5460 §7, RFC 7653 §9.

use std::io;
use std::net::{Ipv6Addr, SocketAddr, SocketAddrV6};
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::feed::FeedError;
use leasehold_proto::v1::LeaseSelection;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::answer::{Answers, Content, EPOCH_SECS, clients, keep_valid};
use super::query::{Query, Status};
use super::{Desk, Fate, active, tls};
use crate::codec::wire::{msg, status};
use crate::codec::{EncodeError, TransactionId, Writer};

/// How long a requestor may be silent, or leave an answer unread. Source: RFC 5460 §5.6.
const DATA_TIMEOUT: Duration = Duration::from_secs(300);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a connection could not be accepted, as when no file can be opened.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
pub(super) const NO_STORE: Status =
    (status::QUERY_TERMINATED, "the lease store is unreachable; try another server");
pub(super) const NO_LINK: Status = (status::NOT_CONFIGURED, "no such link");

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A connection, on which each message follows its length.
pub(super) struct Connection {
    pub(super) stream: Box<dyn Stream>,
    pub(super) from: Ipv6Addr,
    unsent: Vec<u8>,
}

impl Connection {
    async fn read(&mut self) -> io::Result<Vec<u8>> {
        let message = async {
            let mut message = vec![0; self.stream.read_u16().await?.into()];
            self.stream.read_exact(&mut message).await.map(|_| message)
        };
        timeout(DATA_TIMEOUT, message).await?
    }

    fn frame(&mut self, write: impl FnOnce(&mut Writer<'_>) -> Result<(), EncodeError>) -> io::Result<()> {
        let mut message = Vec::new();
        write(&mut Writer::new(&mut message, u16::MAX.into())).map_err(io::Error::other)?;
        self.unsent.extend(u16::try_from(message.len()).map_err(io::Error::other)?.to_be_bytes());
        self.unsent.append(&mut message);
        Ok(())
    }

    /// Adds a message to those that the next [`Connection::flush`] sends.
    pub(super) fn put(&mut self, answers: &Answers<'_>, kind: u8, content: Content<'_>) -> io::Result<()> {
        self.frame(|out| answers.write(kind, content, out))
    }

    /// Errors: the requestor is gone, or has read nothing for the time `blocked`.
    pub(super) async fn flush(&mut self, blocked: Duration) -> io::Result<()> {
        let unsent = std::mem::take(&mut self.unsent);
        let mut rest = &unsent[..];
        while !rest.is_empty() {
            match timeout(blocked, self.stream.write(rest)).await?? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                len => rest = &rest[len..],
            }
        }
        timeout(blocked, self.stream.flush()).await?
    }

    /// Sends a message with nothing but a status.
    pub(super) async fn tell(
        &mut self,
        answers: &Answers<'_>,
        kind: u8,
        status: Status,
        unix_secs: u64,
    ) -> io::Result<()> {
        self.put(answers, kind, Content { status: Some(status), unix_secs, ..Content::default() })?;
        self.flush(DATA_TIMEOUT).await
    }
}

pub(super) fn listen(address: SocketAddrV6) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    socket.set_reuseaddr(true)?;
    socket2::SockRef::from(&socket).set_only_v6(true)?;
    socket.bind(address.into())?;
    socket.listen(128)
}

pub(super) async fn serve(listener: TcpListener, desk: Arc<Desk>) {
    let places = Arc::new(Semaphore::new(desk.config.connections));
    loop {
        let Ok((stream, SocketAddr::V6(from))) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (desk, from) = (Arc::clone(&desk), *from.ip());
        if !desk.allows(from) {
            desk.count(Fate::NotAllowed, from, "the address is not in `allow`");
        } else if let Ok(place) = Arc::clone(&places).try_acquire_owned() {
            tokio::spawn(async move {
                if let Err(error) = talk(stream, from, &desk).await {
                    tracing::debug!(%error, %from, "requestor connection closed");
                }
                drop(place);
            });
        } else {
            desk.count(Fate::Overload, from, "all `connections` are in use");
        }
    }
}

async fn talk(stream: TcpStream, from: Ipv6Addr, desk: &Desk) -> io::Result<()> {
    stream.set_nodelay(true)?;
    // A router that lost its power closes nothing, and must not keep its place.
    socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(DATA_TIMEOUT))?;
    let mut connection = Connection { stream: Box::new(stream), from, unsent: Vec::new() };
    let (mut first, mut chain) = (Some(connection.read().await?), None);
    if let Some(&[msg::START_TLS, a, b, c, ..]) = first.as_deref() {
        (connection, chain) = start_tls(connection, TransactionId([a, b, c]), desk).await?;
        first = None;
    }
    match (&desk.config.tls, chain) {
        (Some(files), Some(chain)) => tokio::select! {
            biased;
            error = tls::rejected(files, &chain) => {
                // Log reference: A leasequery connection was closed because the requestor's certificate
                // failed revalidation. No action is needed if you revoked the certificate.
                tracing::warn!(event = "requestor_sent_away", "closed the connection from {from}: {error}");
                Ok(())
            }
            ended = answer_all(connection, first, desk) => ended,
        },
        (Some(_), None) if !desk.config.insecure => {
            desk.count(Fate::NotAllowed, from, "the first message must be StartTLS");
            Ok(())
        }
        _ => answer_all(connection, first, desk).await,
    }
}

/// `first`: the first query, if it was read already.
async fn answer_all(mut connection: Connection, first: Option<Vec<u8>>, desk: &Desk) -> io::Result<()> {
    let mut message = match first {
        Some(message) => message,
        None => connection.read().await?,
    };
    while answer(&mut connection, &message, desk).await? {
        message = connection.read().await?;
    }
    timeout(HANDSHAKE_TIMEOUT, connection.stream.shutdown()).await?
}

/// Returns the connection, and the requestor's certificates if it has TLS now.
async fn start_tls(
    mut connection: Connection,
    id: TransactionId,
    desk: &Desk,
) -> io::Result<(Connection, Option<Vec<CertificateDer<'static>>>)> {
    let acceptor = desk
        .config
        .tls
        .as_ref()
        .map(tls::acceptor)
        .and_then(|read| read.inspect_err(|why| desk.count(Fate::NotAllowed, connection.from, why)).ok());
    connection.frame(|out| {
        out.message(msg::REPLY, id)?;
        if acceptor.is_none() {
            out.status_code(status::TLS_CONNECTION_REFUSED, "TLS is not configured on this server")
        } else {
            Ok(())
        }
    })?;
    connection.flush(DATA_TIMEOUT).await?;
    let Some(acceptor) = acceptor else { return Ok((connection, None)) };
    let Connection { stream, from, unsent } = connection;
    let stream = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await?;
    let stream =
        stream.inspect_err(|error| desk.count(Fate::NotAllowed, from, format_args!("TLS: {error}")))?;
    let chain = stream.get_ref().1.peer_certificates().map(<[_]>::to_vec);
    Ok((Connection { stream: Box::new(stream), from, unsent }, chain))
}

/// Answers one message. Returns whether the connection stays open.
async fn answer(connection: &mut Connection, message: &[u8], desk: &Desk) -> io::Result<bool> {
    let query = Query::read(message, true);
    let Some((query, server)) =
        query.as_ref().and_then(|query| Some((query, desk.server_duid(query.server_id)?)))
    else {
        desk.count(
            Fate::Discarded,
            connection.from,
            "the query is malformed or addressed to another server, or no network configuration is loaded \
             yet",
        );
        return Ok(false);
    };
    let answers = Answers { query, server, withheld: &desk.config.withheld };
    let is_active = message.first() == Some(&msg::ACTIVE_LEASEQUERY);
    let refusal = match &query.selection {
        _ if is_active && !desk.config.active => {
            (status::NOT_SUPPORTED, "active leasequery is disabled on this server")
        }
        Err(status) => *status,
        Ok(selection) if is_active => {
            return active::stream(connection, &answers, selection, desk).await.map(|()| false);
        }
        Ok(selection) => return bulk(connection, &answers, selection, desk).await,
    };
    desk.count(Fate::Answered, connection.from, "");
    connection.tell(&answers, msg::LEASEQUERY_REPLY, refusal, super::unix_secs()).await?;
    Ok(!is_active)
}

async fn bulk(
    connection: &mut Connection,
    answers: &Answers<'_>,
    selection: &LeaseSelection,
    desk: &Desk,
) -> io::Result<bool> {
    let (mut kind, mut unix_secs) = (msg::LEASEQUERY_REPLY, super::unix_secs());
    let [start, end] = answers.query.times.map(|time| time.map(|secs| u64::from(secs) + EPOCH_SECS));
    let mut pieces = desk.feed.query(selection).await;
    let error = loop {
        let next = match &mut pieces {
            Ok(pieces) => pieces.next().await,
            Err(error) => Err(error.clone()),
        };
        let mut piece = match next {
            Ok(Some(piece)) => piece,
            Ok(None) => break None,
            Err(error) => break Some(error),
        };
        unix_secs = piece.unix_ms / 1000;
        keep_valid(&mut piece.leases, selection);
        piece.leases.retain(|lease| {
            // Both numbers are rounded down, so the client may have been heard a second earlier.
            let heard = unix_secs.saturating_sub(lease.silent_secs.into());
            start.is_none_or(|start| start <= heard) && end.is_none_or(|end| heard <= end + 1)
        });
        for client in clients(&piece.leases) {
            connection.put(answers, kind, Content { unix_secs, client, ..Content::default() })?;
            kind = msg::LEASEQUERY_DATA;
        }
        connection.flush(DATA_TIMEOUT).await?;
    };
    let status = error
        .as_ref()
        .map(|error| if matches!(error, FeedError::NotConfigured(_)) { NO_LINK } else { NO_STORE });
    match error.filter(|_| status == Some(NO_STORE)) {
        Some(error) => desk.count(Fate::NoStore, connection.from, error),
        None => desk.count(Fate::Answered, connection.from, ""),
    }
    let last = if kind == msg::LEASEQUERY_REPLY { kind } else { msg::LEASEQUERY_DONE };
    connection.put(answers, last, Content { status, unix_secs, ..Content::default() })?;
    connection.flush(DATA_TIMEOUT).await?;
    Ok(status != Some(NO_STORE))
}
