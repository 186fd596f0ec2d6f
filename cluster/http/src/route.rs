//! An entry of the route table. The router and the OpenAPI document are both built from these.

use axum::response::{IntoResponse, Response};
use futures::future::LocalBoxFuture;
use futures::{FutureExt, TryFutureExt};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Value, json};

use crate::call::Call;
use crate::problem::Problem;

pub(crate) const JSON: &str = "application/json";

type Handler =
    Box<dyn Fn(Call) -> LocalBoxFuture<'static, Result<Response, Problem>> + Send + Sync>;
/// Returns a schema, and adds the named schemas that it refers to.
type Describe = Box<dyn Fn(&mut SchemaGenerator) -> Value + Send + Sync>;

pub(crate) struct QueryParameter {
    pub(crate) name: String,
    pub(crate) schema: Value,
    pub(crate) is_required: bool,
}

pub(crate) struct Route {
    pub(crate) method: &'static str,
    /// Has at most one `{parameter}`.
    pub(crate) path: &'static str,
    pub(crate) summary: String,
    pub(crate) handler: Handler,
    pub(crate) rpcs: Vec<&'static str>,
    pub(crate) query: Vec<QueryParameter>,
    /// The request headers that the handler reads, with their descriptions.
    pub(crate) headers: Vec<(&'static str, &'static str)>,
    /// Schemas by media type.
    pub(crate) requests: Vec<(&'static str, Value)>,
    pub(crate) responses: Vec<(&'static str, Describe)>,
    pub(crate) body_max: usize,
}

impl Route {
    /// `line` is a method and a path, such as `GET /v1/hosts/{name}`.
    pub(crate) fn new<F, R>(
        line: &'static str,
        summary: &str,
        handler: impl Fn(Call) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<R, Problem>> + 'static,
        R: IntoResponse + 'static,
    {
        let handler: Handler =
            Box::new(move |call| handler(call).map_ok(R::into_response).boxed_local());
        let (method, path) = line
            .split_once(' ')
            .expect("a route has a method and a path");

        Self {
            method,
            path,
            summary: summary.to_owned(),
            body_max: 1 << 20,
            handler,
            rpcs: Vec::new(),
            query: Vec::new(),
            headers: Vec::new(),
            requests: Vec::new(),
            responses: Vec::new(),
        }
    }

    /// Names the RPCs behind the route, which determine the role that it needs.
    pub(crate) fn calls(self, rpcs: &[&'static str]) -> Self {
        Self {
            rpcs: rpcs.to_vec(),
            ..self
        }
    }

    pub(crate) fn query<T: JsonSchema>(self) -> Self {
        self.query_schema(&input_schema::<T>())
    }

    /// Adds a query parameter for each property of an object.
    pub(crate) fn query_schema(mut self, object: &Value) -> Self {
        for (name, schema) in object["properties"].as_object().into_iter().flatten() {
            let is_required = object["required"]
                .as_array()
                .is_some_and(|names| names.contains(&json!(name)));
            self.query.push(QueryParameter {
                name: name.clone(),
                schema: schema.clone(),
                is_required,
            });
        }
        self
    }

    pub(crate) fn body<T: JsonSchema>(mut self) -> Self {
        self.requests.push((JSON, input_schema::<T>()));
        self
    }

    pub(crate) fn accepts(mut self, media_type: &'static str) -> Self {
        self.requests
            .push((media_type, json!({ "type": "string" })));
        self
    }

    pub(crate) fn body_max(self, bytes: usize) -> Self {
        Self {
            body_max: bytes,
            ..self
        }
    }

    pub(crate) fn returns<T: JsonSchema>(mut self) -> Self {
        self.responses.push((
            JSON,
            Box::new(|generator| generator.subschema_for::<T>().into()),
        ));
        self
    }

    pub(crate) fn produces(mut self, media_type: &'static str) -> Self {
        self.responses.push((media_type, Box::new(|_| json!({}))));
        self
    }

    /// Declares that a write checks `If-Match` and `If-None-Match`.
    pub(crate) fn conditional(mut self) -> Self {
        if self.method != "GET" {
            self.headers.extend([
                (
                    "If-Match",
                    "The `ETag` of an earlier response. Fails with 412 if the resource has changed.",
                ),
                ("If-None-Match", "With `*`, fails with 412 if the resource exists."),
            ]);
        }
        self
    }
}

/// The name between the braces of a path.
pub(crate) fn path_parameter(path: &str) -> Option<&str> {
    path.split(['{', '}']).nth(1)
}

/// Inlined, because a type may have another schema in responses.
fn input_schema<T: JsonSchema>() -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    settings.into_generator().subschema_for::<T>().into()
}
