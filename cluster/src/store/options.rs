//! RocksDB's configuration. Its resource limits are in `limits.rs`.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, Options,
    SliceTransform, WriteBufferManager,
};

use crate::limits::{
    ARENA_BYTES, FILE_GROWTH, FIRST_LEVEL_BYTES, INDEX_PART_BYTES, INFO_LOG_BYTES_MAX,
    INFO_LOGS_KEPT, LOG_CACHE_BYTES, LOG_MEMTABLES_BYTES, MEMTABLE_BYTES, OPEN_FILES_MAX,
    QUEUE_ROWS, QUEUE_TOMBSTONES, STATE_CACHE_BYTES, STATE_MEMTABLES_BYTES, TABLE_FILE_BYTES,
    TAGS_BLOCK_BYTES, VERIFYING_CACHE_BYTES, VERIFYING_FILES_MAX, WRITE_AHEAD_BYTES,
};
use crate::metadata::Table;
use crate::metadata::state::keys::{FilterPrefix, first_parts};

/// RocksDB's default column family. It is empty, but it is opened with the same options as the
/// others: RocksDB preallocates the write-ahead log based on the largest write buffer, and the
/// default is 64 MB.
pub(crate) const UNUSED: &str = rocksdb::DEFAULT_COLUMN_FAMILY_NAME;

/// The table file format of the first release. Pinned so that a RocksDB update cannot produce files
/// that prevent a rollback, or snapshots that an older member cannot read.
const TABLE_FORMAT_VERSION: i32 = 7;

/// Returns the options of the state database, whose memtables are accounted in `memtables`.
pub(crate) fn state_database(memtables: &WriteBufferManager) -> Options {
    let mut options = database();
    options.set_write_buffer_manager(memtables);
    options
}

/// Returns the options for inspecting an existing database without taking it over.
pub(crate) fn reading() -> Options {
    Options::default()
}

/// Returns the options for reading a whole copy of the state once.
pub(crate) fn verifying() -> Options {
    let mut options = reading();
    options.set_max_open_files(VERIFYING_FILES_MAX);
    // The limit is rounded up to a multiple of the number of shards.
    options.set_table_cache_num_shard_bits(0);
    options.set_max_file_opening_threads(1);
    options
}

/// Creates the block cache for [`verifying`].
pub(crate) fn verifying_cache() -> Cache {
    Cache::new_lru_cache(VERIFYING_CACHE_BYTES)
}

/// Creates the manager that accounts for the state's memtables and flushes them above a limit.
/// Writers wait in `state.rs` instead of here: a writer stalled by RocksDB (`allow_stall`) is not
/// woken when a flush fails, so a full disk would block it forever.
pub(crate) fn state_memtables() -> WriteBufferManager {
    WriteBufferManager::new_write_buffer_manager(STATE_MEMTABLES_BYTES, false)
}

/// Returns the options of a state table. All tables share `cache`. If a table is searched by key
/// prefix, its Bloom filters contain prefixes instead of whole keys. `None` is a column family that
/// the state machine does not use.
pub(crate) fn state_table(cache: &Cache, of: Option<Table>) -> Options {
    let sought_by = of.and_then(Table::filter_prefix);
    let mut blocks = blocks(cache);
    if of == Some(Table::Tags) {
        blocks.set_block_size(TAGS_BLOCK_BYTES);
    }
    blocks.set_whole_key_filtering(sought_by.is_none());
    let mut options = table(&blocks);
    if of == Some(Table::Tags) {
        // Pulls usually find their key, so the filter of the last level would only cost an extra
        // block read. A push that misses reads a data block instead.
        options.set_optimize_filters_for_hits(true);
    } else {
        // Tags keep the defaults, because a first pull would have to search one more level.
        options.set_max_bytes_for_level_base(FIRST_LEVEL_BYTES);
        options.set_target_file_size_base(TABLE_FILE_BYTES);
        options.set_target_file_size_multiplier(FILE_GROWTH);
    }
    if of.is_some() {
        // Otherwise every scan of a queue, or of what a large deletion left, would skip over all
        // tombstones until there are enough files to trigger a compaction.
        options.add_compact_on_deletion_collector_factory(QUEUE_ROWS, QUEUE_TOMBSTONES, 0.0);
    }
    if let Some(front) = sought_by {
        // Never change the function behind a name, because the filters on disk were built with it.
        // A new function needs a new name, and files with the old name are then read without their
        // filters.
        options.set_prefix_extractor(match front {
            FilterPrefix::One => extractor::<1>("first-part"),
            FilterPrefix::Two => extractor::<2>("first-two-parts"),
        });
    }
    options
}

fn extractor<const PARTS: usize>(name: &str) -> SliceTransform {
    SliceTransform::create(
        name,
        |key| first_parts::<PARTS>(key).unwrap_or(key),
        Some(|key| first_parts::<PARTS>(key).is_some()),
    )
}

/// Creates the state's block cache. Unlike RocksDB's LRU cache, it does not make readers wait for
/// each other. The 0 makes it estimate block sizes automatically.
pub(crate) fn state_cache() -> Cache {
    Cache::new_hyper_clock_cache(STATE_CACHE_BYTES, 0)
}

/// Returns the options of the log database.
pub(crate) fn log_database() -> Options {
    let mut options = database();
    options.set_db_write_buffer_size(LOG_MEMTABLES_BYTES);
    // Damage to an fsynced entry in the middle of the log must stop the node. Only a torn tail,
    // which was never acknowledged, may be truncated.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options
}

/// Creates the log's block cache.
pub(crate) fn log_cache() -> Cache {
    Cache::new_lru_cache(LOG_CACHE_BYTES)
}

/// Returns the options of a log table. All tables share `cache`.
pub(crate) fn log_table(cache: &Cache) -> Options {
    table(&blocks(cache))
}

fn database() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_max_open_files(OPEN_FILES_MAX);
    options.set_max_background_jobs(2);
    options.set_keep_log_file_num(INFO_LOGS_KEPT);
    options.set_max_log_file_size(INFO_LOG_BYTES_MAX);
    options.set_max_total_wal_size(WRITE_AHEAD_BYTES);
    options.set_paranoid_checks(true);
    options
}

fn blocks(cache: &Cache) -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_format_version(TABLE_FORMAT_VERSION);
    blocks.set_block_cache(cache);
    blocks.set_cache_index_and_filter_blocks(true);
    // Most tables consist of a few small files, so pin their filters to make lookups cheap.
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    blocks.set_bloom_filter(10.0, false);
    // The index and filter of a large file take hundreds of kilobytes, and those of a million blobs
    // exceed the cache. With partitions, a cache miss reads only a few kilobytes.
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_metadata_block_size(INDEX_PART_BYTES);
    blocks.set_pin_top_level_index_and_filter(true);
    blocks
}

fn table(blocks: &BlockBasedOptions) -> Options {
    let mut options = Options::default();
    options.set_block_based_table_factory(blocks);
    options.set_write_buffer_size(MEMTABLE_BYTES);
    options.set_arena_block_size(ARENA_BYTES);
    options.set_compression_type(DBCompressionType::Lz4);
    options
}
