#!/usr/bin/env bash
# Installs the tools for building and testing the console: Chromium from Debian, the packages of api/console, and
# Schemathesis in its own directory. Prints nothing, and needs no network, if all are there.
# Building only the broker needs none of them.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
tools=${CARGO_TARGET_DIR:-$here/../../target}/console-tools

"$here/interop-languages.sh" node

missing=()
command -v chromium-headless-shell >/dev/null || missing+=(chromium-headless-shell)
# The test of the sign-in makes a certificate for its identity provider.
command -v openssl >/dev/null || missing+=(openssl)
python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
if [ ${#missing[@]} -gt 0 ]; then
  "$here/apt.sh" "for the console" "${missing[@]}"
fi

if [ ! -x "$tools/schemathesis/bin/schemathesis" ]; then
  mkdir -p "$tools"
  python3 -m venv "$tools/schemathesis"
  "$tools/schemathesis/bin/pip" install --quiet --disable-pip-version-check 'schemathesis==4.32.5'
fi

cd "$here/../../api/console"
if ! cmp --silent package-lock.json node_modules/.installed; then
  npm ci --no-progress --silent
  cp package-lock.json node_modules/.installed
fi
