//! Compiles the RocksDB sources of `librocksdb-sys` in minutes.
//!
//! That crate compiles each of about 340 files alone, and most of its time goes into parsing the same headers again. This script
//! joins the files into a few units. `.cargo/config.toml` sets `ROCKSDB_LIB_DIR` to [`MARK`], so that `librocksdb-sys` compiles
//! nothing. With any other value, or none, this script does nothing and `librocksdb-sys` works as usual.

mod cache;
mod units;

use std::env;
use std::error::Error;
use std::path::{Path, PathBuf};

const MARK: &str = "built-by-rocksdb-units";

/// What RocksDB's own build detects on Linux, and the options that the feature `lz4` of `librocksdb-sys` sets.
const DEFINES: &[&str] = &[
    "NDEBUG",
    "LZ4",
    "HAVE_ALIGNED_NEW",
    "HAVE_UINT128_EXTENSION",
    "ROCKSDB_PLATFORM_POSIX",
    "ROCKSDB_LIB_IO_POSIX",
];
const DEFINES_OF_LINUX: &[&str] = &[
    "OS_LINUX",
    "ROCKSDB_SCHED_GETCPU_PRESENT",
    "ROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "ROCKSDB_FALLOCATE_PRESENT",
    "ROCKSDB_RANGESYNC_PRESENT",
];

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    println!("cargo::rerun-if-env-changed=ROCKSDB_COMPILE");
    // With this variable `librocksdb-sys` compiles its own library in any case.
    let is_compiled =
        env::var("ROCKSDB_COMPILE").is_ok_and(|value| value == "1" || value.eq_ignore_ascii_case("true"));
    if is_compiled || env::var("ROCKSDB_LIB_DIR").ok().as_deref() != Some(MARK) {
        return Ok(());
    }
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let sources = PathBuf::from(env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?);
    let compiler = compiler()?;
    let key = cache::key(&sources, &compiler)?;
    cache::fetch_or_make(&key, &out.join("librocksdb.a"), || compile(&compiler, &sources, &out))?;
    println!("cargo::rustc-link-search=native={}", out.display());
    // The linker keeps the first copy of each inline function. With the whole archive, that is a copy from an optimized unit.
    println!("cargo::rustc-link-lib=static:+whole-archive=rocksdb");
    Ok(())
}

/// Builds below optimization level 3 share one library.
fn is_release() -> bool {
    env::var("OPT_LEVEL").is_ok_and(|level| level == "3")
}

/// The settings for all units.
fn compiler() -> Result<cc::Build> {
    let system = match env::var("CARGO_CFG_TARGET_OS")?.as_str() {
        "linux" => DEFINES_OF_LINUX,
        "macos" => &["OS_MACOSX"],
        other => {
            return Err(format!("cannot compile RocksDB in units for {other}: set ROCKSDB_COMPILE=1").into());
        }
    };
    // RocksDB has a few percent of a busy broker's time. So only a release is worth the longer build of level 2.
    let level = if is_release() { 2 } else { 1 };
    let mut compiler = cc::Build::new();
    compiler.cpp(true).std("c++20").opt_level(level).debug(false).force_frame_pointer(false);
    compiler.warnings(false).inherit_rustflags(false).cargo_metadata(false);
    compiler.flags(["-w", "-include", "cstdint"]);
    for name in DEFINES.iter().chain(system) {
        compiler.define(name, "1");
    }
    Ok(compiler)
}

/// Creates `librocksdb.a` in `out`.
fn compile(compiler: &cc::Build, sources: &Path, out: &Path) -> Result<()> {
    let mut compiler = compiler.clone();
    for directory in ["", "rocksdb", "rocksdb/include", "rocksdb/third-party/gtest-1.8.1/fused-src"] {
        compiler.include(sources.join(directory));
    }
    compiler.include(env::var("DEP_LZ4_INCLUDE")?);
    let list = std::fs::read_to_string(sources.join("rocksdb_lib_sources.txt"))?;
    let units = units::write(&list, is_release(), out)?;
    let mut objects = compiler.clone().files(units.hot).try_compile_intermediates()?;
    objects.extend(compiler.clone().opt_level(0).files(units.cold).try_compile_intermediates()?);
    let library = out.join("librocksdb.a");
    // The archiver would add to the library of an earlier run.
    let _ = std::fs::remove_file(&library);
    let status = compiler.try_get_archiver()?.arg("crs").arg(&library).args(&objects).status()?;
    if !status.success() {
        return Err(format!("cannot create {}: the archiver ended with {status}", library.display()).into());
    }
    objects.iter().try_for_each(std::fs::remove_file)?;
    Ok(())
}
