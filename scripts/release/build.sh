#!/usr/bin/env bash
# Builds the binary of a release, and prints its path. The compiler optimizes it for the code that runs most: a first binary counts
# that under the loads of train.py.
#
#   scripts/release/build.sh
set -euo pipefail

cd "$(dirname "$0")/../.."

cargo=${CARGO:-cargo}
host=$(rustc -vV | sed -n 's/^host: //p')
work=$(realpath -m "${CARGO_TARGET_DIR:-target}")/for-release

step() {
  printf '\n%s\n' "$1" >&2
}

# It must be of the compiler's own version of LLVM.
profdata=$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata
[ -x "$profdata" ] || rustup component add llvm-tools >&2 ||
  { echo "cannot find $profdata: install Rust with rustup, and run \`rustup component add llvm-tools\`" >&2 && exit 1; }

# Compiled once for both binaries: cargo would compile it again for other flags of rustc.
step "1 of 4: compiling RocksDB"
compiled=$(env -u ROCKSDB_LIB_DIR -u ROCKSDB_STATIC \
  "$cargo" build --profile dist --locked --package librocksdb-sys --target-dir "$work/rocksdb" --message-format json-render-diagnostics |
  sed -nE 's/^\{"reason":"build-script-executed".*"out_dir":"([^"]*\/librocksdb-sys-[^"]*)".*/\1/p')
mkdir -p "$work/lib"
ln -sf "$compiled/librocksdb.a" "$work/lib/"
# The linker looks here first. A release contains the C++ library: other distributions have older versions, minimal ones none.
ln -sf "$(c++ -print-file-name=libstdc++.a)" "$work/lib/"

# build DIRECTORY FLAG. With --target the flag does not apply to build scripts.
build() {
  ROCKSDB_LIB_DIR=$work/lib ROCKSDB_STATIC=1 RUSTFLAGS="${RUSTFLAGS:-} $2" \
    "$cargo" build --profile dist --locked --package ledgermq --bin ledgermq --target "$host" --target-dir "$work/$1" >&2
}

step "2 of 4: compiling a binary that counts"
build counting "-Cprofile-generate=$work/counts"

step "3 of 4: running it under load"
rm -rf "$work/counts" "$work"/*.profdata
python3 -B scripts/release/train.py --binary "$work/counting/$host/dist/ledgermq" >&2
"$profdata" merge --sparse --output "$work/counts.profdata" "$work/counts"

step "4 of 4: compiling the release"
build optimized "-Cprofile-use=$work/counts.profdata"
echo "$work/optimized/$host/dist/ledgermq"
