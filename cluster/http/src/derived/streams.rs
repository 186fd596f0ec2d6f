//! Streaming RPCs: watches and traces as server-sent events, and the backup as a download.

use std::convert::Infallible;
use std::future::ready;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::{FutureExt, SinkExt, Stream, StreamExt, TryStreamExt, stream};
use leasehold_client::json::field::fields;
use leasehold_client::json::{output, schema};
use leasehold_client::trace::{Line, each_line, text};
use leasehold_common::exit::Failure;
use leasehold_proto::trace::TracedClient;
use leasehold_proto::v1;
use prost_reflect::{DynamicMessage, FieldDescriptor, MethodDescriptor, Value as Proto};
use schemars::JsonSchema;
use send_wrapper::SendWrapper;
use serde::Deserialize;
use serde_json::json;

use super::grpc;
use super::rpc::Rpc;
use crate::call::Call;
use crate::problem::Problem;
use crate::route::Route;

pub(super) const EVENTS: &str = "text/event-stream";
pub(super) const BYTES: &str = "application/octet-stream";
const LAST_EVENT_ID: &str = "Last-Event-ID";

impl Rpc {
    /// A route that sends each response as an event. It can resume if the request has a field `after`.
    pub(super) fn events(self) -> Route {
        let members = fields(&self.method.output());
        let can_resume = self.method.input().get_field_by_name("after").is_some();
        let mut route = self.route(watch);
        if can_resume {
            route
                .headers
                .push((LAST_EVENT_ID, "Resumes after the event with this `id`."));
        }

        route.responses.push((
            EVENTS,
            Box::new(move |generator| {
                let data = schema::response(&members, generator);
                json!({ "type": "object", "properties": {
                "data": { "type": "string", "contentMediaType": "application/json", "contentSchema": data },
            } })
            }),
        ));
        route
    }
}

async fn watch(
    method: MethodDescriptor,
    call: Call,
    mut request: DynamicMessage,
) -> Result<Response, Problem> {
    let after = method.input().get_field_by_name("after");
    if let Some(after) = &after
        && let Some(id) = call.headers.get(LAST_EVENT_ID)
        && !id.is_empty()
    {
        let Some(start) = id.to_str().ok().and_then(|id| parse_id(after, id)) else {
            return Err(Problem::invalid(
                "invalid Last-Event-ID; pass the `id` of an event unchanged",
            ));
        };
        request.set_field(after, start);
    }

    // An event's ID comes from the response's field that has the same type as `after`.
    let position = after.and_then(|after| {
        method
            .output()
            .fields()
            .find(|field| field.kind() == after.kind())
    });
    let (first, rest) = grpc::send(&call.access.for_streams(), &method, &request).await?;

    // The store repeats its position twice a second. Drop the repetitions.
    let mut last_position = None;
    let pieces = stream::iter([Ok(first)])
        .chain(rest)
        .try_filter(move |piece| {
            let position = is_position(piece).then(|| piece.clone());
            let is_repeated = position.is_some() && position == last_position;
            last_position = position;
            ready(!is_repeated)
        });

    Ok(respond(pieces.map(move |piece| {
        let piece = piece?;
        let mut event = Event::default();
        if let Some(id) = position
            .as_ref()
            .and_then(|position| format_id(&piece.get_field(position)))
        {
            event = event.id(id);
        }
        // Such an event has data too, because many clients expect that.
        if is_position(&piece) {
            event = event.event("position");
        }
        Ok(event.data(output::to_json(&piece).to_string()))
    })))
}

/// Whether a response only advances the client's position.
fn is_position(piece: &DynamicMessage) -> bool {
    !piece
        .fields()
        .any(|(field, _)| field.is_list() || field.name() == "is_whole")
}

/// `Revision` and `EventPosition` both consist of an incarnation and a number.
fn format_id(position: &Proto) -> Option<String> {
    let part = |number| position.as_message()?.get_field_by_number(number);
    Some(format!("{}-{}", part(1)?.as_u32()?, part(2)?.as_u64()?))
}

fn parse_id(after: &FieldDescriptor, id: &str) -> Option<Proto> {
    let (incarnation, number) = id.split_once('-')?;
    let mut position = DynamicMessage::new(after.kind().as_message()?.clone());
    position.set_field_by_number(1, Proto::U32(incarnation.parse().ok()?));
    position.set_field_by_number(2, Proto::U64(number.parse().ok()?));
    Some(Proto::Message(position))
}

fn respond(events: impl Stream<Item = Result<Event, Problem>> + 'static) -> Response {
    let events = SendWrapper::new(
        events.map(|event| Ok::<_, Infallible>(event.unwrap_or_else(problem_event))),
    );

    // Without this header, nginx holds events back.
    let response = (
        [("x-accel-buffering", "no")],
        Sse::new(events).keep_alive(KeepAlive::new()),
    )
        .into_response();

    // Some clients raise an empty event for the blank line after a keepalive comment.
    response.map(|body| Body::from_stream(body.into_data_stream().map_ok(trim_keepalive)))
}

fn problem_event(problem: Problem) -> Event {
    Event::default()
        .event("problem")
        .data(problem.into_json().to_string())
}

fn trim_keepalive(bytes: Bytes) -> Bytes {
    if bytes == ":\n\n" {
        bytes.slice(..2)
    } else {
        bytes
    }
}

/// Sends what `leasehold trace` prints, and like it follows the leader.
pub(super) async fn trace(
    _: MethodDescriptor,
    call: Call,
    request: DynamicMessage,
) -> Result<Response, Problem> {
    let v1::TraceRequest { client, span_ms } = request.transcode_to().map_err(Problem::internal)?;
    let client = TracedClient::try_from(&client.unwrap_or_default()).map_err(|_| {
        Problem::invalid("select a client with `duid`, `link_layer`, `peer` or `line`")
    })?;

    let (mut sender, lines) = futures::channel::mpsc::channel(16);
    let tracing = async move {
        let send = async |line: &Line| {
            let is_message = matches!(line, Line::Event(_));
            let data =
                json!({ "is_message": is_message, "text": text::block(line), "record": line });
            sender
                .send(Ok(Event::default().data(data.to_string())))
                .await
                .map_err(Failure::other)
        };

        let span = Duration::from_millis(span_ms);
        if let Err(failure) = each_line(&call.access.for_streams(), Some(client), span, send).await
        {
            let _ = sender.send(Err(Problem::from(failure))).await;
        }
        stream::empty()
    };

    // The body drives the trace, which therefore ends when the client disconnects.
    let mut events = stream::select(lines, tracing.flatten_stream()).boxed_local();
    let first = events.try_next().await?;
    Ok(respond(stream::iter(first.map(Ok)).chain(events)))
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct BackupQuery {
    /// If true, the backup includes the lease history.
    history: bool,
    /// If true, the node does not check that it has every committed change.
    stale: bool,
}

/// A failure aborts the response, so a truncated file does not look complete.
pub(super) async fn backup(call: Call) -> Result<Response, Problem> {
    let BackupQuery { history, stale } = call.query()?;
    let status = call
        .access
        .call(async |mut store| store.status(v1::StatusRequest { stale }).await)
        .await?;

    let request = v1::BackupRequest {
        at_least_index: if stale { 0 } else { status.applied_index },
        history,
    };
    let pieces = call
        .access
        .for_streams()
        .call(async |mut store| store.backup(request).await)
        .await?;

    let headers = [
        (header::CONTENT_TYPE, BYTES),
        (
            header::CONTENT_DISPOSITION,
            "attachment; filename=leasehold.backup",
        ),
    ];
    let body = Body::from_stream(pieces.map_ok(|piece| piece.octets));
    Ok((headers, body).into_response())
}
