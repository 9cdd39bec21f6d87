#!/usr/bin/env bash
# Runs Clippy and the linters of scripts, and checks licences and documents. It installs missing tools.
set -euo pipefail

cd "$(dirname "$0")/../.."

scripts/check/lint/scripts.sh
scripts/check/lint/typescript.sh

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

# The fuzz targets are a separate workspace, which only the list before a release compiles.
cargo metadata --locked --format-version 1 --manifest-path api/fuzz/Cargo.toml >/dev/null

command -v cargo-deny >/dev/null || PATH=$PATH:$(scripts/install/cargo-tool.sh cargo-deny 0.19.0)
# A build downloads only the crates of this machine's target.
cargo fetch --locked --quiet
cargo deny --offline check --hide-inclusion-graph bans licenses sources

# Last, because it takes the longest, and waits for any other command that compiles.
cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
cargo clippy --release --locked --workspace --all-targets -- -D warnings
cargo clippy --release --locked --workspace --features life-cycle-model/checker --bin model -- -D warnings
