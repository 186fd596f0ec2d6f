//! `/v1/session`: exchanges a token for a cookie that scripts cannot read and that every node accepts.

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::{HeaderName, SET_COOKIE};
use axum::response::IntoResponse;
use leasehold_proto::v1;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;

use super::callers::{Caller, LoginMethod, cookie_name, rfc_3339};
use crate::call::Call;
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/session", "Shows the caller's name and role.", show)
            .returns::<Caller>(),
        Route::new(
            "POST /v1/session",
            "Exchanges a bearer token for a session cookie.",
            log_in,
        )
        .calls(&["Credentials/CreateSession"])
        .returns::<Caller>(),
        Route::new("DELETE /v1/session", "Ends the caller's session.", log_out)
            .calls(&["Credentials/DeleteSession"]),
    ]
}

fn caller(call: &Call) -> Caller {
    call.extensions
        .get::<Caller>()
        .expect("the gate adds the caller")
        .clone()
}

async fn show(call: Call) -> Result<impl IntoResponse, Problem> {
    Ok(Json(caller(&call)))
}

async fn log_in(call: Call) -> Result<impl IntoResponse, Problem> {
    let request = v1::CreateSessionRequest::default();
    let session = call
        .access
        .call_on(async |node| CredentialsClient::new(node).create_session(request).await)
        .await?;

    let until = session.info.unwrap_or_default().expires_unix_secs;
    let mut caller = caller(&call);
    caller.method = LoginMethod::Session;
    caller.expires = rfc_3339(until);

    let max_age_secs = until - jiff::Timestamp::now().as_second();
    let cookie = set_cookie(&caller, &session.token, max_age_secs);
    Ok((cookie, Json(caller)))
}

async fn log_out(call: Call) -> Result<impl IntoResponse, Problem> {
    let request = v1::DeleteSessionRequest {};
    let ended = call
        .access
        .call_on(async |node| CredentialsClient::new(node).delete_session(request).await)
        .await;

    // The browser forgets the session even if the store could not end it.
    Ok((
        set_cookie(&caller(&call), "", 0),
        ended.map(|_| StatusCode::NO_CONTENT).map_err(Problem::from),
    ))
}

fn set_cookie(caller: &Caller, value: &str, secs: i64) -> [(HeaderName, String); 1] {
    let name = cookie_name(&caller.cluster);
    [(
        SET_COOKIE,
        format!("{name}={value}; Max-Age={secs}; Path=/; Secure; HttpOnly; SameSite=Strict"),
    )]
}
