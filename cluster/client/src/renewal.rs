//! Keeps the certificate, trusted CAs and member list of a frontend or profile up to date.
//!
//! The store decides when to issue a certificate. A failure changes nothing, and open connections never depend on a
//! renewal (RFC 7031 §8).

use std::fs;
use std::time::Duration;

use leasehold_common::{output, runtime};
use leasehold_proto::v1;
use leasehold_proto_grpc::members;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_proto_grpc::tls::{self, Material, TlsFiles, install_cas, install_certificate};
use rustls_pki_types::CertificateRevocationListDer;
use rustls_pki_types::pem::PemObject;
use tonic::Status;
use tonic::transport::Channel;
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::access::{CALL_TIMEOUT, StoreAccess};
use super::local_admin;

const POLL_SECS: i64 = 60;
/// The interval while two CAs are trusted, because a rotation waits for every frontend at each step.
const ROTATION_POLL_SECS: i64 = 2;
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
    spawn_renewal(access.clone(), warn, false);
}

/// Polls the store in a thread until the process exits. `report` receives each new reason for a failed renewal.
///
/// The first poll is immediate, because the CA may have been replaced while the process was not running.
pub fn keep_renewed(access: StoreAccess, report: fn(&str)) {
    let polls_now = access.is_renewing();
    spawn_renewal(access, report, polls_now);
}

fn spawn_renewal(access: StoreAccess, report: fn(&str), mut polls_now: bool) {
    let spawned = std::thread::Builder::new()
        .name("renewal".to_owned())
        .spawn(move || {
            let mut reported = None;
            while let Some(material) = access.security().material() {
                if !std::mem::take(&mut polls_now) {
                    std::thread::sleep(pause(&material));
                }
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
        Some(_) if material.trusted().len() > 1 => ROTATION_POLL_SECS,
        Some(due) if due > now => due - now,
        Some(due) => (material.not_after_unix_secs() - due) / 20,
        None => POLL_SECS,
    };
    Duration::from_secs(secs.clamp(1, POLL_SECS).unsigned_abs())
}

/// Polls the store once. Fails only if a renewal is due. Must be called outside a tokio runtime.
pub fn refresh(access: &StoreAccess, routine_timeout: Duration) -> Result<(), String> {
    if let Some(files) = access.security().files() {
        local_admin::follow_node(files);
    }
    let Some((files, material)) = access.security().files().zip(access.security().material())
    else {
        return Ok(());
    };

    let renew_at = material.renew_at_unix_secs();
    let mut is_due = renew_at.is_some_and(|due| due <= jiff::Timestamp::now().as_second());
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
            // A handshake fails if the CA was replaced while this profile was not used.
            if node.is_err()
                && renew_at.is_some()
                && let Ok(Some(joined)) =
                    tokio::time::timeout(timeout, tls::rejoin(&address, &material)).await
            {
                is_due = true;
                return joined.and_then(|joined| follow_rotation(files, joined));
            }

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
    if is_renewing {
        let current = files.crl.as_ref().and_then(|path| fs::read(path).ok());
        let is_outdated = is_older(crl.as_bytes(), &current.unwrap_or_default());
        install_cas(files, &ca, if is_outdated { "" } else { &crl }).ok();
    }

    install_certificate(files, &response.certificate).map_err(|error| error.to_string())?;
    if response.refusal.is_empty() {
        Ok(())
    } else {
        Err(response.refusal)
    }
}

fn follow_rotation(files: &TlsFiles, joined: v1::Joined) -> Result<(), String> {
    let v1::ClusterFiles { ca, crl, .. } = joined.cluster_files.unwrap_or_default();
    tls::switch_ca(files, &ca, &crl, &joined.certificate).map_err(|error| error.to_string())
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
