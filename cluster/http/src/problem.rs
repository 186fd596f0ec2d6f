//! Errors as problem details (RFC 9457).

use std::fmt::Display;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use leasehold_client::AdminError;
use leasehold_common::exit::{ExitKind, Failure};
use serde::Serialize;
use serde_json::{Value, json};
use tonic::Code;

pub(crate) const MEDIA_TYPE: &str = "application/problem+json";
/// In characters. A message may quote input of any length.
const DETAIL_MAX: usize = 16_000;

#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    /// Stable between releases, unlike `detail`.
    pub(crate) code: &'static str,
    pub(crate) detail: String,
    members: Vec<(&'static str, Value)>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, code: &'static str, detail: impl Display) -> Self {
        Self {
            status,
            code,
            detail: detail.to_string().chars().take(DETAIL_MAX).collect(),
            members: Vec::new(),
        }
    }

    pub(crate) fn invalid(detail: impl Display) -> Self {
        Self::from_code(Code::InvalidArgument, detail)
    }

    pub(crate) fn not_found(detail: impl Display) -> Self {
        Self::from_code(Code::NotFound, detail)
    }

    pub(crate) fn refused(detail: impl Display) -> Self {
        Self::from_code(Code::FailedPrecondition, detail)
    }

    pub(crate) fn internal(detail: impl Display) -> Self {
        Self::from_code(Code::Internal, detail)
    }

    pub(crate) fn precondition_failed(detail: impl Display) -> Self {
        Self::new(
            StatusCode::PRECONDITION_FAILED,
            "precondition_failed",
            detail,
        )
    }

    /// Takes the place of the command line's confirmation prompt.
    pub(crate) fn unconfirmed(risk: impl Display) -> Self {
        let risk = risk.to_string();
        let detail = format!(
            "{}. To continue, repeat the request with confirm=true.",
            risk.trim_end_matches('.')
        );
        Self::new(StatusCode::CONFLICT, "confirmation_required", detail)
    }

    /// The console shows `detail` beside a checkbox, so only `hint` names the parameter.
    pub(crate) fn lease_loss(detail: impl Display) -> Self {
        Self::new(StatusCode::CONFLICT, "lease_loss", detail).with(
            "hint",
            "to continue, repeat the request with allow_lease_loss=true",
        )
    }

    pub(crate) fn from_code(code: Code, detail: impl Display) -> Self {
        let (status, code) = match code {
            Code::InvalidArgument => (StatusCode::BAD_REQUEST, "invalid_argument"),
            Code::Unauthenticated => (StatusCode::UNAUTHORIZED, "unauthenticated"),
            Code::PermissionDenied => (StatusCode::FORBIDDEN, "permission_denied"),
            Code::NotFound => (StatusCode::NOT_FOUND, "not_found"),
            Code::FailedPrecondition | Code::Aborted | Code::AlreadyExists => {
                (StatusCode::CONFLICT, "refused")
            }
            Code::OutOfRange => (StatusCode::GONE, "gone"),
            Code::ResourceExhausted => (StatusCode::TOO_MANY_REQUESTS, "too_many_requests"),
            Code::Unimplemented => (StatusCode::NOT_IMPLEMENTED, "unimplemented"),
            Code::Unavailable | Code::Cancelled | Code::Unknown => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
            }
            Code::DeadlineExceeded => (StatusCode::GATEWAY_TIMEOUT, "outcome_unknown"),
            Code::Ok | Code::Internal | Code::DataLoss => {
                (StatusCode::INTERNAL_SERVER_ERROR, "internal")
            }
        };
        Self::new(status, code, detail)
    }

    /// Adds an extension member.
    pub(crate) fn with(mut self, name: &'static str, value: impl Serialize) -> Self {
        self.members.push((name, json!(value)));
        self
    }

    pub(crate) fn into_json(self) -> Value {
        let standard = [
            ("type", json!("about:blank")),
            ("title", json!(self.status.canonical_reason())),
            ("status", json!(self.status.as_u16())),
            ("code", json!(self.code)),
            ("detail", json!(self.detail)),
        ];
        standard.into_iter().chain(self.members).collect()
    }

    pub(crate) fn schema() -> Value {
        json!({
            "type": "object",
            "required": ["type", "title", "status", "code", "detail"],
            "properties": {
                "type": { "type": "string" },
                "title": { "type": "string" },
                "status": { "type": "integer" },
                "code": { "type": "string", "description": "The kind of error. Stable between releases." },
                "detail": { "type": "string", "description": "What is wrong and what to do." },
                "hint": { "type": "string", "description": "How to do that in this API." },
            },
        })
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let advice = match self.status {
            StatusCode::UNAUTHORIZED => Some((header::WWW_AUTHENTICATE, "Bearer")),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                Some((header::RETRY_AFTER, "1"))
            }
            _ => None,
        };

        let mut response = (self.status, format!("{}\n", self.into_json())).into_response();
        let headers = response.headers_mut();
        if let Some((name, value)) = advice {
            headers.insert(name, HeaderValue::from_static(value));
        }
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        response
    }
}

impl From<tonic::Status> for Problem {
    fn from(status: tonic::Status) -> Self {
        Self::from_code(status.code(), status.message())
    }
}

impl From<AdminError> for Problem {
    fn from(error: AdminError) -> Self {
        Self::from_code(error.code(), error)
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        match (failure.code, failure.kind) {
            (Some(code), _) => Self::from_code(code.into(), failure),
            (None, ExitKind::Usage | ExitKind::Configuration) => Self::invalid(failure),
            (None, ExitKind::Unreachable) => Self::from_code(Code::Unavailable, failure),
            (None, _) => Self::refused(failure),
        }
    }
}
