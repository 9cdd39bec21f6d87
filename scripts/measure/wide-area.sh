#!/usr/bin/env bash
# Measures three nodes that are a round trip of 200 ms apart: elections without a fault, then the gap between sends when the
# leader's machine loses its power. Needs root, for network namespaces.
#
#   scripts/measure/wide-area.sh DIRECTORY_WITH_THE_BINARIES [ELECTION_TIMEOUT_MS [HEARTBEAT_MS [SECONDS]]]
set -euo pipefail

PATH=$(realpath "$1"):$PATH
election=${2:-2000} heartbeat=${3:-400} seconds=${4:-120}
work=$(mktemp -d)
export LEDGERMQ_CHAOS_STATE=$work/chaos-state.json
trap 'ledgermq-chaos heal > /dev/null; rm -rf "$work"' EXIT

cat > "$work/node.toml" << END
[cluster]
seeds = ["{address.1}:8083", "{address.2}:8083", "{address.3}:8083"]
[node]
name = "node{node}"
data = "{directory}/data"
[grpc]
bind = "{address}:8081"
[http]
bind = "{address}:8082"
[peer]
bind = "{address}:8083"
[log]
segment_bytes = "64MiB"
[raft]
election_timeout_ms = $election
heartbeat_ms = $heartbeat
END
ledgermq-chaos cluster up --backend namespaces --file "node.toml=$work/node.toml" \
  --template "$(command -v ledgermq) serve --insecure --config {directory}/node.toml" > /dev/null

# Prints a Python expression of the JSON on standard input, which is `it`.
pick() { python3 -c "import json, sys; it = json.load(sys.stdin); print($1)"; }
use_node() { LEDGERMQ_ENDPOINT=$(ledgermq-chaos cluster status -o json | pick "it['nodes'][$1 - 1]['address']"):8081; }
terms() { ledgermq cluster status -o json | pick "sum(group['term'] for group in it['groups'])"; }
export LEDGERMQ_ENDPOINT
use_node 1
for _ in $(seq 600); do
  if ledgermq send wide --body first > /dev/null 2>&1; then break; fi
  sleep 0.1
done

# Each node sends late, so a round trip between two of them has both delays.
ledgermq-chaos inject delay:delay_ms=100,jitter_ms=10 --target all > /dev/null
before=$(terms)
ledgermq bench send --topic wide --rate 200 --seconds "$seconds"
echo "elections without a fault: $(($(terms) - before))"

leader=$(ledgermq cluster status -o json | pick "next(node['name'][4:] for node in it['nodes'] if node['id'] == it['groups'][1]['leader'])")
use_node $((leader % 3 + 1))
echo "the leader's machine loses its power, while a client sends through a follower:"
(sleep 6 && ledgermq-chaos inject power-failure --target "$leader" > /dev/null) &
ledgermq bench send --topic wide --direct --rate 50 --seconds 15
wait $!
