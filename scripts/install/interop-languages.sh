#!/usr/bin/env bash
# Checks the languages of the clients, by default all: interop-languages.sh [python|node|java|go]...
# A missing Go is installed in ${LEDGERMQ_CACHE:-~/.cache/ledgermq}/go. Debian 12 has no new enough version of the others.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
own_go=${LEDGERMQ_CACHE:-$HOME/.cache/ledgermq}/go
go_version=1.27.0

# require NAME VERSION COMMAND...: fails unless the command prints this version, or a later one.
require() {
  local name=$1 wanted=$2 found
  shift 2
  found=$({ "$@" 2>/dev/null || true; } | sed -nE '1s/^[^0-9]*([0-9.]+).*/\1/p')
  if ! printf '%s\n' "$wanted" "${found:-0}" | sort --check=quiet --version-sort; then
    echo "This check needs $name $wanted or newer, and \"$*\" shows ${found:-none}. Install it, and put it first in the PATH." >&2
    exit 1
  fi
}

has_new_go() {
  local found
  found=$(PATH=$own_go/bin:$PATH GOTOOLCHAIN=local go env GOVERSION 2>/dev/null) &&
    printf '%s\n' "go$go_version" "$found" | sort --check=quiet --version-sort
}

# The Go of Debian 12 is too old for the official client. But newer ones are modules, which it can download and verify.
install_go() {
  local module
  command -v go >/dev/null || "$here/apt.sh" "to download a newer Go" golang-go ca-certificates
  module=golang.org/toolchain@v0.0.1-go$go_version.linux-$(go env GOHOSTARCH)
  echo "Installing Go $go_version in $own_go"
  rm -rf "$own_go" "$own_go.new"
  mkdir -p "$own_go.new"
  (cd "$own_go.new" && GOMODCACHE=$own_go.new GOFLAGS=-modcacherw go mod download "$module")
  # A module has neither executable files nor other modules in it.
  chmod -R +x "$own_go.new/$module"/{bin,pkg/tool}
  find "$own_go.new/$module" -name _go.mod -execdir cp _go.mod go.mod ';'
  mv "$own_go.new/$module" "$own_go"
  rm -rf "$own_go.new"
}

[ $# -gt 0 ] || set -- python node java go
for language; do
  case $language in
  python)
    require Python 3.15 python3 --version
    python3 -c 'import ensurepip' 2>/dev/null || "$here/apt.sh" "for the official clients" python3-venv
    ;;
  node) require Node.js 26 node --version ;;
  java)
    require "a JDK" 25 javac -version
    require Maven 3.10 mvn --batch-mode --version
    ;;
  go) has_new_go || install_go ;;
  *)
    echo "unknown language $language: choose python, node, java or go" >&2
    exit 2
    ;;
  esac
done
