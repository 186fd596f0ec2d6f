//! A small state machine whose rows can be verified to match a prefix of the log.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use leasehold_store_core::row::{Row, RowError};
use leasehold_store_raft::{AppliedEntry, Replicated};

use super::support::TIMEOUT;

const SLOTS: u64 = 50;

/// Artificial load delay that simulates a large state.
pub(crate) static LOAD_DELAY_MS: AtomicU64 = AtomicU64::new(0);

/// Counts applied entries. Row `total` holds the count and a chained checksum, and row `slot-N` the last count for
/// that slot, so a mix of rows from different log prefixes is detected.
#[derive(Default)]
pub(crate) struct Counter {
    pub(crate) total: u64,
    pub(crate) chain: u64,
    slots: BTreeMap<u64, u64>,
    last_loaded: Vec<u8>,
    /// The total right after the last restore.
    pub(crate) restored: u64,
    pub(crate) restores: u32,
    /// Entries that start with [`BULK`], by row key. They are not counted.
    pub(crate) bulk: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Blocks the next entry until this channel is closed.
    pub(crate) pause: Option<mpsc::Receiver<()>>,
}

pub(crate) fn chained(chain: u64, payload: &[u8]) -> u64 {
    payload
        .iter()
        .fold(chain ^ 0xcbf2_9ce4_8422_2325, |sum, byte| {
            (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
        })
}

/// The `n`th test payload, counting from 0.
pub(crate) fn payload(n: u64) -> Bytes {
    let mut bytes = n.to_be_bytes().to_vec();
    bytes.resize(64, 7);
    bytes.into()
}

impl Counter {
    /// Checks that the state is the result of applying the first `total` payloads in order.
    pub(crate) fn check(&self) {
        let chain = (0..self.total).fold(0, |chain, n| chained(chain, &payload(n)));
        assert_eq!(self.chain, chain, "the chain of {} entries", self.total);
        for slot in 0..SLOTS.min(self.total) {
            let last = (0..self.total).rev().find(|n| n % SLOTS == slot);
            assert_eq!(
                self.slots.get(&slot).copied(),
                last,
                "slot {slot} of {}",
                self.total
            );
        }
    }
}

/// An entry that adds a row which `load` rejects.
pub(crate) const FROM_NEWER_RELEASE: &[u8] = b"of a later release";

/// An entry with this prefix is stored whole in its own row, to make the state large.
pub(crate) const BULK: &[u8] = b"bulk";

impl Replicated for Counter {
    type Outcome = u64;
    type State = Self;
    type Entry = Vec<u8>;
    const FORMAT: u32 = 1;

    fn prepare(payload: &[u8], _: &leasehold_store_raft::TimedLock<Self>) -> Vec<u8> {
        payload.to_vec()
    }

    fn apply(&mut self, log_index: u64, _term: u64, entry: &mut Vec<u8>) -> AppliedEntry<u64> {
        let payload = entry.as_slice();
        if let Some(pause) = self.pause.take() {
            // Let this thread's other tasks keep running.
            let _ = tokio::task::block_in_place(|| pause.recv_timeout(TIMEOUT));
        }
        if payload.starts_with(BULK) {
            let key = [BULK, &log_index.to_be_bytes()].concat();
            self.bulk.insert(key.clone(), payload.to_vec());
            let rows = vec![Row {
                key,
                value: Some(payload.to_vec()),
            }];
            return AppliedEntry {
                outcome: self.total,
                rows: rows.into(),
            };
        }
        let slot = self.total % SLOTS;
        self.slots.insert(slot, self.total);
        let mut rows = vec![Row {
            key: format!("slot-{slot:04}").into_bytes(),
            value: Some(self.total.to_be_bytes().to_vec()),
        }];
        self.chain = chained(self.chain, payload);
        self.total += 1;
        let mut total = self.total.to_be_bytes().to_vec();
        total.extend(self.chain.to_be_bytes());
        rows.push(Row {
            key: b"total".to_vec(),
            value: Some(total),
        });
        if payload == FROM_NEWER_RELEASE {
            rows.push(Row {
                key: b"unknown".to_vec(),
                value: Some(Vec::new()),
            });
        }
        AppliedEntry {
            outcome: self.total,
            rows: rows.into(),
        }
    }

    fn load(state: &mut Self, key: &[u8], value: &[u8]) -> Result<(), RowError> {
        assert!(*state.last_loaded < *key, "rows come in key order");
        state.last_loaded = key.to_vec();
        let number = |at: usize| u64::from_be_bytes(value[at..at + 8].try_into().unwrap());
        if key == b"unknown" {
            return Err(RowError {
                key: key.to_vec(),
                detail: "format 4 is not this program's 3".into(),
            });
        } else if key == b"total" {
            state.total = number(0);
            state.chain = number(8);
        } else if key.starts_with(BULK) {
            state.bulk.insert(key.to_vec(), value.to_vec());
        } else {
            state.slots.insert(
                str::from_utf8(&key[5..]).unwrap().parse().unwrap(),
                number(0),
            );
        }
        Ok(())
    }

    fn finish_loading(state: &mut Self) {
        state.restored = state.total;
        std::thread::sleep(Duration::from_millis(LOAD_DELAY_MS.load(Ordering::Relaxed)));
        if std::env::var("LEASEHOLD_CONTRACT_RECOVER").is_err() {
            state.check();
        }
    }

    fn unload(&mut self) -> Option<Self> {
        let restores = self.restores;
        Some(std::mem::replace(
            self,
            Self {
                restores,
                ..Self::default()
            },
        ))
    }

    fn replace(&mut self, state: Self) -> Self {
        let restores = self.restores + 1;
        std::mem::replace(self, Self { restores, ..state })
    }
}
