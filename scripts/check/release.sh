#!/usr/bin/env bash
# Creates a release of a binary with a temporary key, verifies it as described in SECURITY.md, and checks that changed files are
# rejected. Runs lintian on the Debian package, and installs it in a directory of its own if run as root.
#
#   scripts/check/release.sh BINARY [ARM64_BINARY]
#
# With a second binary (scripts/release/build-arm64.sh) the release has both, and the one in the arm64 package runs under emulation.
set -euo pipefail

cd "$(dirname "$0")/../.."
checkout=$PWD
binary=$(realpath "$1") arm64_binary=${2:+$(realpath "$2")}
scratch=$(mktemp -d)
node=''
cleanup() {
  [ -z "$node" ] || kill "$node" 2> /dev/null || true
  rm -rf "$scratch"
}
trap cleanup EXIT

wrong() {
  printf 'WRONG: %s\n' "$1" >&2
  exit 1
}

# A program that needs a function of a newer glibc, and a library that minimal systems lack.
echo 'int function_of_the_future(void) { return 0; }' > "$scratch/future.c"
echo 'GLIBC_2.99 { function_of_the_future; };' > "$scratch/future.map"
echo 'int function_of_the_future(void); int main(void) { return function_of_the_future(); }' > "$scratch/program.c"
cc -shared -fPIC -Wl,-soname,libstdc++.so.6 -Wl,--version-script="$scratch/future.map" -o "$scratch/future.so" "$scratch/future.c"
cc -o "$scratch/program" "$scratch/program.c" "$scratch/future.so"
! scripts/release/release.sh --binary "$scratch/program" --out "$scratch/refused" > "$scratch/said" 2>&1 ||
  wrong "a binary that needs a newer glibc is released"
for expected in 'function_of_the_future needs glibc 2.99' 'the library libstdc++.so.6'; do
  grep -qF "$expected" "$scratch/said" || wrong "the refusal does not say \"$expected\": $(cat "$scratch/said")"
done
[ ! -e "$scratch/refused" ] || wrong "a refused release leaves files"
echo 'int main(void) { return 0; }' > "$scratch/program.c"
cc -o "$scratch/program" "$scratch/program.c"
scripts/release/needs.sh "$scratch/program" || wrong "a program that needs only glibc is refused"
echo "ok: a binary that needs more than glibc 2.34 is refused"
! scripts/release/release.sh --binary "$scratch/program" --binary "$scratch/program" --out "$scratch/refused" > "$scratch/said" 2>&1 &&
  grep -q 'two binaries are for' "$scratch/said" || wrong "two binaries for one processor are not refused: $(cat "$scratch/said")"

ssh-keygen -q -t ed25519 -N '' -C release@ledgermq.example -f "$scratch/key"
echo "release@ledgermq.example $(cat "$scratch/key.pub")" > "$scratch/release-signers"
# `make build` links other libraries than `make release`.
RELEASE_KEY=$scratch/key scripts/release/release.sh --this-system --binary "$binary" ${arm64_binary:+--binary "$arm64_binary"} \
  --out "$scratch/dist" > /dev/null

verify() {
  ssh-keygen -q -Y verify -f "$scratch/release-signers" -I release@ledgermq.example -n ledgermq-release -s SHA256SUMS.sig \
    < SHA256SUMS > /dev/null 2>&1 && sha256sum --quiet --check SHA256SUMS > /dev/null 2>&1
}

cd "$scratch/dist"
verify || wrong "the unchanged release does not verify"
for file in ledgermq* ledgermq-*.whl ledgermq-*.tgz; do
  grep -q " $file\$" SHA256SUMS || wrong "$file has no checksum"
done
tarball=$(echo ledgermq-*-linux-"$(uname -m)".tar.gz)
mkdir "$scratch/unpacked"
tar --directory "$scratch/unpacked" --extract --file "$tarball"
"$scratch"/unpacked/*/ledgermq --version
PYTHONPATH=$checkout/scripts/check python3 -B - "$scratch"/unpacked/* <<'PYTHON'
import pathlib, sys
import docs
pages = sorted(pathlib.Path(sys.argv[1]).rglob("*.md"))
wrong = [f"{page.name}: {complaint}" for page in pages for complaint in docs.links(page, page.read_text(encoding="utf-8"))]
assert pages and not wrong, wrong
print(f"the links of its {len(pages)} pages lead somewhere")
PYTHON
for bill in ledgermq-*.cdx.json; do
  python3 - "$bill" <<'PYTHON'
import json, sys
bill = json.load(open(sys.argv[1], encoding="utf-8"))
named = {part["name"]: part for part in bill["components"]}
missing = [name for name in ("tonic", "openraft", "rocksdb", "rustls", "raft", "store", "preact", "uplot") if name not in named]
assert bill["bomFormat"] == "CycloneDX" and not missing, missing
unlicensed = [name for name, part in named.items() if not part.get("licenses")]
assert not unlicensed, f"without a licence: {unlicensed}"
print(f"the bill of materials has {len(named)} components")
PYTHON
done

package=$(echo "$PWD"/ledgermq_*_"$(dpkg --print-architecture)".deb)
dpkg-deb --contents "$package" > "$scratch/contents"
for file in usr/bin/ledgermq usr/lib/systemd/system/ledgermq.service usr/lib/sysusers.d/ledgermq.conf \
  usr/share/doc/ledgermq/deploy/systemd/node.toml usr/share/doc/ledgermq/copyright usr/share/man/man1/ledgermq{,-topic-create}.1.gz \
  usr/share/{bash-completion/completions/ledgermq,zsh/vendor-completions/_ledgermq,fish/vendor_completions.d/ledgermq.fish}; do
  grep -q "root/root .* ./$file\$" "$scratch/contents" || wrong "the Debian package has no /$file"
done
# These pipes avoid `grep -q`: it ends at the first match, and the writer can then fail.
dpkg-deb --fsys-tarfile "$package" | tar --extract --to-stdout ./usr/lib/systemd/system/ledgermq.service |
  grep '^ExecStart=/usr/bin/ledgermq serve ' > /dev/null || wrong "the package's unit does not start the package's binary"
dpkg-deb --field "$package" Depends | grep -w ca-certificates > /dev/null ||
  wrong "the Debian package does not depend on ca-certificates, without which no s3:// address works"
dpkg-deb --field "$package" Description | grep 'RocketMQ 5 and 4' > /dev/null ||
  wrong "the package's description does not name both protocols"

command -v lintian > /dev/null || "$checkout/scripts/install/apt.sh" "to check the Debian package" lintian
lintian --no-cfg --allow-root --fail-on error --tag-display-limit 0 ledgermq_*.deb || wrong "lintian finds errors"
echo "ok: lintian finds no errors"

if [ -n "$arm64_binary" ]; then
  "$checkout/scripts/release/needs.sh" "$arm64_binary"
  dpkg-deb --extract ledgermq_*_arm64.deb "$scratch/arm64"
  tar --extract --to-stdout --wildcards --no-wildcards-match-slash --no-recursion --file ledgermq-*-linux-aarch64.tar.gz '*/ledgermq' |
    cmp - "$scratch/arm64/usr/bin/ledgermq" || wrong "the tarball and the package for arm64 have different binaries"
  "$checkout/scripts/check/arm64.sh" "$binary" "$scratch/arm64/usr/bin/ledgermq"
fi

# Installs, runs, removes and purges the package below $root. Its scripts run outside, with DPKG_ROOT.
try_package() {
  local root=$scratch/root port reservation
  mkdir -p "$root/etc" "$root"/var/lib/dpkg/{info,updates} "$root/var/cache/debconf"
  touch "$root"/var/lib/dpkg/{status,available}
  cp /etc/debconf.conf "$root/etc/"
  package_manager() {
    DEBIAN_FRONTEND=noninteractive dpkg --root="$root" --log="$scratch/dpkg.log" --force-script-chrootless --force-depends "$@" \
      > "$scratch/said" 2>&1 || wrong "dpkg $*: $(cat "$scratch/said")"
  }
  package_manager --install "$package"
  grep -q 'ledgermq dev$' "$scratch/said" || wrong "the installation does not say what to type next: $(cat "$scratch/said")"
  grep -q '^ledgermq:' "$root/etc/passwd" || wrong "the package does not create its user"

  exec {reservation}< <(PYTHONPATH=$checkout/scripts python3 -B -m testbench.free_ports 1)
  read -r port <&"$reservation"
  mkfifo "$scratch/greeting"
  "$root/usr/bin/ledgermq" dev --bind "127.0.0.1:$port" --data "$root/var/lib/ledgermq" > "$scratch/greeting" 2> "$scratch/log" &
  node=$!
  grep -q 'Ctrl-C stops it' "$scratch/greeting" || wrong "the package's binary does not start: $(cat "$scratch/log")"
  "$root/usr/bin/ledgermq" send demo --body hello --endpoint "127.0.0.1:$port"
  kill "$node"
  wait "$node" || wrong "the package's binary ends with an error: $(cat "$scratch/log")"
  node=''

  package_manager --remove ledgermq
  package_manager --purge ledgermq
  [ -e "$root/var/lib/ledgermq/node.json" ] || wrong "purging the package deletes messages without a question"
  package_manager --install "$package"
  echo 'ledgermq ledgermq/delete-messages boolean true' | DPKG_ROOT=$root debconf-set-selections
  package_manager --purge ledgermq
  [ ! -e "$root/var/lib/ledgermq" ] || wrong "purging the package keeps messages although the administrator agreed to delete them"
  echo "ok: the Debian package is installed, runs, and is purged; messages are deleted only on request"
}
if [ "$(id -u)" -eq 0 ]; then
  try_package
else
  echo "cannot check the installation of the Debian package: it needs root" >&2
  exit 3
fi

cp "$tarball" "$scratch/kept"
printf 'x' >> "$tarball"
! verify || wrong "a changed tarball verifies"
cp "$scratch/kept" "$tarball"
cp SHA256SUMS "$scratch/sums"
sha256sum SHA256SUMS.sig >> SHA256SUMS
! verify || wrong "changed checksums verify"
cp "$scratch/sums" SHA256SUMS
ssh-keygen -q -t ed25519 -N '' -f "$scratch/other"
rm SHA256SUMS.sig
ssh-keygen -q -Y sign -f "$scratch/other" -n ledgermq-release SHA256SUMS 2> /dev/null
! verify || wrong "another key's signature verifies"
echo "ok: signed and verified; changed files, changed checksums and another key are rejected"
