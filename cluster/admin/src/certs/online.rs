//! The `certs` commands that change a running cluster: installing the signer, and revoking without files.

use std::path::Path;

use leasehold_client::{StoreAccess, keep_profile_renewed};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::runtime;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_proto_grpc::signer::SIGNER_FILE;

use super::ca::{CertificateAuthority, first_certificate};
use super::error::CertsError;
use super::files::{read, replace};
use super::revocation::valid_certs;
use super::rotate::{ReadinessArgs, Requirement, site_dirs};
use crate::commands::access;
use crate::connection::StoreArguments;

pub(super) fn install_signer(dir: &Path, guard: &ReadinessArgs) -> Result<String, Failure> {
    let ca = CertificateAuthority::open(dir)?;
    let access = guard.store.access()?;
    let nodes = store_nodes(&access)?;
    guard.require(&ca.subject, Requirement::Trust, Vec::new())?;

    let request = v1::InstallSignerRequest {
        signer: ca.signer()?,
        issued: issued_certificates(dir)?,
        ..Default::default()
    };
    let installed = install(&access, &nodes, &request);

    // Otherwise, copying a machine's directory again would bring the old signer back.
    for copy in site_dirs(dir, &[])?.iter().map(|dir| dir.join(SIGNER_FILE)) {
        if copy.exists() && !read(&copy)?.starts_with(request.signer.trim_end()) {
            replace(&copy, &request.signer)?;
        }
    }
    installed?;

    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    Ok(format!(
        "Installed the signer on {}.\nNode certificates are renewed automatically. To add a node or user, run \
         `leasehold token create`.",
        names.join(", ")
    ))
}

pub(super) fn store_nodes(access: &StoreAccess) -> Result<Vec<v1::StoreNodeInfo>, Failure> {
    let request = v1::ListStoreNodesRequest::default();
    let list = access.call(async |mut store| store.list_store_nodes(request).await);
    Ok(runtime()?.block_on(list)?.nodes)
}

/// The valid certificates of a CA directory, in DER.
pub(super) fn issued_certificates(dir: &Path) -> Result<Vec<Vec<u8>>, CertsError> {
    let copies = valid_certs(dir, |_| true)?;
    copies
        .iter()
        .map(|copy| Ok(first_certificate(&copy.path)?.to_vec()))
        .collect()
}

/// Sends the request to every store node.
pub(super) fn install(
    access: &StoreAccess,
    nodes: &[v1::StoreNodeInfo],
    request: &v1::InstallSignerRequest,
) -> Result<(), Failure> {
    let runtime = runtime()?;
    let mut failures = String::new();
    for node in nodes {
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

    if failures.is_empty() {
        return Ok(());
    }
    let message = format!(
        "some store nodes did not install the files:\n{failures}Repeat this command once that is fixed."
    );
    Err(Failure::new(ExitKind::NeedsAttention, message))
}

pub(super) fn revoke(store: &StoreArguments, role: Role, name: &str) -> Result<String, Failure> {
    let access = store.access()?;
    keep_profile_renewed(&access);
    store.print_context();

    let answer = runtime()?.block_on(access::revoke(&access, Some(role), name))?;
    Ok(access::describe(name, &answer))
}

/// Also revokes a name in the store, which has its tokens, if the profile is for this CA's cluster.
pub(super) fn revoke_in_store_too(
    store: &StoreArguments,
    ca: &CertificateAuthority,
    role: Role,
    name: &str,
) -> String {
    let material = store
        .access()
        .ok()
        .and_then(|access| access.security().material());
    let why = if material.is_some_and(|own| own.trusted().contains(&ca.subject)) {
        match revoke(store, role, name) {
            Ok(outcome) => return outcome,
            Err(failure) => failure.message,
        }
    } else {
        "there is no profile for this cluster".to_owned()
    };
    format!(
        "warning: to revoke the tokens too, run `leasehold access revoke {name}`. That failed just now: {why}"
    )
}
