#!/usr/bin/env bash
# Checks that a binary runs on Debian 12, Ubuntu 22.04, RHEL 9 and newer: it needs at most glibc 2.34, and no library except
# those of glibc, and libgcc_s, which glibc needs itself.
#
#   scripts/release/needs.sh FILE
set -euo pipefail

MINOR=34

libraries=$(readelf --dynamic --wide "$1" | sed -nE 's/.*\(NEEDED\).*\[(.*)\]/\1/p')
foreign=$(grep -vE '^(lib(c|m|pthread|dl|rt|gcc_s)|ld-linux.*)\.so\.[0-9]+$' <<< "$libraries" || true)
# Lines such as `... UND arc4random@GLIBC_2.36 (7)`. Unlike objdump, readelf knows the files of every processor.
newer=$(readelf --dyn-syms --wide "$1" | sed -nE 's/.* UND ([^ @]+)@GLIBC_2\.([0-9]+).*/\2 \1/p' |
  awk -v most="$MINOR" '$1 > most { print "  " $2 " needs glibc 2." $1 }')

[ -n "$foreign$newer" ] || exit 0
{
  echo "$1 does not run on every supported system:"
  [ -z "$foreign" ] || sed 's/^/  it needs the library /' <<< "$foreign"
  [ -z "$newer" ] || echo "$newer"
  echo "Allowed are glibc 2.$MINOR and its libraries. Build the binary with \`make release\` on Debian 12."
} >&2
exit 1
