#!/usr/bin/env bash
# Creates a release from a built binary: a tarball, a Debian package, a bill of materials, checksums and a signature.
#
#   scripts/release/release.sh --binary FILE [--out DIR] [--this-system]
#
# RELEASE_KEY is the private key for the signature (ssh-keygen -t ed25519). Without it nothing is signed, with a warning. The
# same commit and binary always give the same tarball and package.
#
# --this-system accepts a binary that needs more than other distributions have (scripts/release/needs.sh). For tests.
set -euo pipefail

cd "$(dirname "$0")/../.."

CYCLONEDX_VERSION=0.5.9
REPOSITORY=https://github.com/ledgermq/ledgermq
tools=${LEDGERMQ_CACHE:-$HOME/.cache/ledgermq}/release-tools

binary='' out=dist this_system=false
while [ $# -gt 0 ]; do
  case $1 in
    --binary) binary=$2 && shift 2 ;;
    --out) out=$2 && shift 2 ;;
    --this-system) this_system=true && shift ;;
    *) echo "unknown argument $1: see the head of $0" >&2 && exit 2 ;;
  esac
done
[ -x "$binary" ] || { echo "cannot find the binary ${binary:-(none given)}: use --binary FILE" >&2 && exit 2; }
"$this_system" || scripts/release/needs.sh "$binary"

version=$("$binary" --version | awk '{print $2}')
name=ledgermq-$version-$(uname -s | tr '[:upper:]' '[:lower:]')-$(uname -m)
mkdir -p "$out"
staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
# The time of all files in the archives.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || echo 0)
export SOURCE_DATE_EPOCH

echo "tarball: $name.tar.gz"
tree=$staging/$name
mkdir -p "$tree/deploy"
# Names of functions remain, for backtraces.
strip --strip-debug -o "$tree/ledgermq" "$binary"
cp LICENSE SECURITY.md CHANGELOG.md scripts/release/README.md "$tree/"
cp -r docs "$tree/"
cp -r deploy/{docker,grafana,helm,k8s,prometheus,systemd} "$tree/deploy/"
# Links to what only the repository has.
commit=$(git rev-parse HEAD 2>/dev/null || echo main)
find "$tree/docs" -name '*.md' -exec sed -Ei "s#\]\((\.\./)+(api|interop|jepsen)/#]($REPOSITORY/tree/$commit/\2/#g" {} +
tar --directory "$staging" --create --sort=name --owner=0 --group=0 --numeric-owner --mode='u=rwX,go=rX' \
  --mtime="@$SOURCE_DATE_EPOCH" "$name" | gzip --no-name --best > "$out/$name.tar.gz"

package=$(scripts/release/debian.sh "$tree" "$version" "$out")
echo "Debian package: $package"

echo "bill of materials: ledgermq-$version.cdx.json"
if ! "$tools/bin/cargo-cyclonedx" cyclonedx --version 2>/dev/null | grep -qF "$CYCLONEDX_VERSION"; then
  cargo install --quiet --locked --root "$tools" --version "$CYCLONEDX_VERSION" cargo-cyclonedx
fi
# cargo-cyclonedx writes next to each manifest, so it gets a copy of the sources.
mkdir "$staging/source"
git ls-files -z '*.toml' '*.lock' '*.rs' | tar --null --files-from=- --create | tar --directory "$staging/source" --extract
"$tools/bin/cargo-cyclonedx" cyclonedx --quiet --format json --spec-version 1.5 --target "$(rustc -vV | sed -n 's/^host: //p')" \
  --manifest-path "$staging/source/api/Cargo.toml" --override-filename ledgermq
# The script of the console contains further libraries.
python3 -B scripts/release/bill-of-console.py "$staging/source/api/ledgermq.json" > "$out/ledgermq-$version.cdx.json"

(cd "$out" && sha256sum "$name.tar.gz" "$package" "ledgermq-$version.cdx.json" > SHA256SUMS)
if [ -n "${RELEASE_KEY:-}" ]; then
  rm -f "$out/SHA256SUMS.sig"
  ssh-keygen -q -Y sign -f "$RELEASE_KEY" -n ledgermq-release "$out/SHA256SUMS"
  echo "signed: SHA256SUMS.sig"
else
  printf '\n*** NOT SIGNED: RELEASE_KEY is not set. Users cannot verify the origin of these files.\n\n' >&2
fi
ls -l "$out"
