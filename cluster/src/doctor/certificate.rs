//! The check of the certificate files of a node or a profile.

use std::io::ErrorKind;
use std::path::PathBuf;

use leasehold_proto::process::unix_ms;
use leasehold_proto::time::span_words;
use leasehold_proto::tls::{Security, TlsError, TlsFiles};

use super::report::{Verdict, finding};
use crate::certs::authority_until_unix_secs;

/// A rotation needs people on all machines, so the end of an authority is told early.
const AUTHORITY_TOLD_BEFORE_SECS: i64 = 90 * 86_400;

/// Certificate files that could be loaded.
#[derive(Clone, Debug, Default)]
pub(super) struct Loaded {
    identity: String,
    /// Why its own revocation list refuses it.
    refused: Option<String>,
    /// Whether nodes warn of its end.
    ends_soon: bool,
    /// From now; negative if that has passed.
    begins_in_secs: i64,
    ends_in_secs: i64,
    authority_ends_in_secs: Option<i64>,
    /// Known for a node.
    file: Option<PathBuf>,
    lacks_list: bool,
}

/// `None` in plain text.
pub(super) fn gather(security: &Security, files: Option<&TlsFiles>) -> Option<Loaded> {
    let (material, now) = (security.material()?, (unix_ms() / 1000).cast_signed());
    let authority_until =
        files.zip(material.authority()).and_then(|(files, name)| authority_until_unix_secs(&files.ca, name));
    Some(Loaded {
        identity: material.identity().to_string(),
        refused: material.is_refused(),
        ends_soon: security.expiry_warning().is_some(),
        begins_in_secs: material.not_before_unix_secs() - now,
        ends_in_secs: material.not_after_unix_secs() - now,
        authority_ends_in_secs: authority_until.map(|until| until - now),
        file: files.map(|files| files.cert.clone()),
        lacks_list: files.is_some_and(|files| files.crl.is_none()),
    })
}

/// `wanted`: the identity that a node's file asks for.
pub(super) fn judge(loaded: &Loaded, wanted: Option<&str>) -> Vec<Verdict> {
    let span = |secs: i64| span_words(secs.unsigned_abs().saturating_mul(1000));
    let file = loaded.file.as_ref().map_or_else(|| "CERT".to_owned(), |file| file.display().to_string());
    let issue = |identity: &str| {
        let mut parts = identity.rsplit('/');
        let (name, role) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        format!(
            "run `leasehold certs issue --dir CA_DIR --role {role} --name {name}` and install the new \
             files as `cert` and `key`"
        )
    };
    let ends = |secs: i64| match secs {
        1.. => format!("expires in {}", span(secs)),
        _ => format!("expired {} ago", span(secs)),
    };
    let mut verdicts = vec![Verdict::Well(format!("{} {}", loaded.identity, ends(loaded.ends_in_secs)))];
    if let Some(wanted) = wanted.filter(|wanted| *wanted != loaded.identity) {
        verdicts.push(finding(
            format!("{file} is the certificate of {}, but this node is {wanted}", loaded.identity),
            format!("correct `name` or `cert` in the node's file; or {}", issue(wanted)),
        ));
    } else if let Some(why) = &loaded.refused {
        verdicts.push(finding(
            format!("other nodes will reject the certificate: {why}"),
            issue(&loaded.identity),
        ));
    } else if loaded.ends_soon {
        verdicts.push(finding(
            format!("the certificate {}", ends(loaded.ends_in_secs)),
            format!("run `leasehold certs renew --dir CA_DIR {file}`, or renew it on the CA's machine and copy it \
             here"),
        ));
    }
    if loaded.begins_in_secs > 0 {
        verdicts.push(finding(
            format!(
                "according to this machine's clock, the certificate is not valid for another {}",
                span(loaded.begins_in_secs)
            ),
            "synchronise the clock: `timedatectl set-ntp true`. If it is correct, fix the clock on the \
             CA's machine and renew the certificate",
        ));
    }
    if let Some(secs) = loaded.authority_ends_in_secs.filter(|secs| *secs < AUTHORITY_TOLD_BEFORE_SECS) {
        verdicts.push(finding(
            format!("the CA certificate {}", ends(secs)),
            "rotate the CA, starting with `leasehold certs rotate trust --dir CA_DIR`",
        ));
    }
    if loaded.lacks_list {
        verdicts.push(finding(
            "[tls] has no `crl`, so the node accepts revoked certificates",
            "copy the CA's crl.pem here, set `crl` under [tls], and restart the node while the store is \
             reachable",
        ));
    }
    verdicts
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
        TlsError::Chain { .. } => "install the CA's ca.pem and crl.pem as `ca` and `crl`".to_owned(),
        _ => "correct the path under [tls], or copy the file again from the CA's machine".to_owned(),
    };
    finding(error.to_string(), remedy)
}

#[cfg(test)]
mod tests {
    use super::super::report::told;
    use super::*;

    #[test]
    fn dates_and_a_missing_list_are_judged() {
        let good = Loaded {
            identity: "leasehold://c/store/s".to_owned(),
            ends_in_secs: 86_400,
            ..Loaded::default()
        };
        assert!(told(judge(&good, Some("leasehold://c/store/s"))).starts_with("ok"));
        assert!(told(judge(&good, Some("leasehold://c/store/t"))).contains("--role store --name t`"));
        for (loaded, words) in [
            (Loaded { ends_soon: true, ends_in_secs: -60, ..good.clone() }, "expired 1m ago"),
            (Loaded { begins_in_secs: 3600, ..good.clone() }, "not valid for another 1h"),
            (Loaded { authority_ends_in_secs: Some(86_400), ..good.clone() }, "certs rotate trust"),
            (Loaded { lacks_list: true, ..good.clone() }, "has no `crl`"),
        ] {
            let text = told(judge(&loaded, None));
            assert!(text.contains(words) && text.contains("remedy"), "{text}");
        }
        let source = ErrorKind::PermissionDenied.into();
        let closed = TlsError::Read { what: "key file", path: "key.pem".into(), source };
        assert!(matches!(unusable(&closed), Verdict::Unchecked(_)));
    }
}
