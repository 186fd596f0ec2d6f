//! `leasehold access`: lists who has access, and ends that of a user or machine.

use clap::Subcommand;
use leasehold_client::json::Wire;
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_common::table::{dash_if_empty, table, text};
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_store_core::credentials::belongs_to_user;

use super::token;
use crate::options::GlobalOptions;
use crate::{confirm, datetime};

#[derive(Debug, Subcommand)]
pub(crate) enum AccessAction {
    /// List the valid certificates, tokens and console sessions (the default).
    ///
    /// A certificate from the offline CA is listed once it has been used.
    List,
    /// Revoke everything that a user or node has.
    ///
    /// For a user, that is all certificates, tokens and console sessions of that name, and the tokens that the user
    /// has created. For a node, it is its certificate and its machine's profiles.
    Revoke {
        /// Name of the user or node.
        name: String,
        /// Needed only if a user and a node share the name, or the store has never seen it.
        #[arg(long)]
        role: Option<Role>,
        /// Skip the confirmation prompt (shown only in a terminal).
        #[arg(long)]
        yes: bool,
    },
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: Option<&AccessAction>,
) -> Result<String, Failure> {
    let Some(AccessAction::Revoke { name, role, yes }) = action else {
        return global.render_messages(&list(access, global.stale).await?, format_table);
    };

    if !yes && output::terminal().is_some() {
        confirm_others(access, name).await?;
    }
    let answer = revoke(access, *role, name).await?;
    global.render(&Wire(answer), |Wire(answer)| describe(name, answer))
}

pub(crate) async fn list(
    access: &StoreAccess,
    stale: bool,
) -> Result<Vec<v1::CredentialInfo>, AdminError> {
    let request = v1::ListAccessRequest { stale };
    let answer = access
        .call_on(async |node| CredentialsClient::new(node).list_access(request).await)
        .await?;
    Ok(answer.credentials)
}

/// Asks first if tokens of other names would end, because programs may depend on them.
async fn confirm_others(access: &StoreAccess, name: &str) -> Result<(), Failure> {
    let tokens = token::list(access, false).await?;
    let others = tokens
        .iter()
        .filter(|token| token.api && token.name != name && belongs_to_user(token, name));
    let names = Vec::from_iter(others.map(|token| token.name.as_str()));
    if names.is_empty() {
        return Ok(());
    }

    let plan = format!(
        "This also revokes the API tokens that {name} has created for {}.",
        names.join(", ")
    );
    confirm::plan(&plan, false)
}

pub(crate) async fn revoke(
    access: &StoreAccess,
    role: Option<Role>,
    name: &str,
) -> Result<v1::RevokeCertificatesAnswer, AdminError> {
    let request = v1::RevokeCertificatesRequest {
        role: role.map_or("", Role::as_str).to_owned(),
        name: name.to_owned(),
    };
    access
        .call_on(async |node| {
            CredentialsClient::new(node)
                .revoke_certificates(request.clone())
                .await
        })
        .await
}

pub(crate) fn describe(name: &str, answer: &v1::RevokeCertificatesAnswer) -> String {
    let kind = &answer.kind;
    let mut lines = vec![format!(
        "Revoked all certificates and tokens of {kind} {name}. Store nodes close its connections within seconds."
    )];

    for token in &answer.tokens {
        let kind = if token.api { "API" } else { "join" };
        let v1::TokenInfo { id, role, name, .. } = token;
        lines.push(
            format!("  {kind} token {id} for {role} {name}")
                .trim_end()
                .to_owned(),
        );
    }

    lines.extend(match kind.parse() {
        _ if !answer.known => Some("The store had no record of that name, so check its spelling."),
        Ok(Role::Frontend) => {
            Some("Also stop the frontend, or it keeps serving clients until its autonomy expires.")
        }
        Ok(Role::Store) => Some("If the machine or its disk may be in other hands, also run `leasehold certs rotate`."),
        _ => None,
    }.map(str::to_owned));
    lines.join("\n")
}

fn format_table(credentials: &[v1::CredentialInfo]) -> String {
    let mut rows = table([
        "owner",
        "kind",
        "role",
        "name",
        "id",
        "expires",
        "created by",
    ]);
    for info in credentials {
        let time = datetime::text(info.expires_unix_secs.unsigned_abs().saturating_mul(1000));
        let expires = match info.renews {
            _ if info.expires_unix_secs == 0 => "unknown, renews".to_owned(),
            true => format!("{time}, renews"),
            false => time,
        };
        rows.add_row([
            info.owner.clone(),
            info.kind.clone(),
            info.role.clone(),
            dash_if_empty(&info.name),
            info.id.clone(),
            expires,
            dash_if_empty(&info.created_by),
        ]);
    }
    text(&rows)
}
