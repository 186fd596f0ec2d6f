//! Asks an outside system about one client, over HTTP or RADIUS.

use std::net::Ipv6Addr;
use std::time::Duration;

use data_encoding::HEXLOWER;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::StatusCode;
use leasehold_model::network::Network;
use leasehold_model::options::format_bytes;
use leasehold_model::relay_path;
use leasehold_proto::v1;
use serde_json::{Value, json};

use crate::config::{LookupConfig, LookupTarget};
use crate::error::{Failure, OpenError, within};
use crate::event::colon_hex;
use crate::radius;
use crate::response::Response;
use crate::webhook::{BODY_LEN_MAX, Webhook, failure};

#[derive(Debug)]
pub struct Lookup {
    transport: Transport,
    timeout: Duration,
}

#[derive(Debug)]
enum Transport {
    Http(Box<Webhook>),
    Radius(Box<radius::Client>),
}

impl Lookup {
    /// Reads and checks the lookup's files. It does not connect.
    pub fn open(config: &LookupConfig) -> Result<Self, OpenError> {
        let transport = match &config.target {
            LookupTarget::Http(http) => Webhook::open(http).map(Box::new).map(Transport::Http),
            LookupTarget::Radius(radius) => radius::Client::open(radius, config.timeout)
                .map(Box::new)
                .map(Transport::Radius),
        };
        Ok(Self {
            transport: transport.map_err(|why| OpenError {
                kind: "lookup",
                name: config.name.clone(),
                why,
            })?,
            timeout: config.timeout,
        })
    }

    pub async fn ask(&self, network: &Network, query: &v1::HostQuery) -> Result<Response, Failure> {
        match &self.transport {
            Transport::Http(webhook) => within(self.timeout, post(webhook, query)).await,
            Transport::Radius(client) => radius::authorize(client, network, query).await,
        }
    }
}

async fn post(webhook: &Webhook, query: &v1::HostQuery) -> Result<Response, Failure> {
    let id = getrandom::u64()
        .map_err(|error| Failure::unavailable("cannot get random numbers", error))?;
    let response = webhook
        .query(&format!("lookup-{id:016x}"), payload(query).to_string())
        .await?;

    let status = response.status();
    let body = Limited::new(response.into_body(), BODY_LEN_MAX)
        .collect()
        .await;

    match (status, body) {
        (StatusCode::OK, Ok(body)) => Ok(Response::Json(body.to_bytes().into())),
        (StatusCode::OK, Err(error)) if error.is::<LengthLimitError>() => Ok(Response::Invalid(
            format!("the body exceeds {} KiB", BODY_LEN_MAX >> 10),
        )),
        (StatusCode::OK, Err(error)) => Err(Failure::unavailable("the response broke off", error)),
        (StatusCode::NO_CONTENT, _) => Ok(Response::Host(Box::default())),
        (StatusCode::FORBIDDEN, body) => {
            let message = body.ok().and_then(|body| refusal_message(&body.to_bytes()));
            Ok(Response::Refused(message.unwrap_or_default()))
        }
        (StatusCode::NOT_FOUND, _) => Ok(Response::Unknown),
        _ => Err(failure(status, Duration::ZERO)),
    }
}

/// The field `message` of a JSON body, or a body in plain text. A web server's error page would not help.
fn refusal_message(body: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(body).ok()?.trim();
    match serde_json::from_str::<Value>(text) {
        Ok(json) => Some(json.get("message")?.as_str()?.to_owned()),
        Err(_) => (!text.starts_with(['<', '{'])).then(|| text.to_owned()),
    }
}

/// The body of a request. Field names are stable, and identifiers are written as in a host reservation.
fn payload(query: &v1::HostQuery) -> Value {
    let path = query
        .relay_data()
        .and_then(relay_path::parse)
        .unwrap_or_default();
    let text = |bytes: &[u8]| (!bytes.is_empty()).then(|| format_bytes(bytes));
    let address = |bytes: &[u8]| <[u8; 16]>::try_from(bytes).ok().map(Ipv6Addr::from);
    let remote_id = path.remote_id.split_first_chunk();

    json!({
        "duid": HEXLOWER.encode(&query.duid),
        "mac": (!query.mac.is_empty()).then(|| colon_hex(&query.mac)),
        "link": query.link,
        "relay": address(&path.relay),
        "link_address": address(&path.link_address),
        "interface_id": text(&path.interface_id),
        "remote_id": remote_id.map(|(number, id)| format!("{}:{}", u32::from_be_bytes(*number), format_bytes(id))),
        "subscriber_id": text(&path.subscriber_id),
        "classes": query.classes,
    })
}
