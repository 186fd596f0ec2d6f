//! Whether a node reaches the store nodes of its file: from its machine, and with its certificate.

use std::error::Error as _;

use futures::future::join_all;
use leasehold_proto::tls::{ExpectedServer, Security, connector, endpoint};

use crate::doctor::report::{Verdict, finding};

/// Connects to all at once.
pub(super) async fn examine(security: Option<&Security>, nodes: Vec<(&str, ExpectedServer)>) -> Vec<Verdict> {
    let Some(security) = security else {
        return vec![Verdict::Unchecked("its certificates cannot be loaded".to_owned())];
    };
    if nodes.is_empty() {
        return vec![Verdict::Unchecked("it is the only store node, and was not seen running".to_owned())];
    }
    let mut verdicts =
        vec![Verdict::Well(format!("it reaches the store nodes of its file: {}", nodes.len()))];
    let attempts = nodes.into_iter().map(|(address, expected)| async move {
        let why = match endpoint(address) {
            Ok(endpoint) => {
                let error = endpoint.connect_with_connector(connector(security, expected)).await.err()?;
                // Tonic wraps the error of our connector, and adds nothing to it.
                error.source().map_or_else(|| error.to_string(), ToString::to_string)
            }
            Err(error) => error.to_string(),
        };
        Some(finding(format!("it does not reach the store node at {address}: {why}"), remedy(address, &why)))
    });
    verdicts.extend(join_all(attempts).await.into_iter().flatten());
    verdicts
}

/// What helps if a connection to a store node failed for this reason.
pub(in crate::doctor) fn remedy(address: &str, why: &str) -> String {
    let port = address.rsplit(':').next().unwrap_or_default();
    if why.contains("cannot resolve") {
        "correct the name in the file, or add it to the DNS or to /etc/hosts".to_owned()
    } else if why.contains("but wanted") || why.contains("does not speak TLS") {
        format!("another program or node answers at {address}: correct the address in the file")
    } else if why.contains("TLS with") {
        "copy the authority's ca.pem and crl.pem to both machines. `leasehold doctor` on each finds a certificate that has expired or is revoked".to_owned()
    } else {
        format!(
            "start that node: `systemctl start leasehold-store` on its machine. If it runs, let the firewalls pass TCP port {port}, and compare the address with `listen` in its file"
        )
    }
}
