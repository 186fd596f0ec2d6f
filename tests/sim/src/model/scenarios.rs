//! The configurations to explore. Together they cover every rule, within two minutes on two cores. Each sabotage has
//! the smallest configuration that exposes it.
//!
//! Combining all settings would produce too many states, so each configuration has one focus. The last promise is
//! checked without being made (`check`), so `promises: 2` covers every history of three Replies.

use super::check::{NO_OPEN_RANGE, NOT_FREED, NOT_REFUSED, ONE_OWNER};
use super::config::{Config, Sabotage};

/// One address, two frontends and two clients, with arbitrarily long partitions (FO-211).
const PARTITION: Config = Config {
    name: "one address, partition",
    ticks: 4,
    ..Config::BASE
};

/// A frontend crashes, and its partner takes over.
const CRASH: Config = Config {
    zombies: false,
    crashes: true,
    partner_crashes: false,
    successors_serve: false,
    ..Config::BASE
};

// The three parts of R12. A journal is submitted before its successor opens a session, so two sessions suffice.
const JOURNAL: Config = Config {
    name: "journal",
    journal: true,
    ..CRASH
};
const WORKING_SET: Config = Config {
    name: "working set",
    working_set: true,
    sessions: 3,
    ticks: 1,
    ..CRASH
};
const SKIPS: Config = Config {
    name: "releases skip dead sessions",
    skips: true,
    proofs: true,
    sessions: 3,
    restarting: 2,
    ticks: 2,
    ..CRASH
};

/// Configurations that every test run explores exhaustively.
pub const STANDARD: [Config; 14] = [
    PARTITION,
    Config {
        name: "two addresses",
        addresses: 2,
        ticks: 2,
        ..Config::BASE
    },
    Config {
        name: "nothing granted yet",
        addresses: 2,
        granted: false,
        ticks: 1,
        ..Config::BASE
    },
    Config {
        name: "restarts, zombies, proofs",
        sessions: 3,
        promises: 1,
        ticks: 2,
        crashes: true,
        proofs: true,
        ..Config::BASE
    },
    Config {
        name: "long acknowledgements",
        lifetime: 3,
        ticks: 4,
        releases: false,
        ..Config::BASE
    },
    Config {
        name: "adoption",
        adoption: true,
        ticks: 2,
        ..Config::BASE
    },
    Config {
        name: "clean stops, no leader",
        stops: true,
        stalls: 1,
        ticks: 2,
        ..Config::BASE
    },
    Config {
        name: "duplicates, drift",
        duplicates: true,
        drift: 1,
        window: 2,
        ticks: 1,
        ..Config::BASE
    },
    Config {
        releases: false,
        ..JOURNAL
    },
    Config {
        name: "journal, failing disk, reboots",
        journal_failures: true,
        reboots: true,
        window: 2,
        ticks: 1,
        ..JOURNAL
    },
    WORKING_SET,
    Config {
        name: "working set, two ranges",
        addresses: 2,
        releases: false,
        ticks: 0,
        ..WORKING_SET
    },
    Config {
        name: "working set, full expiry",
        promises: 1,
        releases: false,
        ticks: 3,
        ..WORKING_SET
    },
    SKIPS,
];

/// Slower configurations: 31 million more states and 1.3 GB of memory.
pub const LARGE: [Config; 7] = [
    Config {
        name: "one address, partition, longer",
        ticks: 5,
        ..Config::BASE
    },
    Config {
        name: "two addresses, longer",
        addresses: 2,
        ticks: 3,
        ..Config::BASE
    },
    Config {
        name: "restarts, zombies, proofs, longer",
        sessions: 3,
        promises: 1,
        ticks: 3,
        crashes: true,
        proofs: true,
        restarting: 2,
        ..Config::BASE
    },
    Config {
        name: "adoption and restarts",
        sessions: 3,
        promises: 2,
        ticks: 2,
        zombies: false,
        crashes: true,
        proofs: true,
        adoption: true,
        releases: false,
        ..Config::BASE
    },
    Config {
        name: "clean stops, restarts",
        sessions: 3,
        promises: 1,
        stops: true,
        ticks: 3,
        ..Config::BASE
    },
    Config {
        name: "journal, releases",
        ticks: 3,
        ..JOURNAL
    },
    Config {
        name: "journal, working set, skips",
        journal: true,
        skips: true,
        proofs: true,
        ..WORKING_SET
    },
];

/// A configuration for each sabotage, with the property that it must violate. `None` marks a second line of defence,
/// without which all properties still hold.
///
/// [`Sabotage::FullyExpiredNotFenced`] is one. If an update from a fully expired session is not fenced, it is still
/// stopped by R1 (the session does not own the range), by another client's record or by a newer version.
#[must_use]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
pub fn sabotages() -> Vec<(Config, Option<&'static str>)> {
    let base = Config {
        promises: 2,
        ticks: 1,
        ..Config::BASE
    };
    let one_promise = Config {
        promises: 1,
        ticks: 4,
        ..Config::BASE
    };
    let restarting = Config {
        sessions: 3,
        promises: 1,
        ..Config::BASE
    };
    let adopting = Config {
        adoption: true,
        ..base
    };
    let journal = Config {
        promises: 1,
        ticks: 0,
        ..JOURNAL
    };
    let failing = Config {
        journal_failures: true,
        ..journal
    };
    let working_set = Config {
        promises: 1,
        ticks: 0,
        ..WORKING_SET
    };
    let skips = Config { ticks: 0, ..SKIPS };
    let two_owners = |sabotage, config: Config| (Config { sabotage, ..config }, Some(ONE_OWNER));
    let violates =
        |property, sabotage, config: Config| (Config { sabotage, ..config }, Some(property));
    vec![
        two_owners(Sabotage::BatchesReordered, Config { window: 2, ..base }),
        two_owners(Sabotage::AckOvertakesUpdates, base),
        two_owners(
            Sabotage::BatchesAppliedTwice,
            Config {
                duplicates: true,
                ..base
            },
        ),
        two_owners(Sabotage::FreedUnacknowledged, base),
        two_owners(Sabotage::StaleReleaseAccepted, base),
        violates(
            NOT_FREED,
            Sabotage::AckLowered,
            Config {
                lifetime: 4,
                autonomy: 1,
                packet_delay: 0,
                promises: 4,
                ticks: 5,
                releases: false,
                ..base
            },
        ),
        two_owners(
            Sabotage::ExpiryLowered,
            Config {
                promises: 3,
                ticks: 2,
                ..base
            },
        ),
        two_owners(
            Sabotage::AckCarriedOver,
            Config {
                lifetime: 3,
                ticks: 4,
                ..base
            },
        ),
        two_owners(Sabotage::NotRevived, base),
        two_owners(
            Sabotage::DeadlineFromResponse,
            Config {
                ticks: 5,
                ..one_promise
            },
        ),
        two_owners(Sabotage::LeadPastDeadline, one_promise),
        two_owners(Sabotage::LateSend, one_promise),
        two_owners(
            Sabotage::FullExpiryIgnoresAck,
            Config {
                lifetime: 4,
                ticks: 4,
                ..base
            },
        ),
        two_owners(
            Sabotage::FullExpiryWithoutMargin,
            Config {
                drift: 1,
                ticks: 5,
                ..one_promise
            },
        ),
        two_owners(
            Sabotage::ExpiryWithoutMargin,
            Config {
                ticks: 2,
                ..one_promise
            },
        ),
        two_owners(
            Sabotage::ExtendedPastDeadline,
            Config {
                autonomy: 4,
                promises: 3,
                ticks: 6,
                releases: false,
                ..base
            },
        ),
        (
            Config {
                sabotage: Sabotage::FullyExpiredNotFenced,
                releases: false,
                ..PARTITION
            },
            None,
        ),
        violates(
            NO_OPEN_RANGE,
            Sabotage::SupersededServed,
            Config {
                granted: false,
                ticks: 0,
                ..restarting
            },
        ),
        two_owners(
            Sabotage::ReopenedImmediately,
            Config {
                ticks: 1,
                ..restarting
            },
        ),
        two_owners(
            Sabotage::FalseProof,
            Config {
                proofs: true,
                ticks: 2,
                ..restarting
            },
        ),
        two_owners(
            Sabotage::AdoptedAfterRecord,
            Config {
                ticks: 0,
                ..adopting
            },
        ),
        violates(
            NOT_REFUSED,
            Sabotage::AdoptedUnclean,
            Config {
                sessions: 3,
                ticks: 2,
                zombies: false,
                crashes: true,
                proofs: true,
                releases: false,
                ..adopting
            },
        ),
        two_owners(Sabotage::ReplyBeforeJournal, journal),
        two_owners(Sabotage::ReplyWithStaleJournal, failing),
        two_owners(
            Sabotage::BatchNumberNotChecked,
            Config {
                promises: 2,
                ..failing
            },
        ),
        two_owners(
            Sabotage::UnsealedJournalTrusted,
            Config {
                reboots: true,
                ..journal
            },
        ),
        two_owners(Sabotage::AssignedBeforeSync, working_set),
        two_owners(Sabotage::RemovedWhileUnreported, working_set),
        two_owners(Sabotage::VersionNotChecked, working_set),
        two_owners(Sabotage::UnseenDeathSkipped, skips),
        two_owners(Sabotage::SkippedWithoutMargin, skips),
        violates(
            NOT_REFUSED,
            Sabotage::DeadSessionAccepted,
            Config { ticks: 1, ..skips },
        ),
    ]
}
