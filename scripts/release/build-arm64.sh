#!/usr/bin/env bash
# Cross-compiles the arm64 binary of a release on Debian 12, and prints its path. Unlike build.sh it does not optimize for the
# counts of a training run: these fit only the processor on which they were taken.
#
#   scripts/release/build-arm64.sh
#
# ARM64_ROCKSDB names a librocksdb.a for arm64, of the version in Cargo.lock. Without it RocksDB is compiled.
set -euo pipefail

cd "$(dirname "$0")/../.."

TARGET=aarch64-unknown-linux-gnu
TOOLS=aarch64-linux-gnu
work=$(realpath -m "${CARGO_TARGET_DIR:-target}")/for-release/arm64

command -v "$TOOLS-g++" > /dev/null || scripts/install/apt.sh "to compile for arm64" "g++-$TOOLS" >&2
[ -d "$(rustc --print target-libdir --target "$TARGET")" ] || rustup target add "$TARGET" >&2 ||
  { echo "Rust has no library for arm64: install Rust with rustup, and run \`rustup target add $TARGET\`" >&2 && exit 1; }

# The linker looks here first, so the binary contains the C++ library.
mkdir -p "$work/lib"
ln -sf "$("$TOOLS-g++" -print-file-name=libstdc++.a)" "$work/lib/"
# A caller's values would name a library for this machine.
unset ROCKSDB_LIB_DIR ROCKSDB_STATIC
rm -f "$work/lib/librocksdb.a"
if [ -n "${ARM64_ROCKSDB:-}" ]; then
  ln -s "$(realpath "$ARM64_ROCKSDB")" "$work/lib/librocksdb.a"
  export ROCKSDB_LIB_DIR=$work/lib ROCKSDB_STATIC=1
fi

printf '\n%s\n' "compiling the release for arm64" >&2
CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=$TOOLS-gcc BINDGEN_EXTRA_CLANG_ARGS_aarch64_unknown_linux_gnu=--sysroot=/usr/$TOOLS \
  RUSTFLAGS="${RUSTFLAGS:-} -Lnative=$work/lib" \
  "${CARGO:-cargo}" build --profile dist --locked --package ledgermq --bin ledgermq --target "$TARGET" --target-dir "$work" >&2
echo "$work/$TARGET/dist/ledgermq"
