#!/usr/bin/env bash
# Adds inputs to the fuzz corpus: fuzz-add.sh TARGET FILE... An input replaces an earlier one of the same name. Needs GNU tar.
set -euo pipefail

fuzz=$(cd "$(dirname "$0")/../../api/fuzz" && pwd)
if [ $# -lt 2 ] || [[ $1 == */* ]] || [ ! -f "$fuzz/fuzz_targets/$1.rs" ]; then
  echo "usage: $0 TARGET FILE...; the targets: $(basename -s .rs "$fuzz"/fuzz_targets/*.rs | xargs)" >&2
  exit 2
fi

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$scratch/corpus/$1"
tar -xzf "$fuzz/corpus.tar.gz" -C "$scratch/corpus"
cp -- "${@:2}" "$scratch/corpus/$1/"

# Order, times, owners and modes are fixed, so that the same inputs give the same bytes.
tar --create --directory "$scratch/corpus" --format=ustar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner \
  --mode=a=rX,u+w,a-st . | gzip --best --no-name > "$scratch/corpus.tar.gz"
cp "$scratch/corpus.tar.gz" "$fuzz/corpus.tar.gz"
