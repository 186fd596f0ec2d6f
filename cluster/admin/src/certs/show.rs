//! `leasehold certs show`: describes certificates and revocation lists, without verifying them.

use std::fmt::Write as _;
use std::path::Path;

use leasehold_proto_grpc::tls::certificate_info;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::ca::{first_certificate, with_parsed};
use super::error::CertsError;
use super::files::read;
use super::validity::{DAY_SECS, now_unix_secs};

/// Describes the certificates and revocation lists in a file. Fails if it contains neither.
pub fn inspect(path: &Path) -> Result<String, CertsError> {
    let text = read(path)?;
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes())
        .flatten()
        .collect();
    let lists: Vec<_> = CertificateRevocationListDer::pem_slice_iter(text.as_bytes())
        .flatten()
        .collect();
    if certificates.is_empty() && lists.is_empty() {
        // Nothing could be read. This reports what is wrong with the first certificate.
        return first_certificate(path)
            .and_then(|certificate| describe_certificate(path, &certificate));
    }

    let mut parts = Vec::new();
    for certificate in &certificates {
        parts.push(describe_certificate(path, certificate)?);
    }
    for list in &lists {
        let part = describe_crl(list).map_err(|detail| CertsError::Content {
            path: path.to_owned(),
            detail,
        })?;
        parts.push(part);
    }
    Ok(parts.join("\n"))
}

fn describe_certificate(
    path: &Path,
    certificate: &CertificateDer<'_>,
) -> Result<String, CertsError> {
    with_parsed(path, certificate, |parsed| {
        let who = match certificate_info(certificate) {
            Ok(facts) if facts.hosts.is_empty() => facts.identity.to_string(),
            Ok(facts) => format!("{}\nhosts       {}", facts.identity, facts.hosts.join(", ")),
            Err(_) if parsed.is_ca() => format!("certificate authority ({})", parsed.subject()),
            Err(error) => format!("none: {error}"),
        };
        let validity = parsed.validity();
        let left = (validity.not_after.timestamp() - now_unix_secs()).div_euclid(DAY_SECS);

        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = writeln!(text, "identity    {who}");
        let _ = writeln!(text, "serial      {}", parsed.raw_serial_as_string());
        let _ = writeln!(text, "signed by   {}", parsed.issuer());
        let _ = writeln!(text, "valid from  {}", validity.not_before);
        let _ = match left {
            0.. => writeln!(
                text,
                "valid to    {} ({left} days left)",
                validity.not_after
            ),
            _ => writeln!(
                text,
                "valid to    {} (EXPIRED; run `leasehold certs renew`)",
                validity.not_after
            ),
        };
        text
    })
}

fn describe_crl(list: &[u8]) -> Result<String, String> {
    let (_, list) = CertificateRevocationList::from_der(list).map_err(|error| error.to_string())?;

    let mut text = String::new();
    // Writing to a String cannot fail.
    let _ = match list.crl_number() {
        Some(number) => writeln!(text, "revocation list number {number}"),
        None => writeln!(text, "revocation list without a number"),
    };
    let _ = writeln!(text, "signed by   {}", list.issuer());
    let _ = writeln!(text, "issued      {}", list.last_update());
    if let Some(next) = list.next_update() {
        let _ = writeln!(text, "next update {next} (not enforced)");
    }

    let revoked: Vec<_> = list.iter_revoked_certificates().collect();
    if revoked.is_empty() {
        let _ = writeln!(text, "revoked     none");
        return Ok(text);
    }
    for entry in revoked {
        let _ = writeln!(
            text,
            "revoked     serial {}, {}",
            entry.raw_serial_as_string(),
            entry.revocation_date
        );
    }
    text.push_str(
        "To match a serial number to a node or user, run `leasehold certs show` on the certificate \
         files.\n",
    );
    Ok(text)
}
