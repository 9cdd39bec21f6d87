#!/usr/bin/env bash
# Creates a release from built binaries: a tarball, a Debian package and a bill of materials for each, the packages for Python and
# TypeScript, checksums and a signature.
#
#   scripts/release/release.sh --binary FILE [--binary FILE] [--out DIR] [--this-system]
#
# The first binary is for this machine. A second one is for another processor, and must be built from the same commit.
#
# RELEASE_KEY is the private key for the signature (ssh-keygen -t ed25519). Without it nothing is signed, with a warning. The
# same commit and binary always give the same tarball and package.
#
# --this-system accepts a binary that needs more than other distributions have (scripts/release/needs.sh). For tests.
set -euo pipefail

cd "$(dirname "$0")/../.."

CYCLONEDX_VERSION=0.5.9
REPOSITORY=https://github.com/ledgermq/ledgermq

binaries=() out=dist this_system=false
while [ $# -gt 0 ]; do
  case $1 in
    --binary) binaries+=("$2") && shift 2 ;;
    --out) out=$2 && shift 2 ;;
    --this-system) this_system=true && shift ;;
    *) echo "unknown argument $1: see the head of $0" >&2 && exit 2 ;;
  esac
done

# The processors of the binaries, as `uname -m` names them.
machines=()
for binary in "${binaries[@]:-}"; do
  [ -x "$binary" ] || { echo "cannot find the binary ${binary:-(none given)}: use --binary FILE" >&2 && exit 2; }
  case $(LC_ALL=C readelf --file-header "$binary") in
    *X86-64*) machine=x86_64 ;;
    *AArch64*) machine=aarch64 ;;
    *) echo "$binary is not a program for x86_64 or arm64" >&2 && exit 2 ;;
  esac
  [[ " ${machines[*]} " != *" $machine "* ]] || { echo "two binaries are for $machine: name one for each processor" >&2 && exit 2; }
  machines+=("$machine")
  "$this_system" || scripts/release/needs.sh "$binary"
done
[ "${machines[0]}" = "$(uname -m)" ] || { echo "the first binary must run on this machine: name one for $(uname -m) first" >&2 && exit 2; }

version=$("${binaries[0]}" --version | awk '{print $2}')
mkdir -p "$out"
staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
# The time of all files in the archives.
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || echo 0)
export SOURCE_DATE_EPOCH

# The files that are the same for all processors.
common=$staging/common
mkdir -p "$common/deploy"
cp LICENSE SECURITY.md CHANGELOG.md scripts/release/README.md "$common/"
cp -r docs "$common/"
cp -r deploy/{docker,grafana,helm,k8s,keda,prometheus,systemd} "$common/deploy/"
# Links to what only the repository has.
commit=$(git rev-parse HEAD 2>/dev/null || echo main)
for entry in * deploy/*; do
  [ -e "$common/$entry" ] ||
    find "$common/docs" -name '*.md' -exec sed -Ei "s|\]\((\.\./)+$entry([/)#])|]($REPOSITORY/tree/$commit/$entry\2|g" {} +
done

tools=$(scripts/install/cargo-tool.sh cargo-cyclonedx "$CYCLONEDX_VERSION")
# cargo-cyclonedx writes next to each manifest, so it gets a copy of the sources.
mkdir "$staging/source"
git ls-files -z '*.toml' '*.lock' '*.rs' | tar --null --files-from=- --create | tar --directory "$staging/source" --extract

files=()
for number in "${!binaries[@]}"; do
  machine=${machines[number]}
  name=ledgermq-$version-linux-$machine
  echo "tarball: $name.tar.gz"
  tree=$staging/$name
  cp -r "$common" "$tree"
  # Names of functions remain, for backtraces.
  "$(command -v "$machine-linux-gnu-strip" || echo strip)" --strip-debug -o "$tree/ledgermq" "${binaries[number]}"
  tar --directory "$staging" --create --sort=name --owner=0 --group=0 --numeric-owner --mode='u=rwX,go=rX' \
    --mtime="@$SOURCE_DATE_EPOCH" "$name" | gzip --no-name --best > "$out/$name.tar.gz"

  package=$(scripts/release/debian.sh "$tree" "$version" "$machine" "${binaries[0]}" "$out")
  echo "Debian package: $package"

  echo "bill of materials: $name.cdx.json"
  "$tools/cargo-cyclonedx" cyclonedx --quiet --format json --spec-version 1.5 --target "$machine-unknown-linux-gnu" \
    --manifest-path "$staging/source/api/Cargo.toml" --override-filename ledgermq
  # The script of the console contains further libraries.
  python3 -B scripts/release/bill-of-console.py "$staging/source/api/ledgermq.json" > "$out/$name.cdx.json"
  files+=("$name.tar.gz" "$package" "$name.cdx.json")
done

packages=$(python3 -B scripts/release/packages.py "$out")
for package in $packages; do
  echo "client: $package"
  files+=("$package")
done

(cd "$out" && sha256sum "${files[@]}" > SHA256SUMS)
if [ -n "${RELEASE_KEY:-}" ]; then
  rm -f "$out/SHA256SUMS.sig"
  ssh-keygen -q -Y sign -f "$RELEASE_KEY" -n ledgermq-release "$out/SHA256SUMS"
  echo "signed: SHA256SUMS.sig"
else
  printf '\n*** NOT SIGNED: RELEASE_KEY is not set. Users cannot verify the origin of these files.\n\n' >&2
fi
ls -l "$out"
