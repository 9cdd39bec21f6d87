#!/usr/bin/env bash
# Installs missing build tools. Prints nothing if all are there.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)

if ! command -v "${CARGO:-cargo}" >/dev/null; then
  cat >&2 <<'TEXT'
Rust is missing: `cargo` is not in the PATH.
Install Rust 1.100 or newer with rustup (https://rustup.rs), open a new shell, and run this again.
Debian's own rustc is too old.
TEXT
  exit 1
fi

missing=()
command -v c++ >/dev/null || missing+=(g++)
# The bindings of RocksDB are generated with libclang. libclang-cpp is another library, and does not help.
compgen -G '/usr/lib/llvm-*/lib/libclang[-.][s0-9]*' >/dev/null || [ -n "${LIBCLANG_PATH:-}" ] ||
  ldconfig -p 2>/dev/null | grep 'libclang[-.0-9]*\.so' >/dev/null || missing+=(libclang-dev)

if [ ${#missing[@]} -gt 0 ]; then
  "$here/apt.sh" "to build RocksDB" "${missing[@]}"
fi
