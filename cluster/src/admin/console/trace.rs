//! A client's messages as they come: a line of JSON for each block of `leasehold admin trace`.

use std::rc::Rc;
use std::time::Duration;

use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use leasehold_proto::trace::{LINK_LAYER_LEN_MAX, TracedClient};
use leasehold_proto::words::hex_octets;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc};

use super::server::Body;
use super::{Console, other, unclear};
use crate::admin::parse_duid;
use crate::admin::trace::view::Line;
use crate::admin::trace::{each_line, text};
use crate::exit::Failure;
use crate::output;

/// The longest trace. It ends even if its page stays open.
const SPAN: Duration = Duration::from_secs(3600);
/// Each holds a connection, and a browser opens only six for all tabs.
const AT_ONCE_MAX: usize = 3;

#[derive(Deserialize)]
#[serde(tag = "by", content = "value", rename_all = "snake_case")]
pub(super) enum Whom {
    Duid(String),
    LinkLayer(String),
    Peer(std::net::Ipv6Addr),
}

/// The trace ends when the body is dropped.
pub(super) fn start(console: &Rc<Console>, whom: &Whom) -> Result<Body, Failure> {
    let client = match whom {
        Whom::Duid(text) => TracedClient::Duid(parse_duid(text).map_err(unclear)?),
        Whom::LinkLayer(text) => hex_octets(text)
            .filter(|octets| octets.len() <= LINK_LAYER_LEN_MAX)
            .map(TracedClient::LinkLayer)
            .ok_or_else(|| unclear("expected a hardware address such as 02:00:5e:10:00:01"))?,
        Whom::Peer(address) => TracedClient::Peer(address.to_bits()),
    };
    static PLACES: Semaphore = Semaphore::const_new(AT_ONCE_MAX);
    let place = PLACES.try_acquire().map_err(|_| {
        other(format!("{AT_ONCE_MAX} traces are already running in other tabs; stop one of them"))
    })?;
    let (console, (lines, mut read)) = (Rc::clone(console), mpsc::channel::<Value>(16));
    tokio::task::spawn_local(async move {
        let send = async |line: &Line| {
            let _ = lines
                .send(json!({ "is_message": matches!(line, Line::Event(_)), "text": text::block(line) }))
                .await;
            Ok(())
        };
        let ended = tokio::select! {
            ended = each_line(&console.access, Some(client), SPAN, send) => ended,
            () = lines.closed() => Ok(()),
        };
        drop(place);
        if let Err(failure) = ended {
            let _ = lines.send(json!({ "error": output::shown(failure) })).await;
        }
    });
    let frames = futures::stream::poll_fn(move |context| {
        read.poll_recv(context).map(|line| Some(Ok(Frame::data(Bytes::from(format!("{}\n", line?))))))
    });
    Ok(StreamBody::new(frames).boxed_unsync())
}
