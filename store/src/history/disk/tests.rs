//! Compares the database with a sorted map of changes.

use std::collections::BTreeMap;
use std::path::Path;

use leasehold_proto::v1::{Change, ChangeKind, HistoryMark, Holder, Prefix, RelayPath};
use leasehold_store_raft::rocks::{HistoryBatch, HistoryDb};
use prost::Message;

use super::keys::{Table, day_of};
use super::{Block, ChangeId, DAY_MS, Database, Subject, block};
use crate::history::spans::span;

struct Random(u64);

impl Random {
    fn below(&mut self, end: u8) -> u8 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        self.0.to_be_bytes()[0] % end
    }

    fn bytes(&mut self) -> Vec<u8> {
        let len = [0, 1, 9, 16, 200][usize::from(self.below(5))];
        [vec![7; len], vec![self.below(3); self.below(3).into()]].concat()
    }

    fn change(&mut self, index: u64, place: u32) -> Change {
        let path = RelayPath {
            relay: self.bytes(),
            link_address: self.bytes(),
            peer_address: self.bytes(),
            interface_id: vec![b'a' + self.below(26)],
            remote_id: self.bytes(),
            subscriber_id: self.bytes(),
            link_layer: self.bytes(),
        };
        let prefix = Prefix {
            address: vec![self.below(20); 16],
            length_bits: 64 << self.below(2),
        };
        let holder = Holder {
            prefix: (self.below(20) > 0).then_some(prefix),
            duid: vec![self.below(20); 3 + usize::from(self.below(2))],
            kind: i32::from(self.below(4)) - 1,
            iaid: u32::MAX >> self.below(32),
            link: ["é", "è", ""][usize::from(self.below(3))].into(),
            pool: self.below(12).to_string(),
            path: (self.below(4) > 0).then_some(path),
            client_interface: self.0 * u64::from(self.below(2)),
        };
        Change {
            // Pairs of entries share a millisecond.
            at_unix_ms: index / 2 * (DAY_MS / 16),
            index,
            place,
            kind: self.below(8).into(),
            holder: Some(holder),
            since_unix_ms: self.0,
            until_unix_ms: u64::MAX >> self.below(64),
            frontend: self.below(2).to_string(),
            is_inherited: self.below(2) == 0,
            delay_ms: u64::from(self.below(2)) << self.below(42),
        }
    }
}

fn encode(changes: &[Change]) -> Vec<Block> {
    Block::encode(changes, |change, into| into.clone_from(change))
}

/// Writes in the legacy layout, and returns the mark that it found.
fn write_legacy(path: &Path, changes: &[Change], mark: &HistoryMark) -> HistoryMark {
    let db = HistoryDb::open(path).unwrap();
    let mut batch = HistoryBatch::default();
    let meta = db.meta().unwrap();
    let column = db.changes().unwrap();

    for change in changes {
        let key = ChangeId::of(change).key(Table::LegacyChanges);
        let holder = change.holder.as_ref().unwrap();
        let mut index = |table: Table, one: &[u8], two: &[u8]| {
            batch.put(
                column,
                &table.key(day_of(change.at_unix_ms), &[one, two, &key[5..]].concat()),
                &[],
            );
        };
        index(
            Table::LegacyClients,
            &[holder.duid.len().try_into().unwrap()],
            &holder.duid,
        );
        if let Some(prefix) = &holder.prefix {
            index(
                Table::LegacyAddresses,
                &prefix.address,
                &[prefix.length_bits.try_into().unwrap()],
            );
        }
        batch.put(
            column,
            &key,
            &Change {
                at_unix_ms: 0,
                index: 0,
                place: 0,
                ..change.clone()
            }
            .encode_to_vec(),
        );
    }

    let found = meta.get(b"mark").unwrap().unwrap_or_default();
    batch.put(meta, b"mark", &mark.encode_to_vec());
    db.write(batch, true).unwrap();
    HistoryMark::decode(&found[..]).unwrap()
}

fn compare(db: &Database, model: &BTreeMap<ChangeId, Change>, random: &mut Random) {
    let check = |subject: Subject<'_>, is_wanted: &dyn Fn(&Change, &Holder) -> bool| {
        let mut wanted = model
            .values()
            .filter(|change| is_wanted(change, change.holder.as_ref().unwrap()));
        let visit = |change| {
            assert_eq!(Some(&change), wanted.next(), "{subject:?}");
            true
        };
        db.scan_subject(subject, 0, visit).unwrap();
        assert_eq!(wanted.next(), None, "{subject:?}");
    };

    let prefix = Prefix {
        address: vec![random.below(20); 16],
        length_bits: 64,
    };
    let duid = [random.below(20); 3];
    check(Subject::Prefix(&prefix), &|_, holder| {
        holder.prefix.as_ref() == Some(&prefix)
    });
    check(Subject::Client(&duid), &|_, holder| holder.duid == duid);

    let port = random.below(26);
    check(Subject::Alias(&[b'A' + port]), &|change, holder| {
        change.kind() != ChangeKind::Renewed
            && holder
                .path
                .as_ref()
                .is_some_and(|path| path.interface_id == [b'a' + port])
    });

    let from = *model
        .keys()
        .nth(model.len() * usize::from(random.below(100)) / 100)
        .unwrap();
    let mut page = Vec::new();
    let visit = |change| {
        page.push(change);
        page.len() < 200
    };
    db.scan(from, visit).unwrap();
    assert!(
        page.iter()
            .eq(model.range(from..).map(|(_, change)| change).take(200))
    );
}

#[test]
fn agrees_with_a_model_through_upgrade_replay_backfill_restart_and_retention() {
    let dir = tempfile::tempdir().unwrap();
    let mut random = Random(1);
    let mut entry = |index: u64| -> Vec<Change> {
        // The places of a very large entry share index locations.
        let (len, step) = [(70, 1), (6, 1024)]
            .get(usize::from(random.below(12)))
            .copied()
            .unwrap_or((3, 1));
        (0..len)
            .map(|place| random.change(index, place * step))
            .collect()
    };
    let mut entries: Vec<_> = (0..100).map(&mut entry).collect();
    // The legacy layout does not index aliases, which renewals do not have.
    entries
        .iter_mut()
        .step_by(7)
        .flatten()
        .for_each(|change| change.set_kind(ChangeKind::Renewed));
    let legacy: Vec<_> = entries.iter().step_by(7).flatten().cloned().collect();
    write_legacy(dir.path(), &legacy, &HistoryMark::default());
    let mut model: BTreeMap<_, _> = legacy
        .into_iter()
        .map(|change| (ChangeId::of(&change), change))
        .collect();

    let mut db = Database::open(dir.path()).unwrap();
    for step in 1..=160 {
        let mut changes = entries[usize::from(random.below(100))].clone();
        let blocks = if random.below(3) == 0 {
            encode(&changes)
        } else {
            changes.retain(|_| random.below(2) == 0);
            let mut new = changes.clone();
            new.retain(|change| !model.contains_key(&ChangeId::of(change)));
            changes.reverse();
            let blocks = db.blocks_to_add(&mut changes).unwrap();
            changes.sort_by_key(ChangeId::of);
            assert_eq!(changes, new);
            blocks
        };
        db.write(&blocks, Vec::new(), &mut HistoryMark::default())
            .unwrap();
        model.extend(
            changes
                .into_iter()
                .map(|change| (ChangeId::of(&change), change)),
        );
        if step == 20 {
            drop(db);
            db = Database::open(dir.path()).unwrap();
        }
        if step == 150 {
            db.drop_before(DAY_MS + 1).unwrap();
            model.retain(|id, _| id.at_unix_ms >= DAY_MS);
        }
        if step % 10 == 0 {
            compare(&db, &model, &mut random);
        }
    }
}

#[test]
fn a_downgraded_node_sees_a_gap_and_a_second_upgrade_closes_it() {
    let dir = tempfile::tempdir().unwrap();
    let mark = |recorded: &[(u64, u64)], lengths_bits: &[u32], next_outgoing| HistoryMark {
        recorded: recorded
            .iter()
            .map(|(from, until)| span(*from, *until))
            .collect(),
        index: recorded.last().unwrap().1,
        lengths_bits: lengths_bits.to_vec(),
        next_outgoing,
        ..HistoryMark::default()
    };
    write_legacy(dir.path(), &[], &mark(&[(1, 2)], &[128], 5));
    let db = Database::open(dir.path()).unwrap();
    assert_eq!(db.mark().unwrap(), mark(&[(1, 2)], &[128], 5));
    db.write(
        &[],
        vec![Change::default()],
        &mut mark(&[(1, 3)], &[128, 56], 5),
    )
    .unwrap();
    assert_eq!(db.mark().unwrap(), mark(&[(1, 3)], &[128, 56], 6));
    drop(db);
    assert_eq!(
        write_legacy(dir.path(), &[], &mark(&[(1, 2), (3, 4)], &[128, 48], 7)),
        HistoryMark {
            index: 0,
            ..mark(&[(1, 2)], &[128], 6)
        }
    );
    assert_eq!(
        Database::open(dir.path()).unwrap().mark().unwrap(),
        mark(&[(1, 4)], &[48, 128, 56], 7)
    );
}

#[test]
fn a_truncated_block_is_malformed() {
    let block = encode(&[Random(2).change(1, 0)]).remove(0);
    assert!(
        (1..block.bytes.len())
            .all(|len| block::decode(block.id, &block.bytes[..len], None).is_none())
    );
}
