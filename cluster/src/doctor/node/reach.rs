//! Checks that the configured store nodes are reachable from this machine with the node's certificate.

use std::error::Error;

use futures::future::join_all;
use leasehold_proto_grpc::tls::{ConnectError, ExpectedServer, Security, connector, endpoint};

use crate::doctor::report::{Verdict, finding};

/// Probes all nodes concurrently.
pub(super) async fn check(
    security: Option<&Security>,
    nodes: Vec<(&str, ExpectedServer)>,
) -> Vec<Verdict> {
    let Some(security) = security else {
        return vec![Verdict::Unchecked(
            "its certificates cannot be loaded".to_owned(),
        )];
    };
    if nodes.is_empty() {
        return vec![Verdict::Unchecked(
            "this is the only store node, and it does not appear to be running".to_owned(),
        )];
    }

    let mut verdicts = vec![Verdict::Pass(format!(
        "all configured store nodes are reachable ({})",
        nodes.len()
    ))];
    let attempts = nodes.into_iter().map(|(address, expected)| async move {
        let (reason, remedy) = probe(security, address, expected).await?;
        Some(finding(
            format!("cannot reach the store node at {address}: {reason}"),
            remedy,
        ))
    });
    verdicts.extend(join_all(attempts).await.into_iter().flatten());
    verdicts
}

/// Connects to a store node. If that fails, returns the error and the remedy.
pub(in crate::doctor) async fn probe(
    security: &Security,
    address: &str,
    expected: ExpectedServer,
) -> Option<(String, String)> {
    let error: Box<dyn Error> = match endpoint(address) {
        Ok(endpoint) => endpoint
            .connect_with_connector(connector(security, expected))
            .await
            .err()?
            .into(),
        Err(error) => error.into(),
    };

    // Tonic wraps our connector's error and adds nothing to it.
    let mut causes = std::iter::successors(Some(&*error), |cause| (*cause).source());
    let cause = causes.find_map(|cause| cause.downcast_ref::<ConnectError>());
    Some((
        error.source().unwrap_or(&*error).to_string(),
        remedy(address, cause),
    ))
}

pub(in crate::doctor) fn remedy(address: &str, cause: Option<&ConnectError>) -> String {
    let port = address.rsplit(':').next().unwrap_or_default();
    match cause {
        Some(ConnectError::Resolve { .. }) => {
            "check that DNS responds. If it does, correct the host name, or add it to DNS or /etc/hosts".to_owned()
        }
        Some(ConnectError::Handshake {
            is_wrong_server: true,
            ..
        }) => {
            format!(
                "a different service or node is listening at {address}: correct the configured address"
            )
        }
        Some(ConnectError::Handshake { .. }) => String::from(
            "copy the CA's ca.pem and crl.pem to both machines, and run `leasehold doctor` on each to check \
             for expired or revoked certificates",
        ),
        _ => format!(
            "run `systemctl start leasehold-store` on that node's machine. If it is already running, allow \
             TCP port {port} in your firewalls and check `listen` in its file"
        ),
    }
}
