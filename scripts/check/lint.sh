#!/usr/bin/env bash
# Runs Clippy, and checks licences, advisories and documents. With CI set, cargo-deny and cargo-audit are installed if they
# are missing. Otherwise a missing tool prints a clear message and does not fail the script.
set -euo pipefail

cd "$(dirname "$0")/../.."

skipped() {
  printf '\n*** SKIPPED: %s\n\n' "$1" >&2
}

if cargo clippy --version >/dev/null 2>&1; then
  cargo clippy --release --locked --workspace --all-targets -- -D warnings
else
  skipped "clippy: not installed (rustup component add clippy)"
fi

scripts/check/lint/scripts.sh

# Each test that SECURITY.md names must exist.
grep -o '`[a-z0-9_]*`' SECURITY.md | tr -d '`' | sort -u | { grep '_.*_.*_' || true; } | while read -r test; do
  grep -rqE "fn $test\b" --include='*.rs' api raft store jepsen || { echo "SECURITY.md names a test that does not exist: $test" >&2 && exit 1; }
done

# Each sentence of a node's answers must have a translation in the console.
python3 -B scripts/check/sentences.py

# Links, commands and options in the documents must exist.
python3 -B scripts/check/docs.py

# Imports must point downwards.
python3 -B scripts/check/imports.py

# The tests of one crate must not compile libraries again.
python3 -B scripts/check/features.py

# The fuzz targets are a separate workspace, which no other step here builds.
cargo metadata --locked --format-version 1 --manifest-path api/fuzz/Cargo.toml >/dev/null

install_in_ci() {
  if [ -n "${CI:-}" ] && ! command -v "$1" >/dev/null; then
    directory=$(scripts/install/cargo-tool.sh "$@")
    PATH=$PATH:$directory
  fi
}
install_in_ci cargo-deny 0.19.0
install_in_ci cargo-audit 0.22.1

if cargo deny --version >/dev/null 2>&1; then
  # A build downloads only the crates of this machine's target.
  cargo fetch --locked --quiet
  cargo deny --offline check --hide-inclusion-graph bans licenses sources
else
  skipped "licences, bans and sources: no cargo-deny (cargo install cargo-deny)"
fi

# A local copy of the RustSec database, so that no network is needed.
advisories=${LEDGERMQ_ADVISORY_DB:-${LEDGERMQ_SHARED:-../shared}/advisory-db}
if ! cargo audit --version >/dev/null 2>&1; then
  skipped "advisories: no cargo-audit (cargo install cargo-audit)"
elif [ ! -d "$advisories" ]; then
  skipped "advisories: no copy of the database at $advisories (set LEDGERMQ_ADVISORY_DB)"
else
  cargo audit --no-fetch --db "$advisories"
fi
