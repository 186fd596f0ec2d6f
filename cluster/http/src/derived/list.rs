//! Gives all lists the same pagination, whether or not their RPC has pages.
//!
//! A cursor holds the sort key of the last item, so it works on any node and while items come and go.

use axum::Json;
use axum::response::{IntoResponse, Response};
use leasehold_client::json::field::{Field, fields};
use leasehold_client::json::{output, schema};
use leasehold_common::bytes::hex;
use leasehold_proto::types::parse_hex;
use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MethodDescriptor, Value as Proto};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::grpc;
use super::rpc::Rpc;
use crate::call::{self, Call, LIMIT_MAX};
use crate::problem::Problem;
use crate::route::{JSON, Route};

#[derive(Deserialize, JsonSchema)]
struct PageQuery {
    /// The maximum number of items. The default is 1,000.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<u32>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
}

impl Rpc {
    /// A route that lists the response's first field. The `key` fields identify an item and, if the RPC has pages,
    /// must agree with their order.
    pub(super) fn list(mut self, key: &'static [&'static str]) -> Route {
        if is_paged_by_name(&self.method) {
            self = self
                .fixed("from_name", Value::Null)
                .fixed("limit", Value::Null);
        }

        let mut members = members(&self.method);
        members[0].name = "items".to_owned();

        let mut route = self.route(move |method, call, request| page(method, call, request, key));
        route.responses.push((
            JSON,
            Box::new(move |generator| {
                let mut schema = schema::response(&members, generator);
                schema["properties"]["next_cursor"] =
                    json!({ "type": ["string", "null"], "description": "Null on the last page." });
                schema
            }),
        ));
        route.query::<PageQuery>()
    }
}

/// Whether the RPC can start at a name, which is the first part of the key.
fn is_paged_by_name(method: &MethodDescriptor) -> bool {
    method.input().get_field_by_name("from_name").is_some()
}

/// The response's fields, without those that the cursor replaces.
fn members(method: &MethodDescriptor) -> Vec<Field> {
    let mut members = fields(&method.output());
    if method.input().get_field_by_name("after").is_some() {
        members.retain(|field| !matches!(&*field.name, "next" | "more"));
    }
    members
}

async fn page(
    method: MethodDescriptor,
    call: Call,
    mut request: DynamicMessage,
    key: &[&str],
) -> Result<Response, Problem> {
    let query: PageQuery = call.query()?;
    let limit = call::limit(query.limit)?;

    // The part of the request that selects the RPC's page, and the last key that was returned from it.
    let mut start = DynamicMessage::new(method.input());
    let mut last = Vec::new();
    if let Some(cursor) = &query.cursor {
        let (name, encoded, position): (String, String, Vec<String>) = call::position(cursor)?;
        // The request for the first page is empty, which `parse_hex` rejects.
        let encoded = match encoded.as_str() {
            "" => Vec::new(),
            digits => parse_hex(digits).ok_or_else(call::invalid_cursor)?,
        };
        if name != method.name() || start.merge(&*encoded).is_err() {
            return Err(call::invalid_cursor());
        }

        if let Some((after, value)) = start.fields().find(|(field, _)| field.name() == "after") {
            request.set_field(&after, value.clone());
        }
        last = position;
    }

    if is_paged_by_name(&method) {
        let name = last.first().cloned().unwrap_or_default();
        request.set_field_by_name("from_name", Proto::String(name));
        // The additional item shows whether there is another page.
        let limit = u32::try_from(limit + 1).unwrap_or(u32::MAX);
        request.set_field_by_name("limit", Proto::U32(limit));
    }

    let (mut response, _) = grpc::send(&call.access, &method, &request).await?;

    // Keep the items that follow the cursor, up to the limit.
    let members = members(&method);
    let items = response
        .get_field_mut(&members[0].proto)
        .as_list_mut()
        .expect("a list comes first");
    items.retain(|item| sort_key(item, key) > last);
    items.sort_by_cached_key(|item| sort_key(item, key));
    let mut has_more = items.len() > limit;
    items.truncate(limit);

    let last_item = items.last().cloned();
    if let Some(item) = &last_item {
        last = sort_key(item, key);
    }

    match method.input().get_field_by_name("after") {
        // The RPC can continue after any item, given its number.
        Some(after) if after.kind() == Kind::Uint64 => {
            if let Some(number) = last_item.and_then(|item| member(&item, "number")) {
                has_more |= response.has_field_by_name("more");
                start.set_field(&after, number);
            }
        }
        // The RPC can only continue after a whole page, so move on once that page is used up.
        Some(after) if !has_more && response.has_field_by_name("next") => {
            start.set_field(
                &after,
                response.take_field_by_name("next").expect("it is set"),
            );
            has_more = true;
            last = Vec::new();
        }
        _ => {}
    }

    let mut all = output::to_json(&response);
    let mut page = Value::from_iter(
        members[1..]
            .iter()
            .map(|field| (&field.name, all[&field.name].take())),
    );
    page["items"] = all[&members[0].name].take();
    if has_more {
        page["next_cursor"] =
            call::cursor(&(method.name(), hex(&start.encode_to_vec()), last)).into();
    } else {
        page["next_cursor"] = Value::Null;
    }
    Ok(Json(page).into_response())
}

/// Follows a path such as `registration.address`.
fn member(item: &Proto, path: &str) -> Option<Proto> {
    let item = item.as_message()?;
    match path.split_once('.') {
        Some((first, rest)) => member(item.get_field_by_name(first)?.as_ref(), rest),
        None => Some(item.get_field_by_name(path)?.into_owned()),
    }
}

fn sort_key(item: &Proto, key: &[&str]) -> Vec<String> {
    key.iter().map(|path| sort_text(item, path)).collect()
}

/// One part of a sort key. Numbers are padded, so that their text sorts as they do.
fn sort_text(item: &Proto, path: &str) -> String {
    match member(item, path).expect("the key names fields of the item") {
        Proto::U64(number) => format!("{number:016x}"),
        Proto::U32(number) => format!("{number:08x}"),
        Proto::Bytes(bytes) => hex(&bytes),
        Proto::Message(message) => hex(&message.encode_to_vec()),
        other => other.as_str().unwrap_or_default().to_owned(),
    }
}
