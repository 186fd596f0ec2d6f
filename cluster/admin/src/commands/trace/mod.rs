//! `leasehold trace`: shows how the frontends handle one client's messages, in real time.
//!
//! If the stream breaks, the trace reconnects to the leader for the remaining time. Each event is printed
//! immediately, as a text block ([`text`]) or a JSON line ([`view`]). Client-controlled data is hex or escaped.

pub mod text;
mod view;

#[cfg(test)]
mod tests;

use std::io::Write;
use std::net::Ipv6Addr;
use std::time::Duration;

use clap::Args;
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::output::print_to;
use leasehold_config::{hardware_address_hint, parse_duration};
use leasehold_proto::trace::TracedClient;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use tokio::time::Instant;
use tonic::{Code, Streaming};

use crate::client::{AdminError, StoreAccess};
use crate::selectors::{LinkLayer, parse_duid};
pub use view::Line;

/// How long the store may be without a leader before the trace is given up. An election takes a second or two.
const LEADERLESS_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Arguments of `leasehold trace`.
#[derive(Args, Debug)]
pub(crate) struct TraceArguments {
    #[command(flatten)]
    client: ClientSelector,
    /// How long to trace, such as 30s, 10m or 2h (at most 1d).
    #[arg(long = "for", value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
    span: Duration,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
struct ClientSelector {
    /// Trace the client with this DUID (colons or dashes are optional).
    #[arg(long, value_parser = parse_duid, value_name = "HEX")]
    duid: Option<Duid>,
    /// Trace the client with this hardware address, such as 02:00:5e:10:00:01.
    ///
    /// The address must be reported by the relay (RFC 6939) or contained in the client's DUID.
    #[arg(long, visible_alias = "mac", value_name = "MAC")]
    link_layer: Option<LinkLayer>,
    /// Trace the client with this IPv6 address, usually its link-local address.
    ///
    /// Matches the source address, or the innermost peer-address of a relayed message.
    #[arg(long, value_name = "ADDRESS")]
    peer: Option<Ipv6Addr>,
}

impl TraceArguments {
    /// A hint to print first, if the given DUID looks like a hardware address.
    pub(super) fn hint(&self) -> Option<String> {
        let hint = hardware_address_hint(self.client.duid.as_ref()?)?;
        Some(format!("{hint}; to trace a hardware address, use --link-layer"))
    }
}

impl ClientSelector {
    fn client(&self) -> Option<TracedClient> {
        let link_layer = || self.link_layer.as_ref().map(|mac| TracedClient::LinkLayer(mac.0.clone()));
        let peer = || self.peer.map(|address| TracedClient::Peer(address.to_bits()));
        self.duid.clone().map(TracedClient::Duid).or_else(link_layer).or_else(peer)
    }
}

/// Prints events until the duration has elapsed.
pub(crate) async fn run(
    output: Output,
    access: &StoreAccess,
    arguments: &TraceArguments,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let print = async |line: &Line| print_to(out, output.render_item(line, text::block)?);
    each_line(access, arguments.client.client(), arguments.span, print).await
}

/// Calls `on_line` for each line until `duration` has elapsed.
pub async fn each_line(
    access: &StoreAccess,
    client: Option<TracedClient>,
    duration: Duration,
    mut on_line: impl AsyncFnMut(&Line) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let client = client.as_ref().map(Into::into);
    let until = Instant::now() + duration;
    let mut broken_at: Option<Instant> = None;
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let span_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        // Send the first request even with a zero duration, since the store validates it.
        if span_ms == 0 && broken_at.is_some() {
            return Ok(());
        }
        let request = v1::TraceRequest { client: client.clone(), span_ms };
        let why = match access.call(async |mut store| store.trace(request.clone()).await).await {
            Ok(stream) => match follow(stream, &mut on_line).await? {
                StreamEnd::Completed => return Ok(()),
                StreamEnd::Broken(why) => why,
            },
            Err(AdminError::Unreachable { .. } | AdminError::Unavailable { .. })
                if broken_at.is_some_and(|at| at.elapsed() < LEADERLESS_MAX) =>
            {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        broken_at = Some(Instant::now());
        on_line(&Line::Interrupted { reason: why }).await?;
    }
}

enum StreamEnd {
    /// The requested duration has elapsed.
    Completed,
    /// The stream broke, and may be resumed on another node.
    Broken(String),
}

async fn follow(
    mut stream: Streaming<v1::TraceAnswer>,
    on_line: &mut impl AsyncFnMut(&Line) -> Result<(), Failure>,
) -> Result<StreamEnd, Failure> {
    loop {
        let response = match stream.message().await {
            Ok(Some(response)) => response,
            Ok(None) => return Ok(StreamEnd::Completed),
            Err(status) if matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled) => {
                return Ok(StreamEnd::Broken(status.message().to_owned()));
            }
            Err(status) => return Err(Failure::other(status.message())),
        };
        if let Some(line) = Line::from_proto(&response) {
            on_line(&line).await?;
        }
    }
}
