#!/usr/bin/env bash
# Installs the compiler and the linter of the package for TypeScript. Needs no network if all are there.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
"$here/interop-languages.sh" node

cd "$here/../../api/clients/typescript"
# Several steps of a check call this at the same time.
exec 9< package-lock.json
flock 9
if ! cmp --silent package-lock.json node_modules/.installed; then
  npm ci --no-progress --silent
  cp package-lock.json node_modules/.installed
fi
