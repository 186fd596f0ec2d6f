//! Reads and changes single host reservations.

use axum::Json;
use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::response::IntoResponse;
use leasehold_client::StoreAccess;
use leasehold_client::hosts::waits::{self, after_change};
use leasehold_client::hosts::{host_warnings, notation, resources, set_value};
use leasehold_client::model::HostReservation;
use leasehold_client::selectors::parse_mac;
use leasehold_common::bytes::hex;
use leasehold_config::HostNotation;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::{self, HostRefusal};
use leasehold_proto_grpc::text::{self, Decoded};
use prost::Message;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::leases::parameter;
use crate::call::{self, Call, Page, Stale};
use crate::conditions;
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/hosts",
            "Lists host reservations, those of the network file first.",
            list,
        )
        .calls(&["Admin/ListHosts"])
        .query::<Filter>()
        .query::<Paging>()
        .returns::<Page<HostReservation>>(),
        Route::new("GET /v1/hosts/{name}", "Returns a host reservation.", get)
            .calls(&["Admin/ListHosts"])
            .query::<Stale>()
            .conditional()
            .returns::<HostReservation>(),
        Route::new(
            "PUT /v1/hosts/{name}",
            "Creates or replaces a host reservation.",
            put,
        )
        .calls(&["Admin/PutHosts"])
        .query::<PutQuery>()
        .body::<HostReservation>()
        .body_max(64 << 10)
        .conditional()
        .returns::<HostOutcome>(),
        Route::new(
            "DELETE /v1/hosts/{name}",
            "Removes a host reservation.",
            delete,
        )
        .calls(&["Admin/RemoveHosts"])
        .conditional()
        .returns::<HostOutcome>(),
    ]
}

/// Reads the answer to a lookup.
pub fn read_host(body: &[u8], definitions: &[v1::OptionDefinition]) -> Result<v1::Host, String> {
    let text = text::decode(body)
        .and_then(Decoded::exact)
        .map_err(|error| format!("the body is not a JSON object ({error})"))?;
    let body = text.as_bytes();

    // PHP encodes an empty object as an empty list.
    if serde_json::from_slice::<[Value; 0]>(body).is_ok() {
        return Ok(v1::Host::default());
    }

    let mut fields: serde_json::Map<String, Value> =
        serde_json::from_slice(body).map_err(|error| {
            format!(
                "the body is not a JSON object ({error}); send {{}} for the link's ordinary pools"
            )
        })?;

    // Database rows have nulls, and lifetimes in seconds.
    fields.retain(|_, value| !value.is_null() && !value.as_array().is_some_and(Vec::is_empty));
    for (key, value) in &mut fields {
        let secs = value.as_f64().or_else(|| value.as_str()?.parse().ok());
        if let Some(secs) = secs.filter(|_| key.ends_with("_lifetime")) {
            *value = format!("{}s", secs.floor()).into();
        }
    }

    let host: HostReservation = call::parse_json(Value::from(fields).to_string().as_bytes())?;
    let name = host.name.clone().unwrap_or_default();
    let mut notation = HostNotation::new(if host.options.is_null() {
        &[]
    } else {
        definitions
    });
    to_wire(host, &mut notation, &name)
}

fn to_wire(
    mut given: HostReservation,
    notation: &mut HostNotation,
    name: &str,
) -> Result<v1::Host, String> {
    if given.name.as_ref().is_some_and(|own| own != name) {
        return Err(
            "name: differs from the path; to rename a host, remove it and add it again".to_owned(),
        );
    }
    if given.mac.is_some() && !given.macs.is_empty() {
        return Err("mac: cannot be combined with `macs`; keep only one".to_owned());
    }

    given.macs.extend(given.mac.take());
    if matches!(
        given.options,
        Value::Array(_) | Value::Number(_) | Value::Bool(_)
    ) {
        return Err(
            r#"options: expected an object such as {"dns_servers": ["2001:db8::53"]}"#.to_owned(),
        );
    }

    let mut host = v1::Host {
        name: name.to_owned(),
        ..Default::default()
    };
    for (key, value) in json!(given).as_object().into_iter().flatten() {
        match key.as_str() {
            // Responses have these keys, but they are not settings.
            "resolved" | "source" | "client" | "state" => {}
            "inventory" => host.inventory = given.inventory.clone().unwrap_or_default(),
            "macs" => set_value(notation, &mut host, "link_layer", value)?,
            _ => set_value(notation, &mut host, key, value)?,
        }
    }
    Ok(host)
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct Filter {
    /// Only reservations that overlap this address or prefix.
    address: Option<String>,
    /// Only reservations on this link.
    link: Option<String>,
    /// Only reservations for this MAC address, in any common notation, or whose lease it holds.
    mac: Option<String>,
    /// Only reservations from these sources, separated by commas: `file`, `store`, or `lookup` for answers.
    source: Option<String>,
    stale: bool,
}

#[derive(Deserialize, JsonSchema)]
struct Paging {
    #[schemars(range(min = 1, max = call::LIMIT_MAX))]
    limit: Option<u32>,
    cursor: Option<String>,
}

fn parse_sources(list: &str) -> Result<Vec<String>, Problem> {
    let mut sources = Vec::new();
    for source in list.split_terminator(',') {
        if !v1::HostInfo::SOURCES.contains(&source) {
            return Err(Problem::invalid(
                "source: expected `file`, `store` or `lookup`, or several with commas",
            ));
        }
        sources.push(source.to_owned());
    }
    Ok(sources)
}

/// The request for the first page of the hosts that the [`Filter`] selects.
pub(super) fn selection(call: &Call) -> Result<v1::ListHostsRequest, Problem> {
    let Filter {
        address,
        link,
        mac,
        source,
        stale,
    } = call.query()?;
    let at = parameter("address", address, |text| {
        text.parse::<Prefix>().map_err(|why| why.to_string())
    })?;
    let mac = parameter("mac", mac, parse_mac)?;

    Ok(v1::ListHostsRequest {
        stale,
        at: at.map(Into::into),
        from: Some(v1::HostsPosition::default()),
        link: link.unwrap_or_default(),
        mac: mac.map(|mac| mac.0).unwrap_or_default(),
        names: Vec::new(),
        sources: parse_sources(source.as_deref().unwrap_or_default())?,
    })
}

async fn list(call: Call) -> Result<impl IntoResponse, Problem> {
    let Paging { limit, cursor } = call.query()?;

    // The store's pages have a fixed size, so a cursor also says how much of one to skip.
    let (of_file, after, mut skip): (u64, String, usize) = match &cursor {
        Some(cursor) => call::position(cursor)?,
        None => (0, String::new(), 0),
    };
    let mut request = v1::ListHostsRequest {
        from: Some(v1::HostsPosition { of_file, after }),
        ..selection(&call)?
    };
    let limit = call::limit(limit)?;

    let mut found = Vec::<v1::HostInfo>::new();
    let mut next_cursor = None;
    while next_cursor.is_none()
        && let Some(from) = request.from.clone()
    {
        let page = call
            .access
            .call(async |mut store| store.list_hosts(request.clone()).await)
            .await?;

        let mut hosts = page
            .hosts
            .into_iter()
            .enumerate()
            .skip(std::mem::take(&mut skip));
        found.extend(
            hosts
                .by_ref()
                .take(limit - found.len())
                .map(|(_, info)| info),
        );

        // If the page has more, continue after the name of the last host, past all those of the
        // network file. Within that file, continue at an offset from the start of this page.
        next_cursor = hosts.next().map(|(at, _)| match found.last() {
            Some(v1::HostInfo {
                host: Some(last),
                in_file: false,
                ..
            }) => call::cursor(&(u32::MAX, &last.name, 0)),
            _ => call::cursor(&(from.of_file, from.after, at)),
        });
        request.from = page.next;
    }

    Ok(Json(Page {
        items: resources(&call.access, request.stale, found).await?,
        next_cursor,
    }))
}

pub(super) async fn find(
    access: &StoreAccess,
    name: &str,
    stale: bool,
) -> Result<Option<v1::HostInfo>, Problem> {
    let request = v1::ListHostsRequest {
        stale,
        names: vec![name.to_owned()],
        ..Default::default()
    };
    let mut response = access
        .call(async |mut store| store.list_hosts(request.clone()).await)
        .await?;
    Ok(response.hosts.pop())
}

fn not_found(name: &str) -> Problem {
    Problem::not_found(format!("there is no host `{name}`"))
}

/// Identifies the settings of a host, which is all that the conditions of a write compare.
fn digest(info: &v1::HostInfo) -> String {
    let settings = v1::HostInfo {
        state: 0,
        ..info.clone()
    };
    hex(&Sha256::digest(settings.encode_to_vec())[..16])
}

fn etag(info: &v1::HostInfo) -> String {
    format!("\"{}-{}\"", digest(info), info.state)
}

async fn get(call: Call) -> Result<impl IntoResponse, Problem> {
    let Stale { stale } = call.query()?;
    let info = find(&call.access, &call.path().to_lowercase(), stale)
        .await?
        .ok_or_else(|| not_found(call.path()))?;

    let headers = [(ETAG, etag(&info))];
    let host = resources(&call.access, stale, vec![info]).await?.pop();
    Ok((headers, Json(host)))
}

fn is_conditional(call: &Call) -> bool {
    call.headers.contains_key(IF_MATCH) || call.headers.contains_key(IF_NONE_MATCH)
}

/// Checks the conditions of a request, and returns the host that met them, for the store to compare when it commits.
async fn expected(call: &Call) -> Result<Option<v1::Host>, Problem> {
    if !is_conditional(call) {
        return Ok(None);
    }

    let name = call.path();
    let current = find(&call.access, name, false).await?;

    let digest = current.as_ref().map(digest);
    let matches = |header| {
        let mut tags = conditions::tags(&call.headers, header).into_iter();
        digest.is_some() && tags.any(|tag| tag == "*" || tag.split('-').next() == digest.as_deref())
    };

    if call.headers.contains_key(IF_MATCH) && !matches(IF_MATCH) {
        return Err(Problem::precondition_failed(format!(
            "host `{name}` has changed since it was read: read it again"
        )));
    }
    if matches(IF_NONE_MATCH) {
        return Err(Problem::precondition_failed(format!(
            "host `{name}` already exists"
        )));
    }
    Ok(current.and_then(|info| info.host))
}

#[derive(Default, Serialize, JsonSchema)]
pub(super) struct HostOutcome {
    changed: bool,
    /// Likely mistakes, and why the change is not yet in effect.
    warnings: Vec<String>,
}

impl HostOutcome {
    pub(super) async fn new(
        access: &StoreAccess,
        mut answer: v1::ChangeHostsAnswer,
    ) -> Result<Self, Problem> {
        let result = answer.results.pop().unwrap_or_default();
        if result.change() == v1::HostChange::Refused {
            let detail = reword(&result.refusal);
            return Err(match result.cause() {
                HostRefusal::Invalid => Problem::invalid(detail),
                HostRefusal::LeaseLoss => Problem::lease_loss(detail),
                HostRefusal::Modified => Problem::precondition_failed(detail),
                HostRefusal::Unspecified | HostRefusal::Aborted => Problem::refused(detail),
            });
        }

        let waits = after_change(access, answer.waiting).await;
        let warnings = match waits {
            Some(waits) => waits.iter().map(|wait| waits::line(&wait.0)).collect(),
            None => {
                vec!["the change may not be in effect yet; check the state of the host".to_owned()]
            }
        };
        Ok(Self {
            changed: result.change() != v1::HostChange::Unchanged,
            warnings,
        })
    }
}

/// Replaces the names of flags and network file keys with words that suit both this API and the console. This works on
/// text, because the store sends its refusals as text, with the names in the middle of sentences.
pub(super) fn reword(message: &str) -> String {
    message
        .replace(
            "use --allow-lease-loss",
            "allow clients to lose their leases",
        )
        .replace("link_layer", "mac")
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct PutQuery {
    /// Accept that a client loses its lease.
    allow_lease_loss: bool,
}

async fn put(call: Call) -> Result<impl IntoResponse, Problem> {
    let PutQuery { allow_lease_loss } = call.query()?;
    let given = call.json::<HostReservation>()?;
    let mut notation = if given.options.is_null() {
        HostNotation::new(&[])
    } else {
        notation(&call.access, false).await?
    };
    let host =
        to_wire(given, &mut notation, call.path()).map_err(|why| Problem::invalid(reword(&why)))?;

    let request = v1::PutHostsRequest {
        hosts: vec![host.clone()],
        replace: !is_conditional(&call),
        expected: expected(&call).await?,
        refuse_lease_loss: !allow_lease_loss,
        ..Default::default()
    };
    let answer = call
        .access
        .call(async |mut store| store.put_hosts(request.clone()).await)
        .await?;

    let outcome = HostOutcome::new(&call.access, answer).await;
    if outcome.is_err() {
        // Losing a race to create the host is a failed condition too.
        expected(&call).await?;
    }

    let mut outcome = outcome?;
    outcome
        .warnings
        .extend(host_warnings(&call.access, &host).await);
    Ok(Json(outcome))
}

async fn delete(call: Call) -> Result<impl IntoResponse, Problem> {
    let request = v1::RemoveHostsRequest {
        names: vec![call.path().to_owned()],
        expected: expected(&call).await?,
        ..Default::default()
    };
    if is_conditional(&call) && request.expected.is_none() {
        return Err(not_found(call.path()));
    }

    let answer = call
        .access
        .call(async |mut store| store.remove_hosts(request.clone()).await)
        .await?;
    match HostOutcome::new(&call.access, answer).await {
        Err(_) if find(&call.access, call.path(), false).await?.is_none() => {
            Err(not_found(call.path()))
        }
        outcome => outcome.map(Json),
    }
}
