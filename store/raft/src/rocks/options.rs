//! RocksDB options and memory limits.
//!
//! Point-in-time recovery drops a torn tail of the write-ahead log, which can contain only unsynced writes, and
//! allows log files to be recycled. All columns of a database are flushed together, so none is ahead of another after
//! a crash.

use rocksdb::{
    BlockBasedOptions, Cache, DBCompactionStyle, DBCompressionType, DBRecoveryMode,
    MemtableFactory, Options, ReadOptions, UniversalCompactOptions,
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
    /// Total block cache of both databases.
    pub block_cache_bytes: usize,
}

impl Default for DiskLimits {
    fn default() -> Self {
        Self {
            log_buffer_bytes: 16 * MIB,
            state_buffer_bytes: 16 * MIB,
            block_cache_bytes: 4 * MIB,
        }
    }
}

/// Number of write-ahead log files recycled by a database with synced writes. A recycled file is overwritten rather
/// than extended, so a sync changes no file size, which halves the latency of small batches. RocksDB then refuses
/// writes that bypass the log.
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

    // There is only one writer thread.
    options.set_allow_concurrent_memtable_write(false);
    options.set_db_write_buffer_size(buffer_bytes);
    options.set_max_total_wal_size(
        u64::try_from(buffer_bytes)
            .unwrap_or(u64::MAX)
            .saturating_mul(2),
    );

    options.set_max_background_jobs(2);
    options.set_max_open_files(512);
    options.set_max_file_opening_threads(1);
    options.set_bytes_per_sync(u64::try_from(MIB).unwrap_or(u64::MAX));

    // Bound RocksDB's diagnostic log.
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(4 * MIB);
    options
}

pub(crate) fn column(buffer_bytes: usize, cache: &Cache) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    // Rows and entries are read in long runs, and large blocks cost less to compress and to find.
    blocks.set_block_size(BLOCK_BYTES);
    blocks.set_cache_index_and_filter_blocks(true);

    let mut options = Options::default();
    options.set_block_based_table_factory(&blocks);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(memtable_bytes(buffer_bytes));
    options.set_max_write_buffer_number(3);
    options
}

/// The size at which a column is flushed, and a new write-ahead log file is started.
pub(crate) fn memtable_bytes(buffer_bytes: usize) -> usize {
    buffer_bytes / 4
}

/// Tunes a column for constant random writes and only full scans.
pub(crate) fn write_heavy(column: &mut Options) {
    // A vector sorted once at flush is cheaper than a skip list searched for each row.
    column.set_memtable_factory(MemtableFactory::Vector);

    // Every file spans the whole key space, so levelled compaction would rewrite a level for each few files. Merge
    // runs of similar size instead, and everything once it has doubled, since a restart reads outdated rows too.
    let mut compaction = UniversalCompactOptions::default();
    compaction.set_max_size_amplification_percent(100);
    compaction.set_size_ratio(50);
    column.set_compaction_style(DBCompactionStyle::Universal);
    column.set_universal_compaction_options(&compaction);
    column.set_level_zero_file_num_compaction_trigger(16);

    // New files pile up while ten million rows are merged.
    column.set_level_zero_slowdown_writes_trigger(96);
    column.set_level_zero_stop_writes_trigger(128);
}

/// Options for a scan that should not fill the block cache.
pub(crate) fn read_once() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options
}
