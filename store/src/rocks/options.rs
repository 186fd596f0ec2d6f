//! How RocksDB is set up for both databases.
//!
//! Owns: RocksDB's options, with the reason for each, and the operator's limits on memory. Does not know: keys.
//! Invariants: point-in-time recovery (a torn tail of the write-ahead log is dropped and only unsynced writes can be in
//! it; it allows recycled log files); all columns of a database are flushed together, so that what one
//! column's files hold is never ahead of another's after a crash.
//!
//! Disabling compression (of level 0 or of the Raft log) or the state database's write-ahead log does not improve
//! throughput in `make bench`.

use rocksdb::{
    BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, MemtableFactory, Options, ReadOptions,
};

const MIB: usize = 1 << 20;
const BLOCK_BYTES: usize = 32 << 10;

/// How much memory the databases of one node may use, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskLimits {
    /// Memory for unflushed writes of the log database.
    pub log_buffer_bytes: usize,
    /// Memory for unflushed writes of the state database.
    pub state_buffer_bytes: usize,
    /// Memory for blocks read, both databases together.
    pub block_cache_bytes: usize,
}

impl Default for DiskLimits {
    fn default() -> Self {
        Self { log_buffer_bytes: 64 * MIB, state_buffer_bytes: 64 * MIB, block_cache_bytes: 32 * MIB }
    }
}

/// How many write-ahead log files are used again, for a database whose writes are synced. A recycled file is
/// overwritten and not extended, so a sync changes no file size. This halves the time for small batches. RocksDB then
/// refuses writes that bypass the log.
pub(crate) const RECYCLED_LOGS: usize = 4;

/// Options of one database whose unflushed writes take at most `buffer_bytes`.
pub(crate) fn database(buffer_bytes: usize, cache: &Cache, recycled_logs: usize) -> Options {
    let mut options = column(buffer_bytes, cache);
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_paranoid_checks(true);
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_recycle_log_file_num(recycled_logs);
    options.set_atomic_flush(true);
    // One thread writes.
    options.set_allow_concurrent_memtable_write(false);
    options.set_db_write_buffer_size(buffer_bytes);
    options.set_max_total_wal_size(u64::try_from(buffer_bytes).unwrap_or(u64::MAX).saturating_mul(2));
    options.set_max_background_jobs(2);
    options.set_max_open_files(512);
    options.set_bytes_per_sync(u64::try_from(MIB).unwrap_or(u64::MAX));
    // RocksDB's own diagnostic log, which is bounded here.
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(4 * MIB);
    options
}

/// Options of one column.
pub(crate) fn column(buffer_bytes: usize, cache: &Cache) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    // Rows and entries are read in long runs, and large blocks cost less to compress and to find.
    blocks.set_block_size(BLOCK_BYTES);
    blocks.set_cache_index_and_filter_blocks(true);
    let mut options = Options::default();
    options.set_block_based_table_factory(&blocks);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(buffer_bytes / 4);
    options.set_max_write_buffer_number(3);
    options
}

/// Sets up a column that is written all the time, in no order, and is read only as a whole.
pub(crate) fn written_only(column: &mut Options) {
    // A list that is sorted once, when it is flushed, costs less than a skip list that is searched for each row.
    column.set_memtable_factory(MemtableFactory::Vector);
    // Each compaction rewrites the next level, since every file has keys from everywhere. So there are half as many.
    column.set_level_zero_file_num_compaction_trigger(8);
}

/// For a scan whose blocks nobody will read again soon.
pub(crate) fn read_once() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options
}
