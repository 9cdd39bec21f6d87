#!/usr/bin/env bash
# Runs Biome and the compiler on the package for TypeScript, and checks that its committed files in dist/ are current.
set -euo pipefail

cd "$(dirname "$0")/../../.."
scripts/install/typescript-tools.sh
compiled=$(mktemp -d)
trap 'rm -rf "$compiled"' EXIT

cd api/clients/typescript
node_modules/.bin/biome ci --error-on-warnings --reporter summary src
node_modules/.bin/tsc --outDir "$compiled"
diff --recursive --brief "$compiled" dist || { echo "dist/ is old: run \`npm run build\` in api/clients/typescript" >&2 && exit 1; }
echo "ok    Biome and tsc"
