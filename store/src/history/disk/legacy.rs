//! Reads the layout of log format 3, which has three rows for each change.
//!
//! | Key | Value |
//! | --- | --- |
//! | day, 0, id | the change |
//! | day, 1, address, length, id | |
//! | day, 2, DUID length, DUID, id | |

use leasehold_proto::v1::Change;
use leasehold_store_raft::rocks::{DiskError, HistoryDb};
use prost::Message;

use super::keys::{ChangeId, Table};
use super::subject::Subject;

/// One day's changes from `from` on.
pub(super) fn changes(
    db: &HistoryDb,
    day: u32,
    from: ChangeId,
) -> Result<impl Iterator<Item = Result<Change, DiskError>>, DiskError> {
    let rows = db.changes()?.rows(
        &Table::LegacyChanges.key(day, &[]),
        &from.key(Table::LegacyChanges),
    );
    Ok(rows.map(move |row| row.and_then(|(key, value)| decode(db, &key, &value))))
}

/// One day's changes of a subject.
pub(super) fn changes_of(
    db: &HistoryDb,
    day: u32,
    subject: Subject<'_>,
) -> Result<impl Iterator<Item = Result<Change, DiskError>>, DiskError> {
    let start = match subject {
        Subject::Prefix(prefix) => u8::try_from(prefix.length_bits)
            .ok()
            .map(|len| Table::LegacyAddresses.key(day, &[&prefix.address[..], &[len]].concat())),
        Subject::Client(duid) => u8::try_from(duid.len())
            .ok()
            .map(|len| Table::LegacyClients.key(day, &[&[len], duid].concat())),
        Subject::Alias(_) => None,
    };

    let column = db.changes()?;
    let id_at = start.as_ref().map_or(0, Vec::len);
    let read = move |index_key: &[u8]| -> Result<Option<Change>, DiskError> {
        let key = Table::LegacyChanges.key(day, &index_key[id_at..]);
        // Its day may have been dropped meanwhile.
        column
            .get(&key)?
            .map(|value| decode(db, &key, &value))
            .transpose()
    };

    let rows = start
        .into_iter()
        .flat_map(move |start| column.rows(&start, &[]));
    Ok(rows.filter_map(move |row| row.and_then(|(key, _)| read(&key)).transpose()))
}

fn decode(db: &HistoryDb, key: &[u8], value: &[u8]) -> Result<Change, DiskError> {
    let id = ChangeId::parse(key).ok_or_else(|| db.damaged(key))?;
    let change = Change::decode(value).map_err(|_| db.damaged(key))?;
    Ok(Change {
        at_unix_ms: id.at_unix_ms,
        index: id.index,
        place: id.place,
        ..change
    })
}
