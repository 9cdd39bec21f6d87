#!/usr/bin/env bash
# Checks that programs and data of released versions still work with a binary. Runs the checks that each release has next to the
# checkout.
#   scripts/check/released.sh LEDGERMQ
set -euo pipefail

cd "$(dirname "$0")/../.."
LEDGERMQ_BIN=$(realpath "${1:?the ledgermq binary}")
export LEDGERMQ_BIN
released=${LEDGERMQ_SHARED:-../shared}/released

if [ ! -d "$released" ]; then
  printf '\n*** SKIPPED: programs and data of released commits: %s is missing (LEDGERMQ_SHARED is its parent directory)\n\n' "$released" >&2
  exit 0
fi
for tool in jq xz-utils; do
  command -v "${tool%-utils}" >/dev/null || scripts/install/apt.sh "to check released programs and data" "$tool"
done

# Python with the official client.
tools=${LEDGERMQ_CACHE:-$HOME/.cache/ledgermq}/released-tools
if [ ! -x "$tools/bin/python" ] || ! "$tools/bin/python" -c 'import rocketmq' 2>/dev/null; then
  python3 -m venv "$tools"
  "$tools/bin/pip" install --quiet --disable-pip-version-check rocketmq-python-client
fi

port() {
  (cd scripts/check && python3 -B -c 'import free_ports; print(free_ports.free_base_port(4))')
}

# In 9d36962 a receive with --no-ack counted as an attempt by mistake. The program of that release creates a dead letter this
# way, so it uses --nack instead.
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# The stored data names fixed ports from the range that Linux assigns to outgoing connections: a connection that ended within the
# last minute can hold one of them. So the checks get a network of their own, whose outgoing connections use higher ports.
if [ -z "${LEDGERMQ_OWN_NETWORK:-}" ] && unshare --net ip link set lo up 2>/dev/null; then
  export LEDGERMQ_OWN_NETWORK=yes
  unshare --net bash -euo pipefail -c 'ip link set lo up
    echo 52000 60999 >/proc/sys/net/ipv4/ip_local_port_range || true
    exec scripts/check/released.sh "$1"' in-own-network "$LEDGERMQ_BIN"
  exit
fi

for commit in "$released"/*/; do
  name=$(basename "$commit")
  sed 's/"--max", "1", "--no-ack")/"--max", "1", "--nack")/' "$commit/compat/http_api.py" > "$scratch/http_api.py"
  echo "programs and data of $name:"
  "$commit/check.sh" "$commit/$name.tar.xz"
  PORT=$(port) "$commit/compat/cli.sh"
  PORT=$(port) "$commit/compat/config.sh"
  PORT=$(port) "$tools/bin/python" -B "$scratch/http_api.py"
  PORT=$(port) "$tools/bin/python" -B "$commit/compat/client.py"
  # Replaces the nodes of the released program one by one, while clients send.
  if [ -x "$commit/upgrade.sh" ]; then
    PORT=$(port) "$commit/upgrade.sh"
  fi
done
