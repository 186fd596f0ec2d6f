//! Checks the certificate that a store node presents on its HTTP port.

use std::time::{SystemTime, UNIX_EPOCH};

use leasehold_http::server::HttpConfig;
use leasehold_proto_grpc::tls::{Security, certificate_info};

use crate::doctor::report::{Verdict, finding};

/// ACME clients renew earlier than this.
const WARN_SECS: i64 = 7 * 86_400;

pub(super) fn check(http: &HttpConfig, security: Option<&Security>) -> Option<Verdict> {
    let Some(files) = &http.certificate else {
        let hosts = certificate_info(security?.material()?.certificates().first()?)
            .ok()?
            .hosts;
        return Some(match hosts.is_empty() {
            true => finding(
                "the node's certificate has no host name, so HTTPS clients cannot verify it",
                "add one with `leasehold certs renew --dir CA_DIR --host NAME CERT`, or set \
                 `cert` and `key` under [http]",
            ),
            false => Verdict::Pass(format!("HTTPS clients can connect to {}", hosts.join(", "))),
        });
    };

    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
        .cast_signed();
    let cert = files.cert.display();
    Some(match files.check() {
        Err(error) => finding(error.to_string(), "correct `cert` and `key` under [http]"),
        Ok(until) if until - now < WARN_SECS => finding(
            format!("the HTTPS certificate {cert} has expired or expires within a week"),
            "replace the file; no restart is needed",
        ),
        Ok(_) => Verdict::Pass(format!("HTTPS uses {cert}")),
    })
}
