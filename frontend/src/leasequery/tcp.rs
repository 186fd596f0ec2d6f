//! Requestor connections and Bulk Leasequery (LQ-08 to LQ-10; RFC 5460 §7, RFC 7653 §9). Queries on a connection are
//! answered sequentially.

use std::io;
use std::net::{Ipv6Addr, SocketAddr, SocketAddrV6};
use std::sync::Arc;
use std::time::Duration;

use leasehold_frontend_core::codec::TransactionId;
use leasehold_frontend_core::codec::wire::{msg, status};
use leasehold_proto::v1::{HeldLease, LeaseSelection};
use leasehold_proto_grpc::feed::FeedError;
use rustls::pki_types::CertificateDer;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use super::answer::{Content, ResponseEncoder, clients, retain_valid};
use super::connection::{Connection, DATA_TIMEOUT, NO_LINK, NO_STORE, now_unix_secs};
use super::handler::{Handler, QueryOutcome};
use super::query::Query;
use super::{active, tls};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after a failed accept, for example when out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) fn listen(address: SocketAddrV6) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    socket.set_reuseaddr(true)?;
    socket2::SockRef::from(&socket).set_only_v6(true)?;
    socket.bind(address.into())?;
    socket.listen(128)
}

pub(super) async fn serve(listener: TcpListener, handler: Arc<Handler>) {
    loop {
        let Ok((stream, SocketAddr::V6(from))) = listener.accept().await else {
            sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };

        let handler = Arc::clone(&handler);
        let from = *from.ip();
        if !handler.allows(from) {
            handler.count(
                QueryOutcome::NotAllowed,
                from,
                "the address is not in `allow`",
            );
        } else if let Some(permit) = handler.limit.admit().await {
            tokio::spawn(async move {
                if let Err(error) = handle_connection(stream, from, &handler).await {
                    tracing::debug!(%error, %from, "requestor connection closed");
                }
                drop(permit);
            });
        } else {
            handler.count(QueryOutcome::Overload, from, "all `connections` are in use");
        }
    }
}

async fn handle_connection(stream: TcpStream, from: Ipv6Addr, handler: &Handler) -> io::Result<()> {
    stream.set_nodelay(true)?;
    // A router that loses power never closes its connection, and must not keep its permit.
    socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(DATA_TIMEOUT))?;
    let mut connection = Connection {
        stream: Box::new(stream),
        from,
        unsent: Vec::new(),
    };

    let mut first = Some(connection.read(&handler.limit).await?);
    let mut chain = None;
    if let Some(&[msg::START_TLS, a, b, c, ..]) = first.as_deref() {
        (connection, chain) = start_tls(connection, TransactionId([a, b, c]), handler).await?;
        first = None;
    }

    match (&handler.config.tls, chain) {
        (Some(files), Some(chain)) => tokio::select! {
            biased;
            error = tls::wait_for_rejection(files, &chain) => {
                // Log reference: A leasequery connection was closed because the requestor's certificate
                // failed revalidation. No action is needed if you revoked the certificate.
                tracing::warn!(event = "requestor_sent_away", "closed the connection from {from}: {error}");
                Ok(())
            }
            result = answer_all(connection, first, handler) => result,
        },
        (Some(_), None) if !handler.config.insecure => {
            handler.count(
                QueryOutcome::NotAllowed,
                from,
                "the first message must be StartTLS",
            );
            Ok(())
        }
        _ => answer_all(connection, first, handler).await,
    }
}

/// Answers queries until the connection ends, starting with `first` if that has already been read.
async fn answer_all(
    mut connection: Connection,
    first: Option<Vec<u8>>,
    handler: &Handler,
) -> io::Result<()> {
    let mut message = match first {
        Some(message) => message,
        None => connection.read(&handler.limit).await?,
    };
    while answer(&mut connection, &message, handler).await? {
        message = connection.read(&handler.limit).await?;
    }
    timeout(HANDSHAKE_TIMEOUT, connection.stream.shutdown()).await?
}

/// Handles StartTLS. Returns the connection and, if TLS was established, the requestor's certificates.
async fn start_tls(
    mut connection: Connection,
    id: TransactionId,
    handler: &Handler,
) -> io::Result<(Connection, Option<Vec<CertificateDer<'static>>>)> {
    let acceptor = match handler.config.tls.as_ref().map(tls::acceptor) {
        Some(Ok(acceptor)) => Some(acceptor),
        Some(Err(reason)) => {
            handler.count(QueryOutcome::NotAllowed, connection.from, reason);
            None
        }
        None => None,
    };

    connection.frame(|out| {
        out.message(msg::REPLY, id)?;
        if acceptor.is_none() {
            out.status_code(
                status::TLS_CONNECTION_REFUSED,
                "TLS is not configured on this server",
            )
        } else {
            Ok(())
        }
    })?;
    connection.flush(DATA_TIMEOUT).await?;
    let Some(acceptor) = acceptor else {
        return Ok((connection, None));
    };

    let Connection {
        stream,
        from,
        unsent,
    } = connection;
    let stream = timeout(
        HANDSHAKE_TIMEOUT,
        handler.limit.while_idle(acceptor.accept(stream)),
    )
    .await??;
    let stream = stream.inspect_err(|error| {
        handler.count(QueryOutcome::NotAllowed, from, format_args!("TLS: {error}"))
    })?;

    let chain = stream.get_ref().1.peer_certificates().map(<[_]>::to_vec);
    Ok((
        Connection {
            stream: Box::new(stream),
            from,
            unsent,
        },
        chain,
    ))
}

/// Answers one message. Returns whether the connection stays open.
async fn answer(
    connection: &mut Connection,
    message: &[u8],
    handler: &Handler,
) -> io::Result<bool> {
    let query = Query::parse(message, true);
    let Some((query, server)) = query
        .as_ref()
        .and_then(|query| Some((query, handler.server_duid(query.server_id)?)))
    else {
        handler.count(
            QueryOutcome::Discarded,
            connection.from,
            "the query is malformed or addressed to another server, or no network configuration is loaded \
             yet",
        );
        return Ok(false);
    };

    let encoder = ResponseEncoder {
        query,
        server,
        withheld: &handler.config.withheld,
    };
    let is_active = message.first() == Some(&msg::ACTIVE_LEASEQUERY);
    let refusal = match &query.selection {
        _ if is_active && !handler.config.active => (
            status::NOT_SUPPORTED,
            "active leasequery is disabled on this server",
        ),
        Err(status) => *status,
        Ok(selection) if is_active => {
            return active::stream(connection, &encoder, selection, handler)
                .await
                .map(|()| false);
        }
        Ok(selection) => return bulk(connection, &encoder, selection, handler).await,
    };

    handler.count(QueryOutcome::Answered, connection.from, "");
    connection
        .send_status(&encoder, msg::LEASEQUERY_REPLY, refusal, now_unix_secs())
        .await?;
    Ok(!is_active)
}

/// Answers a Bulk Leasequery. Returns whether the connection stays open.
async fn bulk(
    connection: &mut Connection,
    encoder: &ResponseEncoder<'_>,
    selection: &LeaseSelection,
    handler: &Handler,
) -> io::Result<bool> {
    // The first message is a Reply, and the following ones are Data.
    let mut kind = msg::LEASEQUERY_REPLY;
    let mut unix_secs = now_unix_secs();
    let start = encoder.query.start_unix_secs;
    let end = encoder.query.end_unix_secs;

    let mut chunks = handler.feed.query(selection).await;
    let error = loop {
        let next = match &mut chunks {
            Ok(chunks) => chunks.next().await,
            Err(error) => Err(error.clone()),
        };
        let mut chunk = match next {
            Ok(Some(chunk)) => chunk,
            Ok(None) => break None,
            Err(error) => break Some(error),
        };

        unix_secs = chunk.unix_ms / 1000;
        retain_valid(&mut chunk.leases, selection);
        let is_in_period = |lease: &HeldLease| {
            // Both values are rounded down, so the true time may be one second earlier.
            let last_seen = unix_secs.saturating_sub(lease.silent_secs.into());
            start.is_none_or(|start| start <= last_seen)
                && end.is_none_or(|end| last_seen <= end + 1)
        };
        for client in clients(&chunk.leases).filter(|client| client.iter().any(is_in_period)) {
            connection.enqueue(
                encoder,
                kind,
                Content {
                    unix_secs,
                    client,
                    ..Content::default()
                },
            )?;
            kind = msg::LEASEQUERY_DATA;
        }
        connection.flush(DATA_TIMEOUT).await?;
    };

    let status = error.as_ref().map(|error| {
        if matches!(error, FeedError::NotConfigured(_)) {
            NO_LINK
        } else {
            NO_STORE
        }
    });
    match error {
        Some(error) if status == Some(NO_STORE) => {
            handler.count(QueryOutcome::NoStore, connection.from, error)
        }
        _ => handler.count(QueryOutcome::Answered, connection.from, ""),
    }

    // If no lease was sent, the Reply is the whole response.
    let last = if kind == msg::LEASEQUERY_REPLY {
        kind
    } else {
        msg::LEASEQUERY_DONE
    };
    connection.enqueue(
        encoder,
        last,
        Content {
            status,
            unix_secs,
            ..Content::default()
        },
    )?;
    connection.flush(DATA_TIMEOUT).await?;
    Ok(status != Some(NO_STORE))
}
