//! Divides the source files of RocksDB into units for the compiler.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Files with these prefixes are compiled without optimization. They parse options, or serve features that the tables do not use.
/// Checkpoints are the exception: they only link files.
const COLD: &[&str] = &[
    "cache/clock_cache.cc",
    "db/blob/blob_file_builder.cc",
    "db/compaction/compaction_picker_fifo.cc",
    "db/compaction/compaction_picker_universal.cc",
    "db/compaction/compaction_service_job.cc",
    "db/db_impl/compacted_db_impl.cc",
    "db/db_impl/db_impl_follower.cc",
    "db/db_impl/db_impl_secondary.cc",
    "db/experimental.cc",
    "db/external_sst_file_ingestion_job.cc",
    "db/forward_iterator.cc",
    "db/import_column_family_job.cc",
    "db/repair.cc",
    "db/transaction_log_impl.cc",
    "db/wal_manager.cc",
    "env/env_chroot.cc",
    "env/env_encryption.cc",
    "env/file_system_tracer.cc",
    "env/fs_on_demand.cc",
    "env/fs_remap.cc",
    "env/mock_env.cc",
    "memtable/hash_",
    "memtable/vectorrep.cc",
    "memtable/wbwi_memtable.cc",
    "options/",
    "table/adaptive/",
    "table/cuckoo/",
    "table/external_table.cc",
    "table/plain/",
    "table/sst_file_",
    "test_util/",
    "tools/",
    "trace_replay/",
    "utilities/",
];

/// Only a release optimizes the files with these prefixes. They run when tables open, once for a flush or a compaction, or for
/// features that are off. `db/c.cc` only passes calls on.
const RARE: &[&str] = &[
    "cache/compressed_secondary_cache.cc",
    "cache/secondary_cache",
    "cache/tiered_secondary_cache.cc",
    "db/blob/",
    "db/c.cc",
    "db/compaction/compaction_picker",
    "db/convenience.cc",
    "db/db_filesnapshot.cc",
    "db/db_impl/db_impl_compaction_flush.cc",
    "db/db_impl/db_impl_debug.cc",
    "db/db_impl/db_impl_experimental.cc",
    "db/db_impl/db_impl_files.cc",
    "db/db_impl/db_impl_open.cc",
    "db/db_impl/db_impl_readonly.cc",
    "db/db_info_dumper.cc",
    "db/error_handler.cc",
    "db/event_helpers.cc",
    "db/flush_job.cc",
    "db/internal_stats.cc",
    "db/log_reader.cc",
    "db/multi_scan.cc",
    "db/version_builder.cc",
    "db/version_edit",
    "db/wal_edit.cc",
    "db/wide/",
    "env/composite_env.cc",
    "env/env.cc",
    "file/delete_scheduler.cc",
    "file/sst_file_manager_impl.cc",
    "logging/",
    "memory/jemalloc_nodump_allocator.cc",
    "monitoring/histogram",
    "monitoring/in_memory_stats_history.cc",
    "monitoring/persistent_stats_history.cc",
    "monitoring/statistics.cc",
    "table/block_based/block_based_table_factory.cc",
    "table/block_based/multi_scan_index_iterator.cc",
    "table/block_based/partitioned_",
    "table/meta_blocks.cc",
    "table/table_properties.cc",
    "util/auto_tune_compressor.cc",
    "util/io_dispatcher_imp.cc",
    "util/rate_limiter.cc",
    "util/ribbon_config.cc",
    "util/string_util.cc",
    "util/udt_util.cc",
];

/// The number of units, if memory is plentiful. Fewer units need less time in all.
const LARGE_UNITS: usize = 6;
/// Optimized and other units are compiled one after the other.
const LARGE_UNITS_AT_ONCE: usize = 4;
/// The memory that the compiler needs for a large unit.
const LARGE_UNIT_KIB: usize = 5 << 19;
/// The compiler needs about half as much memory for these.
const SMALL_UNITS: usize = 24;

/// Files that include the sources.
pub struct Units {
    /// To compile with optimization.
    pub hot: Vec<PathBuf>,
    /// To compile without optimization.
    pub cold: Vec<PathBuf>,
}

/// Writes the units into `out`. `list` has one source file in each line.
pub fn write(list: &str, is_release: bool, out: &Path) -> io::Result<Units> {
    // The crate has a ready-made version of this file in its root.
    let files = list
        .split_whitespace()
        .map(|file| if file == "util/build_version.cc" { "build_version.cc" } else { file });
    let rare = if is_release { &[] } else { RARE };
    let (cold, hot): (Vec<&str>, Vec<&str>) =
        files.partition(|file| COLD.iter().chain(rare).any(|prefix| file.starts_with(prefix)));
    let count = if large_units_fit() { LARGE_UNITS } else { SMALL_UNITS };
    let cold_count = count / if is_release { 3 } else { 2 };
    let hot_count = count - cold_count;
    Ok(Units {
        hot: join(&hot, hot_count, &out.join("hot"))?,
        cold: join(&cold, cold_count, &out.join("cold"))?,
    })
}

fn join(files: &[&str], count: usize, stem: &Path) -> io::Result<Vec<PathBuf>> {
    let mut units = Vec::new();
    for (number, part) in files.chunks(files.len().div_ceil(count).max(1)).enumerate() {
        let unit = stem.with_extension(format!("{number}.cc"));
        fs::write(&unit, part.iter().map(|file| format!("#include \"{file}\"\n")).collect::<String>())?;
        units.push(unit);
    }
    Ok(units)
}

/// Whether the memory holds as many large units as cargo lets run at once. False if the memory is unknown.
fn large_units_fit() -> bool {
    let jobs = env::var("NUM_JOBS").ok().and_then(|jobs| jobs.parse().ok()).unwrap_or(usize::MAX);
    available_kib().is_some_and(|kib| kib >= jobs.min(LARGE_UNITS_AT_ONCE) * LARGE_UNIT_KIB)
}

/// The available memory of the machine, or the limit of the container if that is lower.
fn available_kib() -> Option<usize> {
    let machine = fs::read_to_string("/proc/meminfo").ok()?;
    let machine: usize = machine.split_once("MemAvailable:")?.1.split_whitespace().next()?.parse().ok()?;
    let container = fs::read_to_string("/sys/fs/cgroup/memory.max")
        .ok()
        .and_then(|bytes| bytes.trim().parse::<usize>().ok());
    Some(container.map_or(machine, |bytes| machine.min(bytes >> 10)))
}
