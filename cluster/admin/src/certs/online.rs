//! The `certs` commands that change a running cluster: installing the signer, and revoking without files.

use std::path::Path;

use leasehold_client::StoreAccess;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::runtime;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_proto_grpc::signer::SIGNER_FILE;

use super::ca::CertificateAuthority;
use super::files::replace;
use super::rotate::{ReadinessArgs, Requirement, site_dirs};
use crate::connection::StoreArguments;

pub(super) fn install_signer(dir: &Path, guard: &ReadinessArgs) -> Result<String, Failure> {
    let ca = CertificateAuthority::open(dir)?;
    let access = guard.store.access()?;
    let runtime = runtime()?;
    let list = access.call(async |mut store| {
        store
            .list_store_nodes(v1::ListStoreNodesRequest::default())
            .await
    });
    let nodes = runtime.block_on(list)?.nodes;
    guard.require(&ca.subject, Requirement::Trust, Vec::new())?;

    let request = v1::InstallSignerRequest {
        signer: ca.signer()?,
    };

    // Otherwise, copying a machine's directory again would bring the old signer back.
    for copy in site_dirs(dir, &[])?
        .iter()
        .map(|dir| dir.join(SIGNER_FILE))
        .filter(|copy| copy.exists())
    {
        replace(&copy, &request.signer)?;
    }

    let mut failures = String::new();
    for node in &nodes {
        let only = StoreAccess::new(vec![node.address.clone()], access.security().clone());
        let install = only.call_on(async |node| {
            CredentialsClient::new(node)
                .install_signer(request.clone())
                .await
        });
        if let Err(error) = runtime.block_on(install) {
            failures += &format!("{}: {error}\n", node.name);
        }
    }

    if !failures.is_empty() {
        let message = format!(
            "some store nodes did not install the signer:\n{failures}Repeat this command once that is fixed."
        );
        return Err(Failure::new(ExitKind::NeedsAttention, message));
    }

    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    Ok(format!(
        "Installed the signer on {}.\nNode certificates are renewed automatically. To add a node or user, run \
         `leasehold token create`.",
        names.join(", ")
    ))
}

pub(super) const TOKENS_STAY_VALID: &str =
    "API tokens of the same name stay valid; see `leasehold token list`.";

fn still_valid(token: &v1::TokenInfo) -> String {
    let v1::TokenInfo { id, role, name, .. } = token;
    format!(
        "\nThe API token of {role} {name} stays valid; revoke it with `leasehold token revoke {id}`."
    )
}

pub(super) fn revoke(store: &StoreArguments, role: Role, name: &str) -> Result<String, Failure> {
    let access = store.access()?;
    store.print_context();

    let request = v1::RevokeCertificatesRequest {
        role: role.to_string(),
        name: name.to_owned(),
    };
    let call = access.call_on(async |node| {
        CredentialsClient::new(node)
            .revoke_certificates(request.clone())
            .await
    });
    let runtime = runtime()?;
    let is_known = runtime.block_on(call)?.known;

    let list = access.call_on(async |node| {
        CredentialsClient::new(node)
            .list_tokens(v1::ListTokensRequest::default())
            .await
    });
    let tokens = match runtime.block_on(list) {
        Ok(list) => list
            .tokens
            .iter()
            .filter(|token| token.api && token.name == name)
            .map(still_valid)
            .collect(),
        // For example, an administrator has revoked their own certificate.
        Err(_) => format!("\n{TOKENS_STAY_VALID}"),
    };

    let advice = match role {
        _ if !is_known => "The store had no record of that name, so check its spelling.",
        Role::Frontend => {
            "Also stop the frontend, or it keeps serving clients until its autonomy expires."
        }
        Role::Store => "If the node's signer.pem may have been stolen, also replace the CA.",
        Role::Admin => "Check `leasehold token list` for tokens that this administrator created.",
        Role::Operator | Role::Viewer => "",
    };
    Ok(format!(
        "Revoked all certificates of {role} {name}. Store nodes close its connections within seconds.\n{advice}{tokens}"
    ))
}
