//! `leasehold token`: creates, lists and revokes join tokens and API tokens.

use std::time::Duration;

use clap::Subcommand;
use leasehold_client::json::Wire;
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_common::table::{dash_if_empty, table, text};
use leasehold_config::{format_duration, parse_duration};
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_proto_grpc::token::{Token, api_token_hash, id_of};

use crate::options::GlobalOptions;
use crate::{confirm, datetime};

#[derive(Debug, Subcommand)]
pub(crate) enum TokenAction {
    /// Create a token for `leasehold join`, or with --api for the HTTP API and the console.
    ///
    /// Prints the token on one line. Keep it secret: anyone who has it can act with its role.
    Create {
        /// Create an API token. Requires --name, and the role admin, operator or viewer.
        #[arg(long, requires = "name", conflicts_with_all = ["uses", "cert_lifetime"])]
        api: bool,
        /// Do nothing if an API token with this name and role exists and has not expired.
        #[arg(long, requires = "api")]
        if_missing: bool,
        /// Role: store, frontend, admin, operator, viewer or routes.
        #[arg(long)]
        role: Role,
        /// Name of the API token, or name to join as, which revokes its earlier certificates [default: any unused name].
        #[arg(long)]
        name: Option<String>,
        /// How long the token is valid [default: 1h, or 90d with --api].
        #[arg(long, value_name = "DURATION", value_parser = parse_secs)]
        ttl: Option<u32>,
        /// Number of nodes or users that can join with the token.
        #[arg(long, value_name = "N", default_value_t = 1)]
        uses: u32,
        /// Lifetime of the certificate, which is renewed halfway through.
        #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = parse_secs)]
        cert_lifetime: u32,
        /// Skip the confirmation prompt for a name that is in use (shown only in a terminal).
        #[arg(long)]
        yes: bool,
    },
    /// List the tokens that have not expired.
    List,
    /// Revoke a token.
    ///
    /// This ends an API token's console sessions. Certificates that were issued with a join token remain valid;
    /// see `leasehold access revoke`.
    Revoke {
        /// Token ID, or the token itself.
        #[arg(value_parser = parse_id)]
        id: String,
    },
}

pub(super) fn parse_secs(text: &str) -> Result<u32, String> {
    Ok(u32::try_from(parse_duration(text)?.as_secs()).unwrap_or(u32::MAX))
}

/// Never passes a secret on, because the argument appears in the audit log.
fn parse_id(text: &str) -> Result<String, &'static str> {
    if text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(text.to_ascii_lowercase());
    }
    text.parse::<Token>()
        .map(|token| token.id())
        .or_else(|_| api_token_hash(text).map(|hash| id_of(&hash)))
        .map_err(|_| "expected an ID from `leasehold token list`, or a whole token")
}

pub(crate) fn format_table(tokens: &[v1::TokenInfo]) -> String {
    let mut rows = table([
        "id",
        "kind",
        "role",
        "name",
        "expires",
        "uses left",
        "cert lifetime",
        "created by",
    ]);
    for token in tokens {
        let if_join = |text: String| if token.api { "-".to_owned() } else { text };
        rows.add_row([
            token.id.clone(),
            if token.api { "api" } else { "join" }.to_owned(),
            token.role.clone(),
            dash_if_empty(&token.name),
            datetime::text(token.expires_unix_secs.unsigned_abs().saturating_mul(1000)),
            if_join(token.uses_left.to_string()),
            if_join(format_duration(Duration::from_secs(
                token.certificate_secs.into(),
            ))),
            token.created_by.clone(),
        ]);
    }
    text(&rows)
}

pub(super) async fn create(
    access: &StoreAccess,
    request: &v1::CreateTokenRequest,
) -> Result<v1::CreateTokenAnswer, AdminError> {
    access
        .call_on(async |node| {
            CredentialsClient::new(node)
                .create_token(request.clone())
                .await
        })
        .await
}

pub(crate) async fn list(
    access: &StoreAccess,
    stale: bool,
) -> Result<Vec<v1::TokenInfo>, AdminError> {
    let request = v1::ListTokensRequest { stale };
    let answer = access
        .call_on(async |node| CredentialsClient::new(node).list_tokens(request).await)
        .await?;
    Ok(answer.tokens)
}

pub(crate) async fn revoke(access: &StoreAccess, id: &str) -> Result<(), AdminError> {
    let request = v1::RevokeTokenRequest { id: id.to_owned() };
    access
        .call_on(async |node| {
            CredentialsClient::new(node)
                .revoke_token(request.clone())
                .await
        })
        .await?;
    Ok(())
}

async fn find_existing(
    access: &StoreAccess,
    request: &v1::CreateTokenRequest,
) -> Result<Option<v1::TokenInfo>, AdminError> {
    let mut tokens = list(access, false).await?.into_iter();
    Ok(tokens.find(|token| token.api && token.name == request.name && token.role == request.role))
}

/// Asks first if joining with the token would lock out whoever has its name now.
async fn confirm_name(
    access: &StoreAccess,
    request: &v1::CreateTokenRequest,
) -> Result<(), Failure> {
    let v1::CreateTokenRequest { role, name, .. } = request;
    let is_in_use = super::access::list(access, false)
        .await?
        .iter()
        .any(|info| info.kind == "certificate" && info.role == *role && info.name == *name);
    if !is_in_use {
        return Ok(());
    }

    let plan = format!(
        "There is already a certificate for {role} {name}. Joining with this token will revoke it."
    );
    confirm::plan(&plan, false)
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: &TokenAction,
) -> Result<String, Failure> {
    match action {
        TokenAction::Create {
            api,
            if_missing,
            role,
            name,
            ttl,
            uses,
            cert_lifetime,
            yes,
        } => {
            let (default_ttl, uses, certificate_secs) = if *api {
                (90 * 86_400, 0, 0)
            } else {
                (3600, *uses, *cert_lifetime)
            };
            let request = v1::CreateTokenRequest {
                role: role.to_string(),
                name: name.clone().unwrap_or_default(),
                ttl_secs: ttl.unwrap_or(default_ttl),
                uses,
                certificate_secs,
                api: *api,
                replaces: false,
            };

            if *if_missing && let Some(existing) = find_existing(access, &request).await? {
                output::eprint(format_args!(
                    "Nothing was changed, because token {} has this name and role.",
                    existing.id
                ));
                let answer = v1::CreateTokenAnswer {
                    info: Some(existing),
                    ..Default::default()
                };
                return global.render(&Wire(answer), |_| String::new());
            }

            if !api && !yes && name.is_some() && output::terminal().is_some() {
                confirm_name(access, &request).await?;
            }

            let answer = create(access, &request).await?;
            if !answer.note.is_empty() {
                output::eprint(&answer.note);
            }
            global.render(&Wire(answer), |Wire(answer)| answer.token.clone())
        }
        TokenAction::List => {
            let tokens = list(access, global.stale).await?;
            global.render_messages(&tokens, format_table)
        }
        TokenAction::Revoke { id } => {
            revoke(access, id).await?;
            global.render(&serde_json::json!({ "revoked": id }), |_| {
                format!("Revoked token {id}.")
            })
        }
    }
}
