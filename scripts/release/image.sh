#!/usr/bin/env bash
# Builds the image of deploy/docker/Dockerfile from a binary, and writes it as an OCI archive. Needs root, but no daemon and no
# image registry: Debian's buildah builds it, on a base of Debian packages instead of debian:bookworm-slim.
#
#   scripts/release/image.sh BINARY NAME:TAG ARCHIVE
set -euo pipefail

binary=$(realpath "$1") image=$2 archive=$(realpath "$3")
cd "$(dirname "$0")/../.."
PATH=$PATH:/usr/sbin

fail() {
  echo "$1" >&2
  exit 1
}

missing=()
for tool in buildah debootstrap; do
  command -v "$tool" >/dev/null || missing+=("$tool")
done
[ ${#missing[@]} -eq 0 ] || scripts/install/apt.sh "to build the image" "${missing[@]}"

cache=${LEDGERMQ_CACHE:-$HOME/.cache/ledgermq}/image
mkdir -p "$cache"
scratch=$(mktemp -d "$cache/build.XXXXXX")
trap 'rm -rf --one-file-system "$scratch"' EXIT

base=$cache/bookworm.tar
if [ ! -e "$base" ]; then
  echo "Creating a base image from Debian packages (once)"
  # The mirror from which this machine gets its packages.
  # shellcheck disable=SC2016 # apt-get replaces it
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Codename: bookworm' | sed -n 1p)
  # Its mounts end with the namespace, also if it is interrupted.
  unshare --mount debootstrap --variant=minbase bookworm "$scratch/base" ${mirror:+"$mirror"} >"$scratch/log" 2>&1 ||
    fail "debootstrap failed: $(tail -n 3 "$scratch/log")"
  rm -rf "$scratch"/base/var/cache/apt/archives/*.deb "$scratch"/base/var/lib/apt/lists/*
  # In a container, debootstrap replaces these by links, but the build mounts its own file systems there.
  for link in proc sys dev; do
    [ ! -L "$scratch/base/$link" ] || { rm "$scratch/base/$link" && mkdir "$scratch/base/$link"; }
  done
  tar --directory "$scratch/base" --create --file "$scratch/base.tar" .
  mv "$scratch/base.tar" "$base"
fi

# A storage and mounts of its own: builds can run side by side, and leave nothing behind.
build() {
  unshare --mount buildah --root "$scratch/$driver" --runroot "$scratch/$driver-run" --storage-driver "$driver" "$@"
}
# vfs works on every file system, but copies all files for each stage.
driver=overlay
build images >/dev/null 2>&1 || driver=vfs

echo "Building $image"
container=$(build from scratch)
build add --quiet "$container" "$base" / >/dev/null
build commit --quiet --rm "$container" localhost/base >/dev/null
mkdir "$scratch/context"
strip --strip-debug -o "$scratch/context/ledgermq" "$binary" 2>/dev/null || cp "$binary" "$scratch/context/ledgermq"
build bud --isolation chroot --layers=false --target prebuilt --build-arg BASE=localhost/base --build-arg BINARY=ledgermq \
  --build-arg VERSION="$("$binary" --version | awk '{print $2}')" \
  --build-arg REVISION="$(git rev-parse --short HEAD 2>/dev/null || echo unknown)" \
  --tag "$image" --file deploy/docker/Dockerfile "$scratch/context" >"$scratch/log" 2>&1 ||
  fail "cannot build the image: $(tail -n 5 "$scratch/log")"
build push --quiet --disable-compression "$image" "oci-archive:$archive:$image"
