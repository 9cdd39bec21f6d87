#!/usr/bin/env bash
# Builds the binary of a release, and prints its path. The compiler optimizes it for the code that runs most: a first binary counts
# that under the loads of train.py.
#
#   scripts/release/build.sh [--untrained]
#
# --untrained compiles once, without the counts. That binary is as fast as those of `cargo install` and of the image.
set -euo pipefail

cd "$(dirname "$0")/../.."

cargo=${CARGO:-cargo}
host=$(rustc -vV | sed -n 's/^host: //p')
work=$(realpath -m "${CARGO_TARGET_DIR:-target}")/for-release

step() {
  printf '\n%s\n' "$1" >&2
}

command -v python3 >/dev/null || scripts/install/apt.sh "to make a release" python3 >&2

# build FLAG. With --target the flag does not apply to build scripts and macros, so all builds share those.
build() {
  RUSTFLAGS="${RUSTFLAGS:-} $1" \
    "$cargo" build --profile dist --locked --package ledgermq --bin ledgermq --target "$host" --target-dir "$work" >&2
}
binary=$work/$host/dist/ledgermq

case ${1:-} in
  "") ;;
  --untrained) build "" && echo "$binary"; exit ;;
  *) echo "unknown argument $1: see the head of $0" >&2 && exit 2 ;;
esac

# It must be of the compiler's own version of LLVM.
profdata=$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata
[ -x "$profdata" ] || rustup component add llvm-tools >&2 ||
  { echo "cannot find $profdata: install Rust with rustup, and run \`rustup component add llvm-tools\`" >&2 && exit 1; }

step "1 of 3: compiling a binary that counts"
build "-Cprofile-generate=$work/counts"

step "2 of 3: running it under load"
rm -rf "$work/counts" "$work"/*.profdata
python3 -B scripts/release/train.py --binary "$binary" >&2
"$profdata" merge --sparse --output "$work/counts.profdata" "$work/counts"

step "3 of 3: compiling the release"
build "-Cprofile-use=$work/counts.profdata"
echo "$binary"
