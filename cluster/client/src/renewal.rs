//! Keeps the certificate, trusted CAs and member list of a frontend or profile up to date.
//!
//! The store decides when to issue a certificate. A failure changes nothing, and open connections never depend on a
//! renewal (RFC 7031 §8).

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use leasehold_common::{output, runtime};
use leasehold_proto::v1;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_proto_grpc::tls::{Material, TlsFiles, with_keys_of};
use leasehold_proto_grpc::{files, members};
use rustls_pki_types::CertificateRevocationListDer;
use rustls_pki_types::pem::PemObject;
use tonic::Status;
use tonic::transport::Channel;
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::access::{CALL_TIMEOUT, StoreAccess};

const POLL_SECS: i64 = 60;
/// The timeout per node while no renewal is due, so that a dead node hardly delays a command.
const ROUTINE_TIMEOUT: Duration = Duration::from_secs(1);

/// Renews a profile now, since most commands exit soon, and from then on. Must be called outside a tokio runtime.
pub fn keep_profile_renewed(access: &StoreAccess) {
    let warn: fn(&str) = |problem| output::eprint(format_args!("warning: {problem}"));
    if access.is_renewing()
        && let Err(problem) = refresh(access, ROUTINE_TIMEOUT)
    {
        warn(&problem);
    }
    keep_renewed(access.clone(), warn);
}

/// Polls the store in a thread until the process exits. `report` receives each new reason for a failed renewal.
pub fn keep_renewed(access: StoreAccess, report: fn(&str)) {
    let spawned = std::thread::Builder::new()
        .name("renewal".to_owned())
        .spawn(move || {
            let mut reported = None;
            while let Some(material) = access.security().material() {
                std::thread::sleep(pause(&material));
                let problem = refresh(&access, CALL_TIMEOUT).err();
                if let Some(new) = &problem
                    && problem != reported
                {
                    report(new);
                }
                reported = problem;
            }
        });

    if let Err(error) = spawned {
        report(&format!(
            "cannot start the thread that renews the certificate: {error}"
        ));
    }
}

/// The time until the next poll. An overdue renewal is retried often enough for many attempts before expiry.
fn pause(material: &Material) -> Duration {
    let now = jiff::Timestamp::now().as_second();
    let secs = match material.renew_at_unix_secs() {
        Some(due) if due > now => due - now,
        Some(due) => (material.not_after_unix_secs() - due) / 20,
        None => POLL_SECS,
    };
    Duration::from_secs(secs.clamp(1, POLL_SECS).unsigned_abs())
}

/// Polls the store once. Fails only if a renewal is due.
fn refresh(access: &StoreAccess, routine_timeout: Duration) -> Result<(), String> {
    let Some((files, material)) = access.security().files().zip(access.security().material())
    else {
        return Ok(());
    };

    let renew_at = material.renew_at_unix_secs();
    let is_due = renew_at.is_some_and(|due| due <= jiff::Timestamp::now().as_second());
    let timeout = if is_due {
        CALL_TIMEOUT
    } else {
        routine_timeout
    };

    let runtime = runtime().map_err(|failure| failure.message)?;
    let result = runtime.block_on(async {
        let mut dialer = access.dialer();
        let mut problems = Vec::new();
        while let Ok(Some((address, node))) = tokio::time::timeout(timeout, dialer.next()).await {
            let response = request(node, timeout).await;
            match response.and_then(|response| save(files, renew_at.is_some(), response)) {
                Ok(()) => return Ok(()),
                Err(problem) => problems.push(format!("{address}: {problem}")),
            }
        }
        Err(problems.join("; "))
    });
    // Do not wait for a name lookup that has timed out.
    runtime.shutdown_background();

    match result {
        Err(why) if is_due => Err(format!("cannot renew {}: {why}", files.cert.display())),
        _ => Ok(()),
    }
}

async fn request(
    node: Result<Channel, Status>,
    timeout: Duration,
) -> Result<v1::RenewAnswer, String> {
    let call = async {
        CredentialsClient::new(node?)
            .renew(v1::RenewRequest {})
            .await
    };
    let response = tokio::time::timeout(timeout, call)
        .await
        .map_err(|_| "no response")?
        .map_err(|status| status.message().to_owned())?;
    Ok(response.into_inner())
}

/// Saves the member list, CAs and certificate of a response. If the store does not renew the certificate, its CAs are
/// left to the operator.
fn save(files: &TlsFiles, is_renewing: bool, response: v1::RenewAnswer) -> Result<(), String> {
    let v1::ClusterFiles {
        ca,
        crl,
        members: nodes,
    } = response.cluster_files.unwrap_or_default();
    members::save_addresses(
        &files.cert,
        nodes.into_iter().map(|node| node.address).collect(),
    );

    // A node that is behind in a rotation sends CAs that do not cover this certificate. They are ignored.
    if is_renewing
        && install(files, &files.ca, &ca, |files, ca| files.ca = ca).is_ok()
        && let Some(path) = &files.crl
        && !is_older(crl.as_bytes(), &fs::read(path).unwrap_or_default())
    {
        let _ = install(files, path, &crl, |files, crl| files.crl = Some(crl));
    }

    install(files, &files.cert, &response.certificate, |files, cert| {
        files.cert = cert
    })?;
    if response.refusal.is_empty() {
        Ok(())
    } else {
        Err(response.refusal)
    }
}

/// Replaces one of the files if the set remains usable, so that a restart at any point finds valid credentials.
fn install(
    files: &TlsFiles,
    path: &Path,
    text: &str,
    substitute: fn(&mut TlsFiles, PathBuf),
) -> Result<(), String> {
    if text.is_empty() {
        return Ok(());
    }

    let text = with_keys_of(path, text)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    if fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }

    let failed = |error: std::io::Error| {
        format!(
            "cannot write to the directory of {}: {}",
            path.display(),
            error.kind()
        )
    };

    let trial = tempfile::NamedTempFile::new_in(path.with_file_name(".")).map_err(failed)?;
    fs::write(&trial, &text).map_err(failed)?;
    let mut changed = files.clone();
    substitute(&mut changed, trial.path().to_owned());
    Material::load(&changed).map_err(|error| error.to_string())?;

    files::replace(path, &text).map_err(failed)
}

/// Whether any list in `offered` is older than the same CA's list in `current`.
fn is_older(offered: &[u8], current: &[u8]) -> bool {
    let current = crl_numbers(current);
    crl_numbers(offered).iter().any(|(ca, number)| {
        current
            .iter()
            .any(|(other, newest)| ca == other && number < newest)
    })
}

/// The issuer and number of each revocation list in a PEM file.
fn crl_numbers(pem: &[u8]) -> Vec<(String, Option<BigUint>)> {
    let mut numbers = Vec::new();
    for der in CertificateRevocationListDer::pem_slice_iter(pem).map_while(Result::ok) {
        if let Ok((_, list)) = CertificateRevocationList::from_der(&der) {
            numbers.push((list.issuer().to_string(), list.crl_number().cloned()));
        }
    }
    numbers
}
