// The made-up cluster. Names and bodies are hostile on purpose: nothing of them may become markup.
const start = Date.now() - 40 * 86_400_000;
const loaded = Date.now();
const hostile = `<img src=x onerror="alert(1)">`;
const base64 = (text) => Buffer.from(text).toString("base64");
const TYPES = ["NORMAL", "FIFO", "DELAY", "TRANSACTION", "PRIORITY", "LITE", "MIXED"];
const NAMES = ["orders", "payments", "shipments", "audit", "mail", "stock", "prices", "%RETRY%billing", "a-topic-with-a-very-long-name-that-does-not-fit-anywhere-on-a-narrow-screen"];
const TIERED = ["orders", "payments"];
const many = Number(process.env.TOPICS ?? 0);
const manyClients = Number(process.env.CLIENTS ?? 14);

export function topics() {
  const names = [...NAMES, ...Array.from({ length: many }, (_, i) => `topic-${i}`)];
  return names.map((name, i) => ({
    name, id: i + 1, type: `TOPIC_TYPE_${TYPES[i % TYPES.length]}`, queues: 4 + (i % 5), created_unix_ms: start + i * 3_600_000,
    settings: { ...(i % 2 ? { retention_ms: 7 * 86_400_000, max_messages_per_s: 1_000 } : {}), ...(TIERED.includes(name) ? { tier: true } : {}) }, ordered_queues: 4,
    spreading: name === "orders" ? { from: 4, to: 8, begun_unix_ms: Date.now() - 2_000, until_unix_ms: Date.now() + 8_000 } : null,
    spread_steps: 0, spread_given_up: name === "stock" ? "a consumer group was behind" : "",
  }));
}

export function groups() {
  return ["billing", "warehouse", "mailer", "audit-sink", "slow-consumer"].map((name, i) => ({
    name, id: i + 1, fifo: i % 2 === 1, max_attempts: 16, start_from: "START_FROM_FIRST", start_unix_ms: 0, created_unix_ms: start + i * 7_200_000,
    retry: i === 2 ? { levels_ms: [], exponential: { initial_ms: 1_000, max_ms: 600_000, multiplier_percent: 200 } } : { levels_ms: [1_000, 5_000, 10_000, 30_000], exponential: null },
    paused: name === "mailer", in_flight_max: i === 4 ? 100 : 0, max_per_s: name === "mailer" ? 50 : 0,
    max_rate: name === "mailer" ? { count: 50, period_s: 1 } : null,
  }));
}

export function groupQueues(name) {
  return Array.from({ length: 4 }, (_, queue) => {
    const lag = name === "slow-consumer" ? 12_000 + queue : queue;
    return { topic: "orders", queue, acked_offset: 50_000 - lag, next_offset: 50_000 - lag + 3, end_offset: 50_000, in_flight: 3, lag, first_offset: 100, has_cursor: true };
  });
}

/** Causes that hold up messages, one of each kind. */
export function stuck() {
  const one = (reason, cause, next, more) => ({ reason, cause, said: null, next, urgent: true, group: "billing", topic: "orders", messages: 1, since_unix_ms: Date.now() - 40 * 60_000, message_id: "", attempt: 0, client: "", grown: null, ...more });
  const id = messages()[0].message_id;
  return {
    stuck: [
      one("no_consumer", "No consumer of billing reads orders. Waiting messages: 18204, the oldest from 2026-05-04T11:20:00.000Z. Their number grew by 310 in 5 min.", "ledgermq group describe billing", { messages: 18_204, grown: 310 }),
      one("message_group_blocked", `Message group customer-7 of orders waits for message ${id}. billing got it 5 times, and has not acknowledged it. The last client was worker-3. Later messages that wait: 12.`, `ledgermq message trace ${id} --topic orders`, { messages: 13, message_id: id, attempt: 5, client: "worker-3" }),
      one("transaction_open", "Open transactions of orders: 3, the oldest since 2026-05-04T11:20:00.000Z. Its producer on shop-1 has to commit it or to roll it back. Checks by the broker so far: 4.", "ledgermq transaction list", { group: "", messages: 3 }),
      one("dead_letters", "The consumers of billing failed to process messages. New dead letters: 2, the first from 2026-05-04T11:20:00.000Z.", "ledgermq dlq list billing", { messages: 2 }),
      one("group_paused", "Consumer group billing is paused. Waiting messages of orders: 7, the oldest from 2026-05-04T11:20:00.000Z.", "ledgermq group resume billing", { messages: 7, urgent: false }),
    ],
    left_out: 4,
    silent_groups: ["g3"],
    holds_known: true,
    timers: 31,
    lags: lags().lags.map((lag, i) => ({ ...lag, idle_ms: [0, null, 240_000, 400][i % 4] })),
  };
}

export function lags(query = new URLSearchParams()) {
  const all = groups().map((g, i) => ({ group: g.name, topic: NAMES[i], messages: [12, 0, 3_400, 7, 1_250_345][i], in_flight: i * 3, ready: i * 100, oldest_unix_ms: i === 1 ? null : Date.now() - i * 95_000, grown: i === 3 ? null : 40 - 25 * i, grown_over_ms: 300_000 }));
  const wanted = (key, value) => !query.get?.(key) || query.get(key) === value;
  const found = all.filter((l) => wanted("group", l.group) && wanted("topic", l.topic)).sort((a, b) => b.messages - a.messages);
  const add = (key) => found.reduce((n, l) => n + l[key], 0);
  const total = { group: "", topic: "", messages: add("messages"), in_flight: add("in_flight"), ready: add("ready"), oldest_unix_ms: null, grown: null, grown_over_ms: 0 };
  return { lags: found.slice(0, Number(query.get?.("limit")) || found.length), total, silent_groups: [], partial_groups: [] };
}

export function clientsOf(query) {
  const kinds = ["producer", "push_consumer", "simple_consumer"];
  const all = Array.from({ length: manyClients }, (_, i) => {
    const group = i % 3 === 0 ? "" : groups()[i % 5].name;
    const topic = NAMES[i % 5];
    return {
      client_id: `worker-${i}@4711@${i}`, language: ["JAVA", "GOLANG", "PYTHON", "RUST"][i % 4], version: "5.0.7", address: `10.0.${i >> 8}.${i % 256}:5${i % 10}321`,
      kind: kinds[i % 3], group, topics: [topic], subscriptions: group ? [{ topic, type: i % 2 ? "tag" : "sql", expression: i % 2 ? "*" : "price > 10" }] : [], nodes: [(i % 3) + 1],
    };
  });
  return all.filter((c) => (!query.get("group") || c.group === query.get("group")) && (!query.get("topic") || c.topics.includes(query.get("topic"))));
}

export function messages() {
  const bodies = [JSON.stringify({ order: 9_007_199_254_740_993n.toString(), note: hostile, lines: [{ sku: "A-1", count: 2 }] }), hostile, "\u0000\u0001binary", "", "订单已创建"];
  return bodies.map((body, i) => ({
    topic: "orders", original_topic: "orders", message_id: `01A2B3C4D5E6F7080900000000000${i}`.padEnd(32, "0"), tag: i % 2 ? "created" : hostile, keys: [`order-${i}`], message_group: i % 2 ? `customer-${i}` : null,
    properties: { trace: `t-${i}`, [hostile]: hostile }, body: base64(body), gzip: false, born_host: "10.0.0.12:51234", born_unix_ms: Date.now() - 61_000 - i * 1_000,
    store_host: "n1", stored_unix_ms: Date.now() - 60_990 - i * 1_000, broker_group: "g1", queue: i, offset: 12_000 + i, due_unix_ms: null, in_transaction: false, given_up: false,
    body_bytes: Buffer.byteLength(body), body_truncated: false,
  }));
}

/** The newest messages of a topic, which gets one every four seconds. */
export function newest(query) {
  const kinds = messages();
  const now = Date.now();
  const all = Array.from({ length: 120 + Math.floor((now - loaded) / 4_000) }, (_, i) => ({
    ...kinds[i % kinds.length], message_id: `01C0FFEE${String(i).padStart(24, "0")}`, keys: [`order-${i % 7}`], stored_unix_ms: loaded + (i - 120) * 4_000, queue: i % 4, offset: Math.floor(i / 4),
  }));
  const wanted = (key, has) => !query.get(key) || has(query.get(key));
  const before = Number(query.get("continuation") || all.length);
  const found = all.slice(0, before).reverse().filter((m) =>
    wanted("from_unix_ms", (from) => m.stored_unix_ms >= Number(from)) && wanted("key", (key) => m.keys.includes(key)) && wanted("tag", (tag) => m.tag === tag) && wanted("contains", (text) => Buffer.from(m.body, "base64").includes(text)));
  const page = found.slice(0, Number(query.get("limit") || 32));
  const last = page.length < found.length ? page.at(-1) : null;
  return { messages: page, continuation: last ? String(all.indexOf(last)) : "", searched: before, searched_from_unix_ms: last?.stored_unix_ms ?? null, compressed: 0, incomplete: false, unix_ms: now };
}

export function deadLetters(query) {
  const first = Number(query.get("cursor") || 0);
  const limit = Math.min(Number(query.get("limit") || 1_000), 1_000);
  const letters = Array.from({ length: Math.max(0, Math.min(limit, 2_500 - first)) }, (_, n) => {
    const i = first + n;
    return { queue: i % 4, offset: i, message_id: `0DEAD${String(i).padStart(27, "0")}`, topic: "orders", topic_queue: i % 4, topic_offset: 1_000 + i, attempts: 16, failures: [], dead_lettered_unix_ms: Date.now() - i * 60_000, resent_offset: null, resent_unix_ms: 0, tag: "created", keys: [`order-${i}`], body: base64(`{"order": ${i}}`), gzip: false };
  });
  return { dead_letters: letters, cursor: first + letters.length < 2_500 ? String(first + letters.length) : "" };
}

export function timers(query) {
  const limit = Number(query.get("limit") || 100);
  const from = Number(query.get("from_unix_ms") || 0);
  const all = Array.from({ length: 340 }, (_, n) => ({ topic: "mail", message_id: `071E${String(n).padStart(28, "0")}`, born_unix_ms: loaded - 3_600_000, due_unix_ms: loaded + (n + 1) * 17_000, recall_handle: `handle-${n}`, key: n % 3 ? "" : `order-${n}` }));
  const later = all.filter((t) => (query.get("key") ? t.key === query.get("key") : t.due_unix_ms >= from));
  return { timers: later.slice(0, limit), total: 340, more: later.length > limit };
}

export function transactions() {
  return Array.from({ length: 6 }, (_, i) => ({ topic: "payments", message_id: `07A${String(i).padStart(29, "0")}`, transaction_id: `tx-${i}`, stored_unix_ms: Date.now() - i * 40_000, checks: i, next_check_unix_ms: i < 4 ? Date.now() + 20_000 : null, given_up_unix_ms: i < 4 ? null : Date.now() - 7_200_000 }));
}

export function mirrors() {
  const copy = (topic, more) => ({ topic, state: "copying", health: "good", behind: 0, behind_ms: 0, missed: 0, error: "", nodes: [1, 2], promoted_unix_ms: null, missing: null, source_answered: false, read_unix_ms: Date.now() - 900, ...more });
  return [{
    name: "dr", from: ["eu1.example.com:8081", "eu2.example.com:8081"], source_id: "5f0c1e7a9b3d4f60a1b2c3d4e5f60718", source: "shop-eu", topics: ["*"], groups: ["*"], access_key: "mirror",
    state: "copying", created_unix_ms: Date.now() - 86_400_000, error: "", waiting: 12, behind: 310, behind_ms: 1_400, read_unix_ms: Date.now() - 900,
    copies: [copy("orders", { behind: 310, behind_ms: 1_400 }), copy("payments"), copy("returns", { state: "promoted", behind: null, nodes: [], promoted_unix_ms: Date.now() - 3_600_000, missing: 0, source_answered: true })],
    health: "bad", health_reason: "topic audit exists here already", age_ms: 900, left_behind: [],
    refused: [{ topic: "audit", why: "topic audit exists here already, and is no copy of this mirror: it is not copied" }],
  }];
}

export function tier() {
  const now = Date.now();
  const group = (name, node, more) => ({
    group: name, node, objects: 1_240, bytes: 79.1e9, ending: 0, behind_bytes: 48e6, waiting_since_unix_ms: null, overdue_ms: 0, uploaded_unix_ms: now - 240_000, fault: null,
    topics: TIERED.map((topic, i) => ({ topic, objects: 1_240 - 200 * i, bytes: 39e9 + i * 1e9, behind_bytes: 48e6 })), ...more,
  });
  const fault = { since_unix_ms: now - 1_500_000, text: `bucket shop-messages answers 503 Service Unavailable: ${hostile}` };
  const place = "s3://shop-messages/ledgermq";
  const nodes = [1, 2, 3].map((node) => ({ node, name: `n${node}`, place: node === 3 ? "" : place, cache_bytes: node === 3 ? 0 : 7.2e9, read_bytes: node === 3 ? 0 : 310e9, fetched_bytes: node === 3 ? 0 : 41e9, failures: node === 2 ? 37 : 0 }));
  return { place, nodes, silent_groups: [], groups: [group("g1", 1), group("g2", 2, { behind_bytes: 6.2e9, waiting_since_unix_ms: now - 1_560_000, overdue_ms: 1_500_000, uploaded_unix_ms: now - 1_620_000, fault })] };
}

export function tierObjects(group) {
  const name = (number) => `6f1c0d5e2b7a49038e64a1b2c3d4e5f6/${group}/${String(number).padStart(20, "0")}`;
  return group === "g1" ? { intact: 1_240, missing: [], unknown: [], more_missing: 0, more_unknown: 0 } : { intact: 1_238, missing: [name(17), name(42)], unknown: [{ name: name(1_300), bytes: 67_108_864 }], more_missing: 0, more_unknown: 3 };
}

export function users() {
  return [
    { name: "admin", admin: true, enabled: true, created_unix_ms: start, rules: [] },
    { name: "shop", admin: false, enabled: true, created_unix_ms: start, rules: [{ resource: "topic:orders*", actions: ["publish", "get"], sources: ["10.0.0.0/8"], deny: false }, { resource: "group:*", actions: ["subscribe"], sources: [], deny: true }] },
    { name: "old", admin: false, enabled: false, created_unix_ms: start, rules: [] },
  ];
}

export function cluster() {
  const committed = 4_000_000 + Math.floor((Date.now() - start) / 100);
  const nodes = [1, 2, 3].map((id) => ({
    id, name: `n${id}`, grpc: `127.0.0.1:808${id}`, http: `127.0.0.1:809${id - 1}`, peer: `127.0.0.1:909${id}`, pid: 1000 + id, alive: true,
    disk: { total_bytes: 500e9, free_bytes: [310e9, 62e9, 250e9][id - 1], used_percent: [38, 88, 50][id - 1], level: id === 2 ? "warn" : "normal" },
    joining: false, draining: false, version: "0.9.0", clock_ahead_ms: id - 2, clock_error_ms: 3, max_feature_level: 7, zone: ["east", "east", "west"][id - 1],
  }));
  const group = (name, leader, term) => ({
    name, leader, term, committed, voters: [1, 2, 3], placement: [],
    replicas: [1, 2, 3].map((node) => ({ node, role: node === leader ? "leader" : "follower", last_index: committed, applied_index: committed - 2, durable_index: committed - (node === 3 ? 140 : 0) })),
  });
  return { cluster: "shop-production", cluster_id: "6f1c0d5e2b7a49038e64a1b2c3d4e5f6", nodes, groups: [group("meta", 1, 4), group("g1", 1, 7), group("g2", 2, 3), { ...group("g3", 0, 9), replicas: group("g3", 0, 9).replicas.slice(1).map((r) => ({ ...r, role: r.node === 2 ? "candidate" : "follower" })) }], feature_level: 6, spreading: [{ name: "orders", for_ms: 2_000 }], zones: [{ name: "east", nodes: [1, 2], stops: ["meta", "g1", "g2"] }, { name: "west", nodes: [3], stops: [] }] };
}

export function rates(node, unix_ms) {
  const wave = 1 + 0.4 * Math.sin(unix_ms / 300_000 + node) + 0.1 * Math.sin(unix_ms / 17_000);
  const messages_in_per_s = Math.round(1_200 * wave);
  const messages_out_per_s = Math.round(1_150 * wave * (1 + 0.15 * Math.sin(unix_ms / 90_000)));
  return { unix_ms, messages_in_per_s, bytes_in_per_s: messages_in_per_s * 1_024, messages_out_per_s, bytes_out_per_s: messages_out_per_s * 1_024, failed_per_s: Math.max(0, Math.round(3 * Math.sin(unix_ms / 200_000))) };
}

export function traffic() {
  const now = Math.floor(Date.now() / 10_000) * 10_000;
  return { nodes: [1, 2, 3].map((node) => ({ node, samples: Array.from({ length: 360 }, (_, i) => rates(node, now - (359 - i) * 10_000)).filter((_, i) => i < 120 || i > 140), now: rates(node, Date.now()), sync_p50_us: 840, sync_p99_us: 3_900, clients: 14, connections: 17 })) };
}

export function history(query) {
  const now = Math.floor(Date.now() / 10_000) * 10_000;
  const seed = [...`${query.get("topic") ?? ""}${query.get("group") ?? ""}`].reduce((sum, letter) => sum + letter.charCodeAt(0), 0) % 7;
  const samples = Array.from({ length: 360 }, (_, i) => {
    const { unix_ms, ...all } = rates(seed, now - (359 - i) * 10_000);
    const incoming = query.get("topic") ? all : { messages_in_per_s: 0, bytes_in_per_s: 0 };
    return { unix_ms, ...all, ...incoming, lag: Math.round(1_000 * (1.2 + Math.sin(unix_ms / 700_000 + seed))) };
  });
  return { samples: samples.filter((sample) => sample.unix_ms > Number(query.get("since_unix_ms") ?? 0)) };
}

export function usage(query) {
  const used = topics().map(({ name }, i) => ({ topic: name, messages: 1_200_000 * (i + 1), bytes: 1.3e9 * (i + 1), newest_unix_ms: Date.now() - i * 40_000, messages_in_per_s: 400 / (i + 1), messages_out_per_s: 390 / (i + 1) }));
  const asked = used.filter(({ topic }) => !query.get("topic") || topic === query.get("topic"));
  const jobs = asked.map(({ topic }, i) => ({ topic, waiting: 12 * i, running: 3, delayed: 40, dead: 2, dead_incomplete: false, consumer_groups: 1, backlog: null }));
  return { topics: asked.filter(({ topic }) => topic !== "mail"), jobs, silent_groups: [] };
}

export const limits = {
  topic_name_bytes: 127, group_name_bytes: 120, user_name_bytes: 64, queues: 4_096, attempts: 10_000, retry_levels: 64, retry_pause_ms: 43_200_000,
  dedup_window_min_ms: 10_000, dedup_window_max_ms: 600_000, lite_idle_min_ms: 1_000, body_bytes: 4_194_304, properties: 128, properties_bytes: 16_384,
  message_group_bytes: 63, lite_topic_bytes: 64, delay_ms: 365 * 86_400_000, broker_groups: 64, listed_transactions: 256,
};
export const defaults = { retention_ms: 259_200_000, log_bytes: 0, dedup_window_ms: 600_000, queues: 8, priority_queues: 10, attempts: 16, start_from: "START_FROM_FIRST" };

export function doctor() {
  return {
    worst: "bad",
    findings: [
      { level: "ok", check: "nodes", place: "cluster", found: "3 of 3 nodes answer", advice: "" },
      { level: "bad", check: "leader", place: "g3", found: "there is no leader", advice: "Two of its three replicas have to be up: look at the nodes that hold it." },
      { level: "warn", check: "disk", place: "n2", found: "88% of the disk are used", advice: "Make room, or shorten the retention of topics. At 90% old messages are removed early." },
      { level: "warn", check: "old messages", place: "g2", found: "its uploads are 25 min late", advice: "check the network to the object store, and raise `tier.upload_bytes_per_second` if it is set" },
      { level: "ok", check: "clocks", place: "cluster", found: "clocks agree within 4 ms", advice: "" },
      { level: "ok", check: "versions", place: "cluster", found: "all nodes run 0.9.0", advice: "" },
    ],
  };
}
