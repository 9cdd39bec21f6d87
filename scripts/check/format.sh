#!/usr/bin/env bash
# Checks the formatting of the Rust code. Without rustfmt it is skipped with a warning.
set -euo pipefail

cd "$(dirname "$0")/../.."

if cargo fmt --version >/dev/null 2>&1; then
  cargo fmt --all --check
  cargo fmt --check --manifest-path jepsen/model/Cargo.toml
  cargo fmt --check --manifest-path interop/rust/Cargo.toml
else
  printf '\n*** SKIPPED: formatting: rustfmt is missing (rustup component add rustfmt)\n\n' >&2
fi
