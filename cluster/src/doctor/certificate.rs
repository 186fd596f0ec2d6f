//! Checks the certificate files of a node or profile.

use std::io::ErrorKind;
use std::path::PathBuf;

use leasehold_client::health::Code;
use leasehold_proto::time::format_millis;
use leasehold_proto::v1::Warning;
use leasehold_proto_grpc::process::unix_ms;
use leasehold_proto_grpc::tls::{Security, TlsError, TlsFiles};

use super::report::{Verdict, finding};

/// Details of a successfully loaded certificate.
#[derive(Clone, Debug, Default)]
pub(super) struct CertInfo {
    identity: String,
    /// Why its own revocation list refuses it.
    refused: Option<String>,
    warnings: Vec<Warning>,
    renews: bool,
    /// Relative to now; negative if in the past.
    valid_in_secs: i64,
    expires_in_secs: i64,
    /// Only set for nodes.
    file: Option<PathBuf>,
    missing_crl: bool,
}

/// Returns `None` without TLS.
pub(super) fn gather(security: &Security, files: Option<&TlsFiles>) -> Option<CertInfo> {
    let material = security.material()?;
    let now = (unix_ms() / 1000).cast_signed();
    Some(CertInfo {
        identity: material.identity().to_string(),
        refused: material.rejection_reason(),
        warnings: security.warnings(),
        renews: material.renew_at_unix_secs().is_some(),
        valid_in_secs: material.accepted_from_unix_secs() - now,
        expires_in_secs: material.not_after_unix_secs() - now,
        file: files.map(|files| files.cert.clone()),
        missing_crl: files.is_some_and(|files| files.crl.is_none()),
    })
}

/// `expected` is the identity that the node file requires.
pub(super) fn check(cert: &CertInfo, expected: Option<&str>) -> Vec<Verdict> {
    let duration = |secs: i64| format_millis(secs.unsigned_abs().saturating_mul(1000));
    let file = cert
        .file
        .as_ref()
        .map_or_else(|| "CERT".to_owned(), |file| file.display().to_string());

    let renewal = if cert.renews {
        " and renews automatically"
    } else {
        ""
    };
    let mut verdicts = vec![Verdict::Pass(format!(
        "{} expires in {}{renewal}",
        cert.identity,
        duration(cert.expires_in_secs)
    ))];

    if let Some(expected) = expected.filter(|expected| *expected != cert.identity) {
        verdicts.push(finding(
            format!(
                "{file} is the certificate of {}, but this node is {expected}",
                cert.identity
            ),
            format!(
                "correct `name` or `cert` in the node's file; or {}",
                issue_advice(expected)
            ),
        ));
    } else if let Some(why) = &cert.refused {
        verdicts.push(finding(
            format!("other nodes will reject the certificate: {why}"),
            issue_advice(&cert.identity),
        ));
    } else {
        verdicts.extend(
            cert.warnings.iter().map(|warning| {
                finding(&warning.text, Code::from(warning.code()).remedy_for(&file))
            }),
        );
    }

    if cert.valid_in_secs > 0 {
        verdicts.push(finding(
            format!(
                "according to this machine's clock, the certificate is not valid for another {}",
                duration(cert.valid_in_secs)
            ),
            "synchronise the clock: `timedatectl set-ntp true`. If it is correct, fix the clock on the \
             CA's machine and renew the certificate",
        ));
    }
    if cert.missing_crl {
        verdicts.push(finding(
            "[tls] has no `crl`, so the node accepts revoked certificates",
            "copy the CA's crl.pem here, set `crl` under [tls], and restart the node while the store is \
             reachable",
        ));
    }
    verdicts
}

/// Says how to get a certificate for an identity, which ends with `/ROLE/NAME`.
fn issue_advice(identity: &str) -> String {
    let mut parts = identity.rsplit('/');
    let name = parts.next().unwrap_or_default();
    let role = parts.next().unwrap_or_default();
    format!(
        "run `leasehold certs issue --dir CA_DIR --role {role} --name {name}` and install the new \
         files as `cert` and `key`"
    )
}

/// The verdict on files that could not be loaded.
pub(super) fn unusable(error: &TlsError) -> Verdict {
    let remedy = match error {
        TlsError::Read { source, .. } if source.kind() == ErrorKind::PermissionDenied => {
            return Verdict::Unchecked(format!("{error}; run this as root, or as the node's user"));
        }
        TlsError::KeyExposed { path, .. } => format!("run `chmod o= {}`", path.display()),
        TlsError::KeyMismatch { .. } => {
            "install a matching certificate and key as `cert` and `key`".to_owned()
        }
        TlsError::Chain { .. } => {
            "install the CA's ca.pem and crl.pem as `ca` and `crl`".to_owned()
        }
        _ => {
            "correct the path under [tls], or copy the file again from the CA's machine".to_owned()
        }
    };
    finding(error.to_string(), remedy)
}

#[cfg(test)]
mod tests {
    use leasehold_proto::v1::WarningCode;

    use super::*;
    use crate::doctor::report::render;

    #[test]
    fn checks_identity_dates_and_missing_crl() {
        let good = CertInfo {
            identity: "leasehold://c/store/s".to_owned(),
            expires_in_secs: 86_400,
            ..CertInfo::default()
        };
        assert!(render(check(&good, Some("leasehold://c/store/s"))).starts_with("ok"));
        assert!(
            render(check(&good, Some("leasehold://c/store/t"))).contains("--role store --name t`")
        );
        let warn = |code| vec![Warning::new(code, String::new())];
        for (cert, expected) in [
            (
                CertInfo {
                    warnings: warn(WarningCode::CertificateExpiring),
                    ..good.clone()
                },
                "certs renew",
            ),
            (
                CertInfo {
                    valid_in_secs: 3600,
                    ..good.clone()
                },
                "not valid for another 1h",
            ),
            (
                CertInfo {
                    warnings: warn(WarningCode::CaExpiring),
                    ..good.clone()
                },
                "certs rotate trust",
            ),
            (
                CertInfo {
                    missing_crl: true,
                    ..good.clone()
                },
                "has no `crl`",
            ),
        ] {
            let text = render(check(&cert, None));
            assert!(text.contains(expected) && text.contains("remedy"), "{text}");
        }
        let source = ErrorKind::PermissionDenied.into();
        let closed = TlsError::Read {
            what: leasehold_proto_grpc::tls::FileKind::Key,
            path: "key.pem".into(),
            source,
        };
        assert!(matches!(unusable(&closed), Verdict::Unchecked(_)));
    }
}
