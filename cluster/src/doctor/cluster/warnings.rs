//! The store's own warnings as findings. They are sentences, so their words tell the check and the remedy. One that is
//! not known here is a finding all the same.

use std::collections::BTreeSet;

use super::service::ENLARGE;
use super::survey::Survey;
use crate::doctor::report::{Check, Verdict, finding};

/// Words of the warnings that the checks `quorum` and `frontends` tell better.
const JUDGED_HERE: [&str; 5] = [
    "store nodes do not answer",
    "store nodes does not answer",
    "hears no frontend of",
    "serves the clients of",
    "serves the new clients of",
];

const UPGRADE: &str =
    "install the newest package on the machines named, and restart one process at a time, store nodes first";
const EDIT: &str = "edit the frontend's file and restart it while the store is in reach, or edit the network file and run `leasehold admin network apply FILE`";

const KNOWN: [(&str, Check, &str); 12] = [
    (
        ": the certificate ",
        Check::Certificates,
        "run `leasehold certs renew --dir AUTHORITY CERT` on its certificate, and copy that over the one on its machine",
    ),
    (
        "the data folder is slow",
        Check::Disk,
        "stop that node, move its data folder to a faster disk or one of its own, and name that as `data`",
    ),
    (
        "MiB left",
        Check::Disk,
        "free space on that node's disk, or shorten `keep` under [history] in its file",
    ),
    ("not all ", Check::Versions, UPGRADE),
    ("run this release", Check::Versions, UPGRADE),
    ("full, or nearly", Check::Pools, ENLARGE),
    (
        "the clients on link ",
        Check::Frontends,
        "run `leasehold doctor` on the machine of the frontend named. If it finds nothing, let the firewall there pass UDP port 547, and have relays send to both partners",
    ),
    (
        "two processes run under",
        Check::Frontends,
        "`leasehold doctor` on each machine says which is superseded: run `systemctl stop leasehold-frontend` there",
    ),
    ("can play relay", Check::Frontends, EDIT),
    ("has no link of this name", Check::Frontends, EDIT),
    (
        "DNS ",
        Check::Warnings,
        "`leasehold admin names --unfinished` says what the DNS server answers: mend it there",
    ),
    (
        "history",
        Check::Warnings,
        "mend the disk or the file that it names, or correct [history] in that node's file",
    ),
];

/// The findings that belong to one check. The leader has those of all processes; without one, each node has its own.
pub(super) fn of(survey: &Survey, check: Check) -> Vec<Verdict> {
    let warnings: BTreeSet<&String> = match survey.leader() {
        Some(leader) => leader.status.warnings.iter().collect(),
        None => survey.answers.iter().flat_map(|answer| &answer.status.warnings).collect(),
    };
    let judge = |warning: &String| {
        let (belongs_to, remedy) = match KNOWN.iter().find(|(words, ..)| warning.contains(words)) {
            Some((_, belongs_to, remedy)) => (*belongs_to, *remedy),
            None if JUDGED_HERE.iter().any(|words| warning.contains(words)) => return None,
            None => (
                Check::Warnings,
                "do what it says; `leasehold admin events` and the log of the process named tell more",
            ),
        };
        (belongs_to == check).then(|| finding(warning, remedy))
    };
    warnings.into_iter().filter_map(judge).collect()
}
