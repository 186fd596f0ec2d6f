//! The kinds of finding. Their names, severities and checks appear in JSON and metrics, and must stay stable.

use leasehold_proto::v1::WarningCode;
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// An operator must act. Causes exit code 7 and an alert.
    Action,
    Info,
}

/// The headings of `leasehold doctor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Check {
    File,
    Certificates,
    Port,
    Process,
    Disk,
    Interfaces,
    Groups,
    Neighbours,
    Reach,
    Quorum,
    Clocks,
    Versions,
    Frontends,
    Pools,
    Ranges,
    /// The store's warnings that belong to no other check.
    Warnings,
}

/// `$cert` is the variable through which a remedy can name the certificate's file.
macro_rules! codes {
    ($cert:ident; $($code:ident($name:literal, $severity:ident, $check:ident, $plural:literal): $remedy:expr;)+) => {
        /// A kind of finding, in order of urgency.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
        pub enum Code {
            $(#[serde(rename = $name)] $code,)+
        }

        impl Code {
            pub const ALL: &[Self] = &[$(Self::$code,)+];

            pub fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)+ }
            }

            pub fn severity(self) -> Severity {
                match self { $(Self::$code => Severity::$severity,)+ }
            }

            pub fn remedy(self) -> String {
                self.remedy_for("CERT")
            }

            /// The remedy for a caller that knows the file of the certificate in question.
            pub fn remedy_for(self, $cert: &str) -> String {
                match self { $(Self::$code => String::from($remedy),)+ }
            }

            pub(super) fn check(self) -> Check {
                match self { $(Self::$code => Check::$check,)+ }
            }

            /// Follows the count in the summary of several problems.
            pub(super) fn plural(self) -> &'static str {
                match self { $(Self::$code => $plural,)+ }
            }
        }
    };
}

const ENLARGE: &str =
    "enlarge the pool or add another to its link, then run `leasehold network apply FILE`";
const EDIT: &str = "edit the frontend's file and restart it while the store is reachable, or edit the network \
                    file and run `leasehold network apply FILE`";
const INVESTIGATE: &str = "see `leasehold events` and the log of the affected process for details";

codes! {
    cert;

    DataLoss("data_loss", Action, Frontends, "reports of data loss"):
        "run `leasehold recover`, with your latest backup if you have one";
    ReleaseUnsupported("release_unsupported", Action, Versions, "processes run a release that is too old"):
        "upgrade and restart a frontend that is named. If a store node is named, stop the cluster to upgrade it; \
         see docs/guides/maintenance.md#upgrade-an-older-release";
    NoLeader("no_leader", Action, Quorum, "store nodes have no leader"):
        "leave the frontends running. Run `systemctl start leasehold-store` on stopped nodes, and check the \
         connections between them. If their data is lost, run `leasehold recover`. If one of two nodes is lost or \
         stays off, add `--lost NODE`";
    ElectionBlocked("election_blocked", Action, Warnings, "store nodes cannot elect a leader"):
        "start the missing store nodes, or run `leasehold recover` if their data is lost";
    NoNetwork("no_network", Action, Frontends, "store nodes have no network configuration"):
        "run `leasehold network apply FILE`";
    RelationshipDown("relationship_down", Action, Frontends, "relationships have no frontend that is up"):
        "start, reconnect or undrain either partner";
    RestoreHold("restore_hold", Action, Frontends, "restores have closed pools"):
        "run `leasehold status` to see the remaining time. If a frontend that it is waiting for is still running, \
         reconnect it without a restart; starting a stopped one does not shorten the wait. To end it for one pool, \
         see docs/guides/recovery.md#overrides";
    UnknownLeases("unknown_leases", Action, Warnings, "frontends are receiving renewals of unknown leases"):
        "if the site was reverted to a snapshot or image, run `leasehold recover`. If it replaces another server, \
         import that server's leases";
    SharedLine("shared_line", Action, Warnings, "frontends have seen two clients on one line"):
        "run `leasehold find PREFIX` to see both clients; see docs/guides/providers.md#two-routers-on-one-line";
    PoolFull("pool_full", Action, Pools, "pools are full"): ENLARGE;
    NodesUnreachable("nodes_unreachable", Action, Quorum, "store nodes are unreachable"):
        "run `systemctl start leasehold-store` on stopped nodes, or `leasehold doctor` to check their connections. \
         If a machine is lost, run `leasehold replace-machine NODE FRONTEND`";
    FrontendDown("frontend_down", Action, Frontends, "relationships have a frontend that is down"):
        "run `leasehold doctor` on that frontend's machine. If it is stopped, run `systemctl start \
         leasehold-frontend`. If it is running, it may still be serving clients: do not restart it, and fix its \
         connection to the store";
    FrontendDrained("frontend_drained", Action, Frontends, "relationships have a drained frontend"):
        "a drained frontend assigns no new leases, even if its partner fails";
    LinkDown("link_down", Action, Frontends, "links are not served by all their frontends"):
        "run `leasehold doctor` on that frontend's machine. If it finds nothing, allow UDP port 547 in the \
         firewall and check that relays forward to both partners";
    UnknownLink("unknown_link", Action, Frontends, "interfaces have no configured link"): EDIT;
    RelayIgnored("relay_ignored", Action, Frontends, "reports of relays whose clients get no response"):
        "make the change that the message names. This clears when the network changes, or when the relay has been \
         silent for 15 minutes";
    ClientsUnanswered("clients_unanswered", Action, Frontends, "reports of many clients that get no response"):
        "run `leasehold trace --link-layer 52:54:00:12:34:56` with a client's MAC address to confirm the cause";
    DuplicateFrontend("duplicate_frontend", Action, Frontends, "frontends are running twice"):
        "run `leasehold doctor` on both machines to find the superseded process, and stop it with `systemctl \
         stop leasehold-frontend`";
    RangesBlocking("ranges_blocking", Action, Ranges, "pools are short of space after a frontend failure"): ENLARGE;
    RangesStuck("ranges_stuck", Action, Ranges, "pools have closed ranges that will not reopen automatically"):
        "a limited `autonomy` lets ranges reopen automatically after future crashes";
    PoolNearlyFull("pool_nearly_full", Action, Pools, "pools are over 90% full"): ENLARGE;
    LinkLimit("link_limit", Action, Warnings, "frontends have links at or near their lease limit"):
        "raise `leases_per_link`, then run `leasehold network apply FILE`";
    DiskFull("disk_full", Action, Disk, "store nodes are low on disk space"):
        "free up space on that node's disk, or shorten `keep` under [history] in its file";
    DiskSlow("disk_slow", Action, Disk, "store nodes have a slow disk"):
        "stop that node, copy its data directory to a faster or dedicated disk, and mount that at the same path";
    RenewalFailing("renewal_failing", Action, Certificates, "certificates are overdue for automatic renewal"):
        format!("look for `renewal_failed` in a frontend's log, or `self_renewal_failed` in a store node's. If the \
         certificate has expired, run `leasehold token create --role ROLE --name NAME`, then `leasehold join TOKEN` \
         on that machine. Without a valid admin profile, run `leasehold certs renew --dir CA_DIR {cert}` instead");
    CertificateExpiring("certificate_expiring", Action, Certificates, "certificates need renewal"):
        format!("run `leasehold certs renew --dir CA_DIR {cert}` on the CA's machine, and install the renewed \
         certificate");
    CaExpiring("ca_expiring", Action, Certificates, "certificates depend on an expiring CA"):
        "rotate the CA, starting with `leasehold certs rotate trust --dir CA_DIR`";
    CaUntrusted("ca_untrusted", Action, Certificates, "nodes do not trust all their peers"):
        "copy the CA's ca.pem and crl.pem to that node";
    CaUnused("ca_unused", Action, Certificates, "nodes trust a CA that no node uses"):
        "run `leasehold certs rotate` again. With an offline CA, run `leasehold certs rotate reissue --dir CA_DIR` and `leasehold certs rotate finish \
         --dir CA_DIR`, and distribute the files after each step; see docs/guides/certificates.md";
    RelaysUnrestricted("relays_unrestricted", Action, Frontends, "interfaces let clients impersonate a relay"): EDIT;
    ClockWrong("clock_wrong", Action, Clocks, "clocks are wrong"):
        "run `timedatectl set-ntp true` there. If NTP is already on, check `timedatectl timesync-status` or \
         `chronyc sources`";
    FileMissing("file_missing", Action, Warnings, "tables of node files are off because files are missing"):
        "look for `file_missing` in that node's log. Copy those files from another node, and restart it";
    SettingsDiffer("settings_differ", Action, Warnings, "settings differ between nodes"):
        "make them the same in the node files, and restart the nodes that you changed, one at a time. [backup], \
         [[hook]] and [[lookup]] need only `systemctl reload leasehold-store`";
    DnsUpdatesFailing("dns_updates_failing", Action, Warnings, "problems with DNS updates"):
        "run `leasehold names --unfinished` to see the DNS server's errors";
    HookEventsDropped("hook_events_dropped", Action, Warnings, "hooks have dropped events"):
        "run `leasehold hooks` and fix the receiver, then update it from `leasehold leases`. To outlast longer \
         outages, raise the hook's `queue_size`";
    HookLagging("hook_lagging", Action, Warnings, "hooks are over five minutes behind"):
        "look for `hook_failed` in the leader's log and fix the receiver. If it is only slow, raise the hook's \
         `concurrency`";
    HookMisconfigured("hook_misconfigured", Action, Warnings, "problems with the configuration of hooks"):
        "correct [[hook]], make it the same in every store node's file, and reload it with `systemctl reload leasehold-store`. If you deleted \
         the hook, run `leasehold hooks remove HOOK`";
    LookupFailing("lookup_failing", Action, Warnings, "new clients cannot be looked up"):
        "run `leasehold lookups` and look for `lookup_failed` in the leader's log. Stored answers still apply";
    LookupAnswerInvalid("lookup_answer_invalid", Action, Warnings, "lookups gave invalid answers"):
        "correct the client's record in the outside system. `leasehold find LINK` lists the clients that got no lease, and this finding clears ten minutes after the last";
    LookupRemovalsHeld("lookup_removals_held", Action, Warnings, "lookups withdrew many answers at once"):
        "check the outside system and its database. If the changes are intended, run `leasehold lookups confirm LOOKUP`";
    LookupMisconfigured("lookup_misconfigured", Action, Warnings, "store nodes lack a lookup"):
        "make [[lookup]] the same in every store node's file, and reload it with `systemctl reload leasehold-store`";
    HistoryFailing("history_failing", Action, Warnings, "problems with the lease history"):
        "fix the disk or file in the message, or correct [history] in that node's file";
    BackupFailing("backup_failing", Action, Warnings, "store nodes have failing or overdue backups"):
        "fix the disk or directory in the message, or correct [backup] in that node's file and run `systemctl reload \
         leasehold-store`. The node tries again within five minutes";
    WitnessFailing("witness_failing", Action, Warnings, "store nodes cannot use their witness"):
        "restore the share or bucket, or correct [witness] in both node files and restart the nodes. Until then, a failure \
         needs `leasehold recover --lost NODE --without-witness`";
    UpgradeIncomplete("upgrade_incomplete", Action, Versions, "signs of an incomplete upgrade"):
        "install the latest package on those machines and restart one process at a time, store nodes first";
    Other("other", Action, Warnings, "other warnings"): INVESTIGATE;
    JournalUnavailable("journal_unavailable", Info, Frontends, "frontends cannot use their journals"):
        "see that frontend's log. Set `lock_file` to a path on a local disk, make sure that the frontend can write \
         there and to /dev/shm, and restart it";
    TwoVoters("two_voters", Info, Quorum, "store nodes cannot tolerate a failure"):
        "add a witness or a third node; see docs/guides/two-machines.md";
    ClientsRefused("clients_refused", Info, Frontends, "reports of many refused clients"):
        "if this is not intended, run `leasehold trace --link-layer 52:54:00:12:34:56` with a client's MAC address to \
         see which rule refuses it";
    RelayStray("relay_stray", Info, Frontends, "reports of stray relayed messages"):
        "no client has kept retrying. If the relay is yours, make the change that the message names. Otherwise this \
         clears after 15 minutes";
    RangesClosed("ranges_closed", Info, Ranges, "pools have closed ranges after a frontend crash"):
        "the ranges reopen automatically, and existing leases are unaffected";
}

impl From<WarningCode> for Code {
    fn from(code: WarningCode) -> Self {
        match code {
            WarningCode::NodesUnreachable => Self::NodesUnreachable,
            WarningCode::RelationshipDown => Self::RelationshipDown,
            WarningCode::LinkDown => Self::LinkDown,
            WarningCode::PoolFull => Self::PoolFull,
            WarningCode::DnsUpdatesFailing => Self::DnsUpdatesFailing,
            WarningCode::DuplicateFrontend => Self::DuplicateFrontend,
            WarningCode::RelaysUnrestricted => Self::RelaysUnrestricted,
            WarningCode::UnknownLink => Self::UnknownLink,
            WarningCode::UpgradeIncomplete => Self::UpgradeIncomplete,
            WarningCode::ReleaseUnsupported => Self::ReleaseUnsupported,
            WarningCode::CertificateExpiring => Self::CertificateExpiring,
            WarningCode::DiskFull => Self::DiskFull,
            WarningCode::DiskSlow => Self::DiskSlow,
            WarningCode::HistoryFailing => Self::HistoryFailing,
            WarningCode::BackupFailing => Self::BackupFailing,
            WarningCode::WitnessFailing => Self::WitnessFailing,
            WarningCode::SettingsDiffer => Self::SettingsDiffer,
            WarningCode::FileMissing => Self::FileMissing,
            WarningCode::LinkLimit => Self::LinkLimit,
            WarningCode::DataLoss => Self::DataLoss,
            WarningCode::JournalUnavailable => Self::JournalUnavailable,
            WarningCode::UnknownLeases => Self::UnknownLeases,
            WarningCode::SharedLine => Self::SharedLine,
            WarningCode::ElectionBlocked => Self::ElectionBlocked,
            WarningCode::RenewalFailing => Self::RenewalFailing,
            WarningCode::CaExpiring => Self::CaExpiring,
            WarningCode::HookLagging => Self::HookLagging,
            WarningCode::HookEventsDropped => Self::HookEventsDropped,
            WarningCode::HookMisconfigured => Self::HookMisconfigured,
            WarningCode::LookupRemovalsHeld => Self::LookupRemovalsHeld,
            WarningCode::LookupFailing => Self::LookupFailing,
            WarningCode::LookupAnswerInvalid => Self::LookupAnswerInvalid,
            WarningCode::LookupMisconfigured => Self::LookupMisconfigured,
            WarningCode::RelayIgnored => Self::RelayIgnored,
            WarningCode::RelayStray => Self::RelayStray,
            WarningCode::ClientsUnanswered => Self::ClientsUnanswered,
            WarningCode::ClientsRefused => Self::ClientsRefused,
            WarningCode::Unspecified => Self::Other,
        }
    }
}
