//! Tests of the history on a real disk. `machine/tests/changes` covers which changes are collected.

mod copies;
mod short_leases;

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ChangeKind::{Expired, Leased, Released, Renewed};
use leasehold_model::relay_path;
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseState, RelayData};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{
    BindingKey, Duid, Epoch, FrontendId, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix,
};
use leasehold_proto::v1::{ChangeKind, HistoryPage, TimeSpan};
use leasehold_store_core::machine::{Change, ChangedRecord};
use leasehold_store_formats::history::ChangeView;
use leasehold_store_raft::SideRecord;

use super::spans::span;
use super::*;

const HOUR: u64 = 3_600_000;
/// 2026-03-01, 00:00 UTC: cluster time 0.
const START: u64 = 1_772_323_200_000;
const ALWAYS: TimeSpan = TimeSpan {
    from_unix_ms: 0,
    until_unix_ms: u64::MAX,
};
const HOME: &str = "2001:db8:f000:100::/56";

fn open(dir: &Path, lines: Option<LinesConfig>) -> History {
    let config = HistoryConfig {
        dir: dir.join("history"),
        keep: Duration::from_millis(240 * HOUR),
        lines,
    };
    History::open(config).unwrap()
}

fn duid(client: u8) -> Duid {
    Duid::new(&[0, 3, 0, 1, client]).unwrap()
}

/// Relay data for two relays; the inner one identifies the port.
fn via_relays(port: &[u8]) -> LeaseExtra {
    let option =
        |code: u8, data: &[u8]| [&[0, code, 0, u8::try_from(data.len()).unwrap()], data].concat();
    let level =
        |link: u8, options: Vec<u8>| [&[12, 0][..], &[link; 16], &[0; 16], &options].concat();
    let inner = level(
        0x20,
        [
            option(18, port),
            option(37, b"\0\0\x0d\xe9line 7"),
            option(79, &[0, 1, 2, 0, 0, 0, 0, 9]),
        ]
        .concat(),
    );
    let relay_chain = level(0, [option(18, b"outer"), option(9, &inner)].concat());
    let relay = RelayData {
        peer_address: 9.into(),
        relay_chain: &relay_chain,
        relay_source: Some((1.into(), 547)),
    };
    LeaseExtra::new(Some(relay), false, None)
}

/// Applies a change to a 48-hour lease at `hour`, which is also its log index.
fn apply(history: &History, hour: u64, kind: ChangeKind, client: u8, port: &[u8]) {
    history.applied(entry(hour, kind, client, port));
    history.save();
}

fn entry(hour: u64, kind: ChangeKind, client: u8, port: &[u8]) -> AppliedChanges {
    let time = ClusterTime::from_millis(hour * HOUR);
    let lease = Lease {
        prefix: HOME.parse().unwrap(),
        pool: PoolId(1),
        binding: BindingKey {
            link: LinkId(1),
            duid: duid(client),
            kind: IaKind::Pd,
            iaid: Iaid(7),
        },
        state: LeaseState::Active,
        state_since: time,
        valid_until: ClusterTime::from_millis((hour + 48) * HOUR),
        preferred: Lifetime::INFINITE,
        valid: Lifetime::INFINITE,
        acked_until: time,
        client_last_contact: time,
        contact_unix_ms: 0,
        epoch: Epoch::NONE,
        version: LogIndex(hour),
        others_version: LogIndex(0),
        confirmation: Default::default(),
        created: LogIndex(0),
        extra: Some(via_relays(port)),
    };
    let frontend = (kind != Expired).then(|| FrontendId::new("fe-a").unwrap());
    let changes = vec![Change {
        made_unix_ms: 0,
        kind,
        record: ChangedRecord::Lease(Arc::new(lease), None),
        frontend,
    }];
    let clocks = Clocks {
        time,
        unix_ms: START + hour * HOUR,
    };
    AppliedChanges {
        position: (1, hour),
        clocks,
        wall_clock: Default::default(),
        network: None,
        changes,
    }
}

fn hours(from: u64, until: u64) -> TimeSpan {
    span(START + from * HOUR, START + until * HOUR)
}

/// Formats each assignment as client, first and last hour, and end reason.
fn find(history: &History, query: &HistoryQuery, during: TimeSpan, now_hour: u64) -> Vec<String> {
    let (assignments, _) = history
        .assignments(query, during, Default::default(), START + now_hour * HOUR)
        .unwrap();
    let hour = |ms| (ms - START) / HOUR;
    let describe = |h: leasehold_proto::v1::Holding| {
        format!(
            "{} {}-{} {}",
            h.holder.unwrap().duid[4],
            hour(h.from_unix_ms),
            hour(h.until_unix_ms),
            h.end
        )
    };
    assignments.into_iter().map(describe).collect()
}

fn inside() -> HistoryQuery {
    HistoryQuery::Address("2001:db8:f000:1ff::7/128".parse::<Prefix>().unwrap().bits())
}

#[test]
fn assignments_are_found_by_address_client_and_time_after_restart() {
    let dir = tempfile::tempdir().unwrap();
    let history = open(dir.path(), None);
    for (hour, kind, client, port) in [
        (1, Leased, 1, "a"),
        (30, Renewed, 1, "a"),
        (60, Renewed, 1, "b"),
        (70, Released, 1, "b"),
        (100, Leased, 2, "c"),
    ] {
        apply(&history, hour, kind, client, port.as_bytes());
    }
    history.close();
    let history = open(dir.path(), None);
    assert_eq!(
        find(&history, &inside(), ALWAYS, 101),
        ["1 1-60 moved", "1 60-70 released", "2 100-148 held"]
    );
    assert_eq!(
        find(&history, &inside(), hours(45, 45), 101),
        ["1 1-60 moved"]
    );
    assert_eq!(find(&history, &inside(), hours(71, 99), 101), [""; 0]);
    assert_eq!(
        find(&history, &HistoryQuery::Client(duid(2)), ALWAYS, 200),
        ["2 100-148 expired"]
    );
    assert_eq!(
        find(&history, &HistoryQuery::Address(1), ALWAYS, 101),
        [""; 0]
    );
    let (changes, next) = history.changes(hours(30, 70), &[], START).unwrap();
    assert_eq!(
        (
            changes
                .iter()
                .map(|change| change.index)
                .collect::<Vec<_>>(),
            next
        ),
        (vec![30, 60, 70], vec![])
    );
}

#[test]
fn replay_is_idempotent_and_snapshot_gap_is_missing_until_fetched() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let file = dirs[0].path().join("lines");
    let lines = Some(LinesConfig {
        to: LinesTarget::File(file.clone()),
        hash_key: None,
    });
    let behind = open(dirs[0].path(), lines);
    let whole = open(dirs[1].path(), None);
    let script = [
        (1, Leased, 1),
        (2, Renewed, 1),
        (3, Released, 1),
        (4, Leased, 2),
        (5, Renewed, 2),
    ];
    script
        .iter()
        .for_each(|(hour, kind, client)| apply(&whole, *hour, *kind, *client, b"a"));
    apply(&behind, 1, Leased, 1, b"a");
    apply(&behind, 2, Renewed, 1, b"a");
    behind.loaded((1, 1));
    apply(&behind, 2, Renewed, 1, b"a");
    behind.loaded((1, 4));
    apply(&behind, 5, Renewed, 2, b"a");
    let now = START + 6 * HOUR;
    assert_eq!(behind.missing(None, now, true), [hours(2, 5)]);
    assert_eq!(behind.missing(None, now, false), [hours(2, 5), hours(5, 6)]);
    assert_eq!(behind.gaps_to_backfill(now).last(), Some(&hours(2, 5)));

    whole
        .pages(now)
        .for_each(|page| behind.backfill(page.unwrap()).unwrap());
    assert_eq!(behind.missing(None, now, true), []);
    assert_eq!(
        behind.changes(ALWAYS, &[], now).unwrap(),
        whole.changes(ALWAYS, &[], now).unwrap()
    );
    while behind.write_lines() {}
    assert_eq!(
        std::fs::read_to_string(file).unwrap().lines().count(),
        script.len()
    );
}

#[test]
fn a_backup_merges_with_surviving_history_and_the_rest_is_a_gap() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let lost = open(dirs[0].path(), None);
    let survivor = open(dirs[1].path(), None);
    for hour in 1..=3 {
        let entry = |port: u16| entry(hour, Renewed, 1, &port.to_be_bytes());
        lost.applied(AppliedChanges {
            changes: (0..900).flat_map(|port| entry(port).changes).collect(),
            ..entry(0)
        });
    }
    lost.save();
    (5..=6).for_each(|hour| apply(&survivor, hour, Renewed, 1, b"a"));
    // The survivor joins another cluster with the same incarnation.
    survivor.loaded((1, 2));
    survivor.applied(AppliedChanges {
        position: (1, 3),
        ..entry(8, Renewed, 1, b"a")
    });
    survivor.save();

    let now = START + 9 * HOUR;
    let pages: Vec<_> = lost.pages(now).map(Result::unwrap).collect();
    survivor.backfill(pages[0].clone()).unwrap();
    assert!(
        survivor.missing(None, now, true)[0].from_unix_ms < START + 3 * HOUR,
        "interrupted"
    );
    pages
        .into_iter()
        .for_each(|page| survivor.backfill(page).unwrap());
    assert_eq!(
        survivor.missing(None, now, true),
        [hours(3, 5), hours(6, 8)]
    );
    assert_eq!(
        survivor
            .pages(now)
            .map(|page| page.unwrap().changes.len())
            .sum::<usize>(),
        2703
    );
}

#[test]
fn a_fetch_writes_each_missed_line_once_and_none_from_before_the_node() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let file = dirs[0].path().join("lines");
    let lines = Some(LinesConfig {
        to: LinesTarget::File(file.clone()),
        hash_key: None,
    });
    let late = open(dirs[0].path(), lines);
    let whole = open(dirs[1].path(), None);

    (1..=6).for_each(|hour| apply(&whole, hour, Renewed, 1, b"a"));
    apply(&late, 3, Renewed, 1, b"a");
    late.loaded((1, 5));
    apply(&late, 6, Renewed, 1, b"a");

    // Chunks overlap, and one ends in the same millisecond as a change that is only in the next.
    for (sent, complete) in [
        ((1, 1), (0, 1)),
        ((2, 3), (1, 4)),
        ((4, 6), (4, 6)),
        ((4, 6), (4, 6)),
    ] {
        let changes = whole.changes(hours(sent.0, sent.1), &[], START).unwrap().0;
        late.backfill(HistoryPage {
            changes,
            complete: vec![hours(complete.0, complete.1)],
            ..Default::default()
        })
        .unwrap();
    }

    while late.write_lines() {}
    let hour = |line: &str| line.split_once("2026-03-01T").unwrap().1[..2].to_owned();
    let written: Vec<_> = std::fs::read_to_string(file)
        .unwrap()
        .lines()
        .map(hour)
        .collect();
    assert_eq!(written, ["03", "06", "04", "05"]);
}

#[test]
fn pause_in_cluster_time_is_an_outage_even_across_restart() {
    let dir = tempfile::tempdir().unwrap();
    let history = open(dir.path(), None);
    apply(&history, 1, Leased, 1, b"a");
    apply(&history, 2, Renewed, 1, b"a");
    history.close();
    let history = open(dir.path(), None);
    history.loaded((1, 2));
    for hour in [3, 4] {
        let mut late = entry(hour, Renewed, 1, b"a");
        late.clocks.unix_ms += HOUR;
        history.applied(late);
    }
    history.save();
    assert_eq!(history.outages(&[ALWAYS]), [hours(2, 4)]);
    assert_eq!(history.outages(&[hours(0, 1), hours(5, 9)]), []);

    // The store was down for only one hour of the days that this node missed.
    history.loaded((1, 89));
    let mut late = entry(90, Renewed, 1, b"a");
    late.clocks.unix_ms += 2 * HOUR;
    history.applied(late);
    history.save();
    assert_eq!(history.outages(&[ALWAYS]), [hours(2, 4)]);
}

#[test]
fn a_clock_that_was_ahead_hides_no_later_gap() {
    let dir = tempfile::tempdir().unwrap();
    let history = open(dir.path(), None);
    for (index, hour) in [(1, 1), (2, 50), (3, 2), (9, 7)] {
        history.loaded((1, index - 1));
        history.applied(AppliedChanges {
            position: (1, index),
            ..entry(hour, Renewed, 1, b"a")
        });
    }
    history.save();
    assert_eq!(history.missing(None, START + 8 * HOUR, true), [hours(2, 7)]);

    let mut ahead = entry(10, Renewed, 1, b"a");
    ahead.clocks.unix_ms += 9000 * HOUR;
    history.applied(ahead);
    apply(&history, 11, Renewed, 1, b"a");
    assert_eq!(history.outages(&[hours(12, 9000)]), []);
}

#[test]
fn lease_revived_by_restore_counts_only_from_renewal() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [left, back] = [0, 1].map(|which| open(dirs[which].path(), None));
    for history in [&left, &back] {
        apply(history, 1, Leased, 1, b"a");
        apply(history, 2, Released, 1, b"a");
    }
    apply(&left, 9, Released, 1, b"a");
    apply(&left, 49, Expired, 1, b"a");
    assert_eq!(find(&left, &inside(), ALWAYS, 50), ["1 1-2 released"]);
    apply(&back, 9, Renewed, 1, b"a");
    assert_eq!(
        find(&back, &inside(), ALWAYS, 10),
        ["1 1-2 released", "1 9-57 held"]
    );
}

#[test]
fn a_backup_neither_revives_a_fixed_lease_nor_undoes_a_later_renewal() {
    let dir = tempfile::tempdir().unwrap();
    let history = open(dir.path(), None);
    let from_backup = |client| {
        let mut old = entry(1, Renewed, client, b"a");
        old.changes[0].frontend = None;
        leasehold_proto::v1::Change {
            is_inherited: false,
            ..change(&old.changes[0], None, old.clocks, &Default::default())
        }
    };
    apply(&history, 1, Leased, 1, b"a");
    apply(&history, 2, Released, 1, b"a");
    apply(&history, 3, Leased, 2, b"b");
    apply(&history, 9, Renewed, 2, b"b");
    let current = ((u64::MAX, 0), vec![from_backup(1), from_backup(2)]);
    let (assignments, _) = history
        .assignments(&inside(), ALWAYS, current, START + 10 * HOUR)
        .unwrap();
    let spans: Vec<_> = assignments
        .iter()
        .map(|held| span(held.from_unix_ms, held.until_unix_ms))
        .collect();
    assert_eq!(spans, [hours(1, 2), hours(3, 57)]);

    // A fixed lease runs out without a record, and goes to another client.
    apply(&history, 60, Leased, 3, b"c");
    let shifted = leasehold_proto::v1::Change {
        until_unix_ms: START + 99 * HOUR,
        ..from_backup(2)
    };
    let (assignments, _) = history
        .assignments(
            &inside(),
            hours(70, 70),
            ((u64::MAX, 0), vec![shifted]),
            START,
        )
        .unwrap();
    assert_eq!(assignments.len(), 1, "{assignments:?}");
}

#[test]
fn expired_fixed_lease_is_used_only_without_recorded_history() {
    let dir = tempfile::tempdir().unwrap();
    let history = open(dir.path(), None);
    let expired = entry(60, Expired, 1, b"a");
    let expired = leasehold_proto::v1::Change {
        since_unix_ms: START,
        ..change(
            &expired.changes[0],
            None,
            expired.clocks,
            &Default::default(),
        )
    };
    let ends = || {
        let current = ((u64::MAX, 0), vec![expired.clone()]);
        let (assignments, _) = history
            .assignments(&inside(), ALWAYS, current, START + 70 * HOUR)
            .unwrap();
        assignments
            .iter()
            .map(|held| (held.until_unix_ms - START) / HOUR)
            .collect::<Vec<_>>()
    };
    assert_eq!(ends(), [60]);
    apply(&history, 1, Leased, 1, b"a");
    assert_eq!(ends(), [49]);
}

#[test]
fn early_expiry_ends_the_assignment() {
    let dir = tempfile::tempdir().unwrap();
    let history = open(dir.path(), None);
    apply(&history, 1, Leased, 1, b"a");
    let mut cut = entry(5, Expired, 1, b"a");
    if let ChangedRecord::Lease(lease, _) = &mut cut.changes[0].record {
        Arc::make_mut(lease).created = LogIndex(1);
    }
    history.applied(cut);
    history.save();
    assert_eq!(find(&history, &inside(), ALWAYS, 9), ["1 1-5 expired"]);
}

// Covers SEC-08.
#[test]
fn retention_hides_and_deletes_old_changes_but_ignores_one_wrong_clock() {
    let dir = tempfile::tempdir().unwrap();
    let history = open(dir.path(), None);
    apply(&history, 1, Leased, 1, b"a");
    apply(&history, 49, Expired, 1, b"a");
    history.drop_old(START + 9000 * HOUR).unwrap();
    assert_eq!(find(&history, &inside(), ALWAYS, 9000), ["1 1-49 expired"]);
    apply(&history, 400, Leased, 2, b"a");
    assert_eq!(find(&history, &inside(), hours(2, 3), 400), [""; 0]);
    assert_eq!(
        history.missing(Some(hours(2, 400)), u64::MAX, true),
        [hours(2, 160)]
    );
    history.drop_old(START + 400 * HOUR).unwrap();
    // Query as of an earlier hour, when retention would hide nothing, to show that the data was deleted.
    assert_eq!(find(&history, &inside(), ALWAYS, 2), ["2 400-448 held"]);
}

// Covers SEC-08.
#[test]
fn lines_queue_for_syslog_hash_clients_and_escape_relay_data() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("log");
    let key = dir.path().join("key");
    std::fs::write(&key, "\u{feff}0123456789abcdef\r\n").unwrap();
    let history = open(
        dir.path(),
        Some(LinesConfig {
            to: LinesTarget::Syslog(socket.clone()),
            hash_key: Some(key),
        }),
    );

    apply(&history, 1, Leased, 1, b"eth\"0");
    apply(&history, 2, Renewed, 1, b"a\nb");
    assert!(!history.write_lines());
    assert!(history.metrics().problems[0].contains("they are queued on disk"));

    let syslog = UnixDatagram::bind(&socket).unwrap();
    while history.write_lines() {}
    assert_eq!(history.metrics().problems, [""; 0]);

    let next = || -> serde_json::Value {
        let mut line = [0; 2048];
        let len = syslog.recv(&mut line).unwrap();
        serde_json::from_slice(
            line[..len]
                .strip_prefix(b"<134>leasehold-history: ")
                .unwrap(),
        )
        .unwrap()
    };
    let first = next();
    let fields = ["at", "change", "lease", "relay", "interface_id", "duid"]
        .map(|field| first[field].as_str().unwrap());
    // printf 0003000101 | openssl dgst -sha256 -hmac 0123456789abcdef
    assert_eq!(
        fields,
        [
            "2026-03-01T01:00:00.000Z",
            "leased",
            HOME,
            "::1",
            "eth\"0",
            "ec0eb48160c30e6da50cc9b5628abd1b"
        ]
    );
    assert!(
        ["remote_id", "link_layer", "peer_address"]
            .iter()
            .all(|field| first[field].as_str().unwrap().len() == 32)
    );
    assert_eq!(next()["interface_id"], "0x610a62");

    let plain = ChangeView::from(&history.changes(ALWAYS, &[], START).unwrap().0[0]).holder;
    assert_eq!(
        (plain.remote_id.unwrap(), plain.link_layer.unwrap()),
        ("3561:line 7".into(), "020000000009".into())
    );
}

#[test]
fn truncated_relay_chain_still_yields_a_path() {
    let extra = via_relays(b"a");
    let whole = extra.relay().unwrap();
    for len in 0..=whole.relay_chain.len() {
        let cut = RelayData {
            relay_chain: &whole.relay_chain[..len],
            ..whole
        };
        assert_eq!(relay_path::parse(cut).unwrap().relay.len(), 16);
    }
}
