//! Turns the store's warnings into findings. A warning's code selects the check and the remedy.

use std::collections::BTreeMap;

use leasehold_proto::v1::{Warning, WarningCode};

use super::scan::{ClusterScan, NodeResponse};
use super::service::ENLARGE;
use crate::doctor::report::{Check, Verdict, finding};

/// `None` if the `quorum` or `frontends` check reports the same problem in more detail.
fn classify(code: WarningCode) -> Option<(Check, &'static str)> {
    Some(match code {
        WarningCode::NodesUnreachable | WarningCode::RelationshipDown => return None,
        WarningCode::CertificateExpiring => (
            Check::Certificates,
            "run `leasehold certs renew --dir CA_DIR CERT`, and copy the renewed certificate to that machine",
        ),
        WarningCode::DiskSlow => (
            Check::Disk,
            "stop that node, move its data directory to a faster or dedicated disk, and update `data` in its file",
        ),
        WarningCode::DiskFull => {
            (Check::Disk, "free up space on that node's disk, or shorten `keep` under [history] in its file")
        }
        WarningCode::UpgradeIncomplete => (
            Check::Versions,
            "install the latest package on those machines and restart one process at a time, store nodes first",
        ),
        WarningCode::ElectionBlocked => (
            Check::Warnings,
            "start the missing store nodes, or run `leasehold recover` if their data is lost",
        ),
        WarningCode::DataLoss => {
            (Check::Frontends, "run `leasehold recover`, with your latest backup if you have one")
        }
        WarningCode::PoolFull => (Check::Pools, ENLARGE),
        WarningCode::LinkDown => (
            Check::Frontends,
            "run `leasehold doctor` on that frontend's machine. If it finds nothing, allow UDP port 547 in the \
             firewall and check that relays forward to both partners",
        ),
        WarningCode::DuplicateFrontend => (
            Check::Frontends,
            "run `leasehold doctor` on both machines to find the superseded process, and stop it with \
             `systemctl stop leasehold-frontend`",
        ),
        WarningCode::RelaysUnrestricted | WarningCode::UnknownLink => (
            Check::Frontends,
            "edit the frontend's file and restart it while the store is reachable, or edit the network file and run \
             `leasehold network apply FILE`",
        ),
        WarningCode::DnsUpdatesFailing => {
            (Check::Warnings, "run `leasehold names --unfinished` to see the DNS server's errors")
        }
        WarningCode::HistoryFailing => {
            (Check::Warnings, "fix the disk or file in the message, or correct [history] in that node's file")
        }
        WarningCode::LinkLimit | WarningCode::UnknownLeases | WarningCode::Unspecified => {
            (Check::Warnings, "see `leasehold events` and the log of the affected process for details")
        }
    })
}

/// The findings for one check. The leader collects the warnings of all processes; without one, each node has its own.
pub(super) fn findings(cluster: &ClusterScan, check: Check) -> Vec<Verdict> {
    let sources = cluster.leader().map_or(&cluster.responses[..], std::slice::from_ref);
    let by_text = |warning: Warning| Some((warning.text.clone(), classify(warning.code())?));
    let distinct: BTreeMap<_, _> =
        sources.iter().flat_map(NodeResponse::warnings).filter_map(by_text).collect();
    let selected = distinct.into_iter().filter(|(_, (owner, _))| *owner == check);
    selected.map(|(text, (_, remedy))| finding(text, remedy)).collect()
}
