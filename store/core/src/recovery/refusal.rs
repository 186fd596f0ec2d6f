//! Why no plan can be made.

use super::takeover::NoTakeover;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("--lost: there is no store node named `{0}`")]
    UnknownNode(String),
    #[error("{name} is a backup of another cluster, `{cluster}`.")]
    ForeignBackup { name: String, cluster: String },
    #[error(
        "{leader} leads a running cluster, but {other} has the data of a different one. If either was \
         bootstrapped by mistake, stop its frontends, restart its nodes with empty data directories, and run \
         this command again."
    )]
    TwoClusters { leader: String, other: String },
    #[error(
        "A quorum of store nodes still has its data, but no leader is reachable. Run `leasehold doctor` to \
         check their connections."
    )]
    QuorumIntact,
    #[error(
        "Unreachable nodes may still have the store's data. Start or reconnect {}, with an empty data directory \
         if the disk is lost, and run this command again. If that is impossible, make sure that they are not \
         running, and add `--lost {}`.",
        .0.join(", "),
        .0.join(",")
    )]
    NodesUnreachable(Vec<String>),
    #[error(
        "The running cluster has leases, and shares no addresses with {0}. If that is another site's backup, \
         omit it. If it is another site's frontend, correct its node file; --without-waiting dismisses all \
         reports and ends any wait. If the running cluster is the mistake, restart its nodes with empty data \
         directories and run this command again."
    )]
    OtherSite(String),
    #[error(
        "A takeover is not safe: {0}. Start the other node if you can. Otherwise add --restore to restore the \
         cluster, after which new clients may have to wait for days; see what that does with --dry-run."
    )]
    NoTakeover(NoTakeover),
    #[error("This site has had a cluster, so clients may have leases. Omit --new-cluster.")]
    NotNew,
    #[error(
        "The network configuration has changed from version {saved} to {current} since the data was saved. \
         Omit --same-network."
    )]
    NetworkChanged { saved: u64, current: u64 },
    #[error(
        "{0} is not a backup of the cluster that the frontends have served. If it is the wrong file, omit it. \
         If their cluster was bootstrapped by mistake, stop the frontends and run this command again."
    )]
    UnrelatedBackup(String),
    #[error("{0} and {1} are from different clusters. Pass only one.")]
    TwoBackups(String, String),
}
