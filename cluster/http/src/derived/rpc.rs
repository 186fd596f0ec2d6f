//! Binds an RPC's request fields to the path, query and body of a route.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::response::{IntoResponse, Response};
use leasehold_client::json::field::{Field, Form, fields};
use leasehold_client::json::{output, schema};
use prost_reflect::{DynamicMessage, FieldDescriptor, MethodDescriptor};
use serde_json::{Map, Value, json};

use super::{grpc, input};
use crate::call::Call;
use crate::problem::Problem;
use crate::route::{JSON, Route, path_parameter};

type Parser = fn(&str) -> Result<String, String>;
pub(super) type Query = BTreeMap<String, String>;

#[derive(Clone, Copy, PartialEq)]
enum Source {
    Path,
    Query,
    Body,
    /// The caller cannot set the field.
    Fixed,
}

struct Parameter {
    field: Field,
    /// The fields of a nested message are given like the request's own.
    parent: Option<FieldDescriptor>,
    source: Source,
    default: Value,
    parser: Option<Parser>,
}

pub(super) struct Rpc {
    line: &'static str,
    name: &'static str,
    pub(super) method: MethodDescriptor,
    summary: String,
    parameters: Vec<Parameter>,
    /// Why the caller must confirm the request.
    risk: Option<&'static str>,
    rewrite: fn(&mut Query),
}

/// The path's parameter sets the request's first field. A POST takes the others in its body, except for `dry_run`.
pub(super) fn rpc(line: &'static str, name: &'static str) -> Rpc {
    let method = grpc::method(name).expect("the route table names existing RPCs");

    let mut parameters = Vec::new();
    for (at, field) in fields(&method.input()).into_iter().enumerate() {
        let source = match &*field.name {
            // A cursor or `Last-Event-ID` takes its place.
            "after" if field.form != Form::Number => continue,
            _ if at == 0 && path_parameter(line).is_some() => Source::Path,
            name if line.starts_with("POST") && name != "dry_run" => Source::Body,
            _ => Source::Query,
        };

        let (parent, members) = match &field.form {
            Form::Message(inner) if !field.proto.is_list() => (Some(field.proto), fields(inner)),
            _ => (None, vec![field]),
        };
        for field in members {
            parameters.push(Parameter {
                field,
                parent: parent.clone(),
                source,
                default: Value::Null,
                parser: None,
            });
        }
    }

    Rpc {
        line,
        name,
        summary: schema::comment(&method.parent_file(), method.path()),
        method,
        parameters,
        risk: None,
        rewrite: |_| {},
    }
}

impl Rpc {
    /// Replaces the RPC's comment.
    pub(super) fn summary(self, text: &str) -> Self {
        Self {
            summary: text.to_owned(),
            ..self
        }
    }

    /// Requires `confirm=true`, except in a dry run.
    pub(super) fn confirm(self, risk: &'static str) -> Self {
        Self {
            risk: Some(risk),
            ..self
        }
    }

    /// Changes the query before it is read.
    pub(super) fn rewrite_query(self, rewrite: fn(&mut Query)) -> Self {
        Self { rewrite, ..self }
    }

    /// Gives a field a default.
    pub(super) fn or(mut self, name: &str, default: impl Into<Value>) -> Self {
        self.parameter(name).default = default.into();
        self
    }

    /// Gives a field a value that the caller cannot change.
    pub(super) fn fixed(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.parameter(name).source = Source::Fixed;
        self.or(name, value)
    }

    /// Checks a text field before it is sent.
    pub(super) fn parse(mut self, name: &str, parser: Parser) -> Self {
        self.parameter(name).parser = Some(parser);
        self
    }

    fn parameter(&mut self, name: &str) -> &mut Parameter {
        self.parameters
            .iter_mut()
            .find(|known| known.field.name == name)
            .expect("a field of the request")
    }

    fn given_in(&self, source: Source) -> impl Iterator<Item = &Parameter> {
        self.parameters
            .iter()
            .filter(move |parameter| parameter.source == source)
    }

    fn schema(&self, source: Source) -> Value {
        let mut schema = schema::request(self.given_in(source).map(|parameter| &parameter.field));
        for parameter in self.given_in(source) {
            if !parameter.default.is_null() {
                schema["properties"][&parameter.field.name]["default"] = parameter.default.clone();
            }
        }
        schema
    }

    /// A route that answers with the RPC's response.
    pub(super) fn unary(self) -> Route {
        let members = fields(&self.method.output());
        let mut route = self.route(async |method, call, request| {
            let (response, _) = grpc::send(&call.access, &method, &request).await?;
            Ok(Json(output::to_json(&response)).into_response())
        });
        route.responses.push((
            JSON,
            Box::new(move |generator| schema::response(&members, generator)),
        ));
        route
    }

    /// A route that builds the request and passes it to `respond`.
    pub(super) fn route<F: Future<Output = Result<Response, Problem>> + 'static>(
        self,
        respond: impl Fn(MethodDescriptor, Call, DynamicMessage) -> F + Send + Sync + 'static,
    ) -> Route {
        let this = Arc::new(self);
        let rpc = Arc::clone(&this);
        let mut route = Route::new(this.line, &this.summary, move |call| {
            let response = rpc
                .request(&call)
                .map(|request| respond(rpc.method.clone(), call, request));
            async move { response?.await }
        });

        let mut query = this.schema(Source::Query);
        if let Some(risk) = this.risk {
            let description = format!("Must be true to make the change. {risk}");
            query["properties"]["confirm"] =
                json!({ "type": "boolean", "description": description });
        }

        if this.given_in(Source::Body).next().is_some() {
            route.requests.push((JSON, this.schema(Source::Body)));
        }
        route.query_schema(&query).calls(&[this.name])
    }

    fn request(&self, call: &Call) -> Result<DynamicMessage, Problem> {
        let mut query: Query = call.query()?;
        (self.rewrite)(&mut query);

        let known = Vec::from_iter(
            self.given_in(Source::Body)
                .map(|parameter| &*parameter.field.name),
        );
        let mut body = if known.is_empty() {
            Map::new()
        } else {
            call.json()?
        };
        if let Some(name) = body.keys().find(|name| !known.contains(&name.as_str())) {
            return Err(Problem::invalid(input::unknown_field(name, &known)));
        }

        let mut request = DynamicMessage::new(self.method.input());
        for Parameter {
            field,
            parent,
            source,
            default,
            parser,
        } in &self.parameters
        {
            let given = match source {
                Source::Path => Some(call.path().into()),
                Source::Query => query
                    .get(&field.name)
                    .map(|text| query_value(&field.form, text)),
                Source::Body => body.remove(&field.name).filter(|value| !value.is_null()),
                Source::Fixed => None,
            };

            // A default alone does not create a nested message.
            if given.is_none()
                && parent
                    .as_ref()
                    .is_some_and(|parent| !request.has_field(parent))
            {
                continue;
            }

            let mut value = given.unwrap_or_else(|| default.clone());
            if let (Some(parse), Value::String(text)) = (parser, &mut value) {
                *text = parse(text)
                    .map_err(|why| Problem::invalid(format!("`{}`: {why}", field.name)))?;
            }

            let target = match parent {
                Some(parent) => request
                    .get_field_mut(parent)
                    .as_message_mut()
                    .expect("a nested message"),
                None => &mut request,
            };
            input::set(target, field, &value).map_err(Problem::invalid)?;
        }

        let is_confirmed: bool = match query.get("confirm") {
            Some(text) => text
                .parse()
                .map_err(|_| Problem::invalid("`confirm`: expected true or false"))?,
            None => false,
        };
        match self.risk {
            Some(risk) if !is_confirmed && !request.has_field_by_name("dry_run") => {
                Err(Problem::unconfirmed(risk))
            }
            _ => Ok(request),
        }
    }
}

/// The JSON value of a query parameter. Text that does not parse stays a string, which `input::set` then refuses with
/// a message that names the field.
fn query_value(form: &Form, text: &str) -> Value {
    match form {
        Form::Bool | Form::Number if text != "null" => text.parse().unwrap_or(json!(text)),
        _ => json!(text),
    }
}
