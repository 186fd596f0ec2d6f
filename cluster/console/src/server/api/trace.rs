//! Streams a client trace as JSON lines, one per block of `leasehold trace` output.

use std::rc::Rc;
use std::time::Duration;

use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use leasehold_admin::commands::trace::{Line, each_line, text};
use leasehold_admin::selectors::parse_duid;
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_proto::trace::{LINK_LAYER_LEN_MAX, TracedClient};
use leasehold_proto::types::parse_hex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc};

use crate::server::state::{Body, Console};

/// A trace ends after this long even if the page stays open.
const DURATION_MAX: Duration = Duration::from_secs(3600);
/// Each holds a connection, and a browser opens only six for all tabs.
const TRACES_MAX: usize = 3;

#[derive(Deserialize)]
#[serde(tag = "by", content = "value", rename_all = "snake_case")]
pub(crate) enum TraceTarget {
    Duid(String),
    LinkLayer(String),
    Peer(std::net::Ipv6Addr),
}

/// The trace ends when the body is dropped.
pub(crate) fn start(console: &Rc<Console>, target: &TraceTarget) -> Result<Body, Failure> {
    let client = match target {
        TraceTarget::Duid(text) => TracedClient::Duid(parse_duid(text).map_err(Failure::usage)?),
        TraceTarget::LinkLayer(text) => parse_hex(text)
            .filter(|bytes| bytes.len() <= LINK_LAYER_LEN_MAX)
            .map(TracedClient::LinkLayer)
            .ok_or_else(|| Failure::usage("expected a hardware address such as 02:00:5e:10:00:01"))?,
        TraceTarget::Peer(address) => TracedClient::Peer(address.to_bits()),
    };
    static PERMITS: Semaphore = Semaphore::const_new(TRACES_MAX);
    let permit = PERMITS.try_acquire().map_err(|_| {
        Failure::other(format!("{TRACES_MAX} traces are already running in other tabs; stop one of them"))
    })?;
    let (console, (lines, mut read)) = (Rc::clone(console), mpsc::channel::<Value>(16));
    tokio::task::spawn_local(async move {
        let send = async |line: &Line| {
            let _ = lines
                .send(json!({ "is_message": matches!(line, Line::Event(_)), "text": text::block(line) }))
                .await;
            Ok(())
        };
        let result = tokio::select! {
            result = each_line(&console.access, Some(client), DURATION_MAX, send) => result,
            () = lines.closed() => Ok(()),
        };
        drop(permit);
        if let Err(failure) = result {
            let _ = lines.send(json!({ "error": output::brief_lines(failure) })).await;
        }
    });
    let frames = futures::stream::poll_fn(move |context| {
        read.poll_recv(context).map(|line| Some(Ok(Frame::data(Bytes::from(format!("{}\n", line?))))))
    });
    Ok(StreamBody::new(frames).boxed_unsync())
}
