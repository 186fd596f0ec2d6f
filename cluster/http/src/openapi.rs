//! Generates the OpenAPI 3.1 document from the route table.

use std::collections::BTreeSet;

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use crate::problem::{self, Problem};
use crate::route::{QueryParameter, Route, path_parameter};

pub(crate) fn document(routes: &[Route]) -> Value {
    let mut settings = SchemaSettings::draft2020_12().for_serialize();
    settings.definitions_path = "/components/schemas".into();
    let mut generator = settings.into_generator();

    let mut paths = json!({});
    for route in routes {
        paths[route.path][route.method.to_lowercase()] = operation(route, &mut generator);
    }

    let tags = BTreeSet::from_iter(routes.iter().map(|route| words(route)[0]));
    let tag = |name| json!({ "name": name, "description": format!("The routes that start with `/v1/{name}`.") });
    let problem = json!({ problem::MEDIA_TYPE: { "schema": Problem::schema() } });
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Leasehold",
            "description": "The HTTP API of a Leasehold DHCPv6 cluster. Any store node accepts any request.",
            "version": env!("CARGO_PKG_VERSION"),
            "license": { "name": env!("CARGO_PKG_LICENSE"), "identifier": env!("CARGO_PKG_LICENSE") },
        },
        // Relative to this document, so that it also holds behind a proxy that adds a path.
        "servers": [{ "url": "..", "description": "The store node that serves this document." }],
        "tags": Vec::from_iter(tags.into_iter().map(tag)),
        "security": [{ "token": [] }, { "certificate": [] }],
        "paths": paths,
        "components": {
            "schemas": response_schemas(generator),
            "responses": { "Problem": { "description": "An error (RFC 9457).", "content": problem } },
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer" },
                "certificate": { "type": "mutualTLS" },
            },
        },
    })
}

/// A type's example is a request, which omits fields that every response has.
fn response_schemas(mut generator: SchemaGenerator) -> Value {
    let mut schemas = generator.take_definitions(true);
    for schema in schemas.values_mut().filter_map(Value::as_object_mut) {
        schema.remove("examples");
    }
    schemas.into()
}

/// The words of a route's path, without `v1`.
fn words(route: &Route) -> Vec<&'static str> {
    let words = route
        .path
        .split(['/', '{', '}', '-', '.'])
        .filter(|word| !word.is_empty());
    words.skip_while(|word| *word == "v1").collect()
}

fn operation(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let words = words(route);
    let content = route
        .responses
        .iter()
        .map(|(media, schema)| (*media, json!({ "schema": schema(generator) })));
    let success = if route.responses.is_empty() {
        "204"
    } else {
        "200"
    };
    let problem = json!({ "$ref": "#/components/responses/Problem" });

    let mut operation = json!({
        "operationId": format!("{}_{}", route.method.to_lowercase(), words.join("_")),
        "tags": [words.first()],
        "summary": route.summary.split_inclusive(". ").next().map(str::trim),
        "description": route.summary,
        "x-rpcs": route.rpcs,
        "parameters": parameters(route),
        "responses": {
            success: { "description": "Success.", "content": Value::from_iter(content) },
            "4XX": problem,
            "5XX": problem,
        },
    });

    if !route.requests.is_empty() {
        let content = route
            .requests
            .iter()
            .map(|(media, schema)| (*media, json!({ "schema": schema })));
        operation["requestBody"] =
            json!({ "required": route.method == "PUT", "content": Value::from_iter(content) });
    }
    operation
}

fn parameters(route: &Route) -> Vec<Value> {
    let text = json!({ "type": "string" });
    let path = path_parameter(route.path)
        .map(|name| json!({ "name": name, "in": "path", "required": true, "schema": text }));
    let query = route.query.iter().map(query_parameter);
    let headers = route.headers.iter().map(|(name, description)| {
        json!({ "name": name, "in": "header", "description": description, "schema": text })
    });
    path.into_iter().chain(query).chain(headers).collect()
}

fn query_parameter(parameter: &QueryParameter) -> Value {
    let mut schema = parameter.schema.as_object().cloned().unwrap_or_default();
    let description = schema.remove("description").unwrap_or(json!(""));

    // A query cannot express null.
    if let Some(types) = schema.get_mut("type").filter(|types| types.is_array()) {
        *types = types[0].take();
    }
    if let Some(Value::Array(values)) = schema.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }

    // Generated clients send defaults, and an empty parameter is refused.
    schema.retain(|_, value| !value.is_null() && value != "");

    json!({
        "name": parameter.name,
        "in": "query",
        "required": parameter.is_required,
        "description": description,
        "schema": schema,
    })
}
