#!/usr/bin/env bash
# Creates a Debian package from the files of a release (scripts/release/release.sh), and prints its name.
#
#   SOURCE_DATE_EPOCH=SECONDS scripts/release/debian.sh TREE VERSION MACHINE PROGRAM OUT
#
# MACHINE is the processor of the tree's binary: x86_64 or aarch64. PROGRAM is a ledgermq that runs here: it writes the manual
# pages and the completions. deploy/debian has the package's own files.
set -euo pipefail

tree=$(realpath "$1") version=$2 machine=$3 program=$(realpath "$4") out=$(realpath "$5")
cd "$(dirname "$0")/../.."

declare -A ARCHITECTURES=([x86_64]=amd64 [aarch64]=arm64)
architecture=${ARCHITECTURES[$machine]}
# 0.3.0~rc.1 is older than 0.3.0 for dpkg, 0.3.0-rc.1 is not.
debian_version=${version/-/\~}
name=ledgermq_${debian_version}_$architecture.deb

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
documents=$root/usr/share/doc/ledgermq
mkdir -p "$root/DEBIAN" "$root/etc/ledgermq" "$documents"

install -D -m 0755 "$tree/ledgermq" "$root/usr/bin/ledgermq"
install -D -m 0644 "$tree/deploy/systemd/ledgermq.sysusers.conf" "$root/usr/lib/sysusers.d/ledgermq.conf"
install -D -m 0644 "$tree/deploy/systemd/ledgermq.service" "$root/usr/lib/systemd/system/ledgermq.service"
sed -i 's#/usr/local/bin/#/usr/bin/#' "$root/usr/lib/systemd/system/ledgermq.service"
mkdir -p "$root"/usr/share/{bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
"$program" completion bash > "$root/usr/share/bash-completion/completions/ledgermq"
"$program" completion zsh > "$root/usr/share/zsh/vendor-completions/_ledgermq"
"$program" completion fish > "$root/usr/share/fish/vendor_completions.d/ledgermq.fish"
"$program" manual --out "$root/usr/share/man/man1" > /dev/null
gzip --no-name --best "$root"/usr/share/man/man1/*

cp -r "$tree"/{docs,deploy,CHANGELOG.md,SECURITY.md} "$documents/"
ln -s deploy/systemd "$documents/examples"
install -m 0644 deploy/debian/copyright "$documents/copyright"
gzip --no-name --best > "$documents/changelog.gz" <<TEXT
ledgermq ($debian_version) stable; urgency=medium

  * CHANGELOG.md in this directory lists the changes.

 -- $(sed -n 's/^Maintainer: //p' deploy/debian/control)  $(date --utc --rfc-email --date="@$SOURCE_DATE_EPOCH")
TEXT
install -D -m 0644 deploy/debian/lintian-overrides "$root/usr/share/lintian/overrides/ledgermq"

install -m 0755 deploy/debian/{config,postinst,prerm,postrm} "$root/DEBIAN/"
install -m 0644 deploy/debian/templates "$root/DEBIAN/"
sed -e "s/@VERSION@/$debian_version/" -e "s/@ARCHITECTURE@/$architecture/" \
  -e "s/@SIZE@/$(du --summarize --apparent-size --block-size=1K "$root/usr" | cut -f 1)/" \
  deploy/debian/control > "$root/DEBIAN/control"
(cd "$root" && find usr -type f -print0 | LC_ALL=C sort --zero-terminated | xargs --null md5sum > DEBIAN/md5sums)

chmod -R u=rwX,go=rX "$root"
find "$root" -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +
# Debian accepts no packages with zstd.
dpkg-deb --root-owner-group -Zxz --build "$root" "$out/$name" > /dev/null
echo "$name"
