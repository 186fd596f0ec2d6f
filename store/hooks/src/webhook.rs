//! Posts events and queries, signed as the Standard Webhooks specification describes.

use std::error::Error;
use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

use data_encoding::{BASE64, BASE64_NOPAD};
use hmac::{Hmac, KeyInit, Mac};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode, header};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::GaiResolver;
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use sha2::Sha256;
use tower::util::MapErr;

use crate::config::{Url, WebhookConfig};
use crate::error::{Failure, FailureKind};
use crate::event::Event;
use crate::files::read_secret;
use crate::tls;

const SECRETS_MAX: usize = 4;
pub(crate) const BODY_LEN_MAX: usize = 64 << 10;
/// The body of a response to an event is read only so that the connection can be reused.
const BODY_WAIT: Duration = Duration::from_millis(200);
/// Limits how long one wrong header can stop a hook.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// The system's resolver, with an error that [`explain`] can tell from other failures to connect.
type Resolver = MapErr<GaiResolver, fn(io::Error) -> ResolveError>;

/// Has no `source`, so that it is the root cause.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct ResolveError(io::Error);

pub(crate) struct Webhook {
    url: Url,
    secrets: Vec<Hmac<Sha256>>,
    client: Client<HttpsConnector<HttpConnector<Resolver>>, String>,
    /// Opens a new connection for each request.
    unpooled: Client<HttpsConnector<HttpConnector<Resolver>>, String>,
}

impl Webhook {
    pub(crate) fn open(config: &WebhookConfig) -> Result<Self, String> {
        let resolver = Resolver::new(GaiResolver::new(), ResolveError);
        let mut tcp = HttpConnector::new_with_resolver(resolver);
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls::client_config(config)?)
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);

        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .build(connector.clone());
        let unpooled = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(0)
            .build(connector);

        Ok(Self {
            url: config.url.clone(),
            secrets: read_secrets(&config.secret_file)?,
            client,
            unpooled,
        })
    }

    /// Posts a request that is safe to repeat.
    pub(crate) async fn query(
        &self,
        id: &str,
        body: String,
    ) -> Result<Response<Incoming>, Failure> {
        let response = match self.client.request(self.request(id, body.clone())?).await {
            // The server may have closed an idle connection just as it was reused, and the other idle ones too.
            Err(error) if !error.is_connect() => {
                self.unpooled.request(self.request(id, body)?).await
            }
            response => response,
        };
        response.map_err(|error| explain(&error))
    }

    fn request(&self, id: &str, body: String) -> Result<Request<String>, Failure> {
        let now = jiff::Timestamp::now().as_second();
        Request::post(&self.url.0)
            .header(header::CONTENT_TYPE, "application/json")
            .header(
                header::USER_AGENT,
                concat!("leasehold/", env!("CARGO_PKG_VERSION")),
            )
            .header("webhook-id", id)
            .header("webhook-timestamp", now)
            .header("webhook-signature", self.sign(id, now, &body))
            .body(body)
            .map_err(|error| Failure::unavailable("cannot build the request", error))
    }

    pub(crate) async fn deliver(&self, event: &Event) -> Result<(), Failure> {
        let request = self.request(&event.id, event.payload().to_string())?;
        let response = self
            .client
            .request(request)
            .await
            .map_err(|error| explain(&error))?;

        let status = response.status();
        let header = response
            .headers()
            .get(header::RETRY_AFTER)
            .and_then(|value| value.to_str().ok());
        let delay = header.and_then(|text| retry_after(text, jiff::Timestamp::now()));

        let _ = tokio::time::timeout(
            BODY_WAIT,
            Limited::new(response.into_body(), BODY_LEN_MAX).collect(),
        )
        .await;

        if status.is_success() {
            Ok(())
        } else {
            Err(failure(status, delay.unwrap_or_default()))
        }
    }

    pub(crate) fn sign(&self, id: &str, timestamp: i64, body: &str) -> String {
        let signed = format!("{id}.{timestamp}.{body}");
        let tags = self
            .secrets
            .iter()
            .map(|secret| secret.clone().chain_update(&signed).finalize());
        tags.map(|tag| format!("v1,{}", BASE64.encode(&tag.into_bytes())))
            .collect::<Vec<_>>()
            .join(" ")
    }
}

impl fmt::Debug for Webhook {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Webhook").finish_non_exhaustive()
    }
}

pub(crate) fn failure(status: StatusCode, retry_after: Duration) -> Failure {
    let remedy = if status.is_redirection() {
        "; redirects are not followed, so correct `url`"
    } else {
        ""
    };
    let kind = match status.as_u16() {
        422 => FailureKind::Rejected,
        429 | 503 => FailureKind::Busy(retry_after),
        // These client errors usually mean a wrong URL or secret, and the events should survive until that is fixed.
        300..=399 | 401 | 403..=405 | 408 | 410 | 502 | 504 => FailureKind::Unavailable,
        _ => FailureKind::Failed,
    };
    Failure {
        reason: format!("HTTP {status}{remedy}"),
        detail: String::new(),
        kind,
    }
}

/// Reads `Retry-After`, which is a number of seconds or a date (RFC 9110 §10.2.3).
pub(crate) fn retry_after(text: &str, now: jiff::Timestamp) -> Option<Duration> {
    let delay = if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        Duration::from_secs(text.parse().unwrap_or(u64::MAX))
    } else {
        now.duration_until(jiff::fmt::rfc2822::parse(text).ok()?.timestamp())
            .try_into()
            .ok()?
    };
    Some(delay.min(RETRY_AFTER_MAX))
}

/// The reason never names the server, although the detail may.
fn explain(error: &legacy::Error) -> Failure {
    // Find the root cause.
    let mut cause: &(dyn Error + 'static) = error;
    loop {
        // `io::Error::source` skips the error that it wraps.
        let wrapped = cause
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        match (wrapped, cause.source()) {
            (Some(wrapped), _) => cause = wrapped,
            (None, Some(source)) => cause = source,
            (None, None) => break,
        }
    }

    let reason = match (
        cause.downcast_ref::<rustls::Error>(),
        cause.downcast_ref::<io::Error>(),
    ) {
        (Some(cause), _) => format!("TLS: {}", tls::explain(cause)),
        (_, Some(cause)) if cause.raw_os_error().is_some() => cause.kind().to_string(),
        _ if !error.is_connect() => "no valid HTTP response".to_owned(),
        _ if cause.is::<ResolveError>() => "the host name cannot be resolved".to_owned(),
        _ => "the server closed the connection during the TLS handshake".to_owned(),
    };
    Failure::unavailable(reason, cause)
}

/// Reads one secret per line. Errors never quote the file.
fn read_secrets(file: &Path) -> Result<Vec<Hmac<Sha256>>, String> {
    let secrets: Option<Vec<_>> = String::from_utf8_lossy(&read_secret(file)?)
        .split_whitespace()
        .map(decode_secret)
        .collect();
    secrets.filter(|secrets| (1..=SECRETS_MAX).contains(&secrets.len())).ok_or_else(|| {
        format!(
            "{}: expected 1 to {SECRETS_MAX} lines, each with `whsec_` and 24 to 64 bytes in base64; generate one \
             with `echo whsec_$(head -c 32 /dev/urandom | base64)`",
            file.display()
        )
    })
}

fn decode_secret(text: &str) -> Option<Hmac<Sha256>> {
    let base64 = text.strip_prefix("whsec_")?.trim_end_matches('=');
    let bytes = BASE64_NOPAD.decode(base64.as_bytes()).ok()?;
    if !(24..=64).contains(&bytes.len()) {
        return None;
    }
    Hmac::new_from_slice(&bytes).ok()
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use hyper::Uri;
    use hyper_util::client::legacy::connect::dns::Name;

    use super::*;

    #[tokio::test]
    async fn a_resolver_failure_is_recognised_whatever_its_text() {
        let resolver = tower::service_fn(|_: Name| {
            let error = ResolveError(io::Error::other("any text"));
            std::future::ready(Err::<std::iter::Empty<SocketAddr>, _>(error))
        });
        let client: Client<_, String> =
            Client::builder(TokioExecutor::new()).build(HttpConnector::new_with_resolver(resolver));

        let response = client.get(Uri::from_static("http://localhost")).await;

        assert_eq!(
            explain(&response.unwrap_err()),
            Failure::unavailable("the host name cannot be resolved", "any text")
        );
    }
}
