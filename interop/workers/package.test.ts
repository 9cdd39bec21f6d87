// Tests the installed package for TypeScript with the cluster of run.py. test_package.py has the same cases.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, connect, createServer } from 'node:net';
import { test } from 'node:test';
import { Client, ClientError, Failure, type Job, Message, type Outcome, shutdownSignal } from 'ledgermq';

const GROUP = 'typescript-package';
const URLS = String(process.env.LEDGERMQ_URL).split(',');
const USER = { accessKey: process.env.LEDGERMQ_ACCESS_KEY, secretKey: process.env.LEDGERMQ_SECRET_KEY, tlsCa: process.env.LEDGERMQ_TLS_CA };
const NOTHING = { done: 0, failed: 0, givenBack: 0, lost: 0, unknown: 0 };
const client = Client.fromEnv({ timeout: '2m' });

/** Leads to a node. Once it is silent, requests still arrive, and answers do not. */
async function openRelay(): Promise<{ url: string; isSilent: boolean }> {
  const server = createServer((near) => {
    const far = connect(Number(new URL(URLS[0]).port), '127.0.0.1');
    near.pipe(far, { end: false });
    far.on('data', (data) => relay.isSilent || near.write(data));
    for (const socket of [near, far]) socket.unref().on('error', () => socket.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const relay = { url: `https://127.0.0.1:${(server.unref().address() as AddressInfo).port}`, isSilent: false };
  return relay;
}

/** The URL of a node that is not ready, and answers other requests after this time. */
async function unreadyNode(millisecondsToAnswer: number): Promise<string> {
  const server = createHttpServer((request, response) => {
    if (request.method === 'GET') response.writeHead(request.url === '/readyz' ? 503 : 200).end();
    else setTimeout(() => response.end('{}'), millisecondsToAnswer).unref();
  });
  await once(server.on('connection', (socket) => socket.unref()).listen(0, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${(server.unref().address() as AddressInfo).port}`;
}

/** The URL of a node that knows no access key, and answers /readyz with this status. It can catch up during that probe. */
async function denyingNode(readiness: number, catchesUp = false): Promise<string> {
  let isProbed = false;
  const error = { code: 'UNAUTHENTICATED', reason: 'UNAUTHORIZED', message: 'unknown access key' };
  const server = createHttpServer((request, response) => {
    isProbed ||= request.method === 'GET';
    if (catchesUp && isProbed) response.end('{}');
    else response.writeHead(request.method === 'GET' ? readiness : 401).end(JSON.stringify({ error }));
  });
  await once(server.on('connection', (socket) => socket.unref()).listen(0, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${(server.unref().address() as AddressInfo).port}`;
}

/** The URL of a node that delivers two messages with these fields, once. */
async function nodeWithBatch(order: object): Promise<string> {
  const fields = { receipt: 'r', attempt: 1, topic: 't', queue: 0, stored_unix_ms: 0, keys: [], properties: {}, body: 'x' };
  const batch = [0, 1].map((offset) => ({ ...fields, ...order, message_id: String(offset), offset }));
  const server = createHttpServer((_, response) => response.end(JSON.stringify({ messages: batch.splice(0) })));
  await once(server.on('connection', (socket) => socket.unref()).listen(0, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${(server.unref().address() as AddressInfo).port}`;
}

/** A node that delivers `count` jobs once. It answers calls about leases after `millisecondsToAnswer`, or never. */
async function nodeWithJobs(count: number, millisecondsToAnswer?: number): Promise<{ url: string; calls: number; mostOpen: number }> {
  const job = { receipt: 'r', attempt: 1, topic: 't', queue: 0, offset: 0, stored_unix_ms: 0, keys: [], properties: {}, body: 'x' };
  const batch = Array.from({ length: count }, (_, number) => ({ ...job, message_id: String(number) }));
  const node = { url: '', calls: 0, mostOpen: 0 };
  let open = 0;
  const server = createHttpServer((_, response) => {
    if (batch.length > 0) return void response.end(JSON.stringify({ messages: batch.splice(0) }));
    node.calls++;
    node.mostOpen = Math.max(node.mostOpen, ++open);
    if (millisecondsToAnswer === undefined) return;
    setTimeout(() => {
      open--;
      response.end('{"receipt": "r"}');
    }, millisecondsToAnswer);
  });
  await once(server.on('connection', (socket) => socket.unref()).listen(0, '127.0.0.1'), 'listening');
  node.url = `http://127.0.0.1:${(server.unref().address() as AddressInfo).port}`;
  return node;
}

async function drain(topic: string): Promise<Job[]> {
  const jobs: Job[] = [];
  await client.worker(GROUP, topic, { untilIdle: '0s' }).run((job) => void jobs.push(job));
  return jobs;
}

test('a message arrives unchanged and once', async () => {
  const body = Buffer.from(Uint8Array.from({ length: 1 << 20 }, (_, place) => place));
  const message = new Message('typescript-whole', body, { tag: 't', keys: ['k'], properties: { größe: '1' }, messageGroup: 'g' });
  assert.deepEqual([(await client.send(message)).isRepeat, (await client.send(message)).isRepeat], [false, true]);
  const [job, ...more] = await drain('typescript-whole');
  assert.deepEqual([job.id, job.tag, job.keys, job.properties, job.messageGroup, more], [message.id, 't', ['k'], { größe: '1' }, 'g', []]);
  assert.ok(body.equals(job.body));
});

test('a key is denied only by a ready node or by all nodes', async () => {
  const closed = String(process.env.CLOSED_URL).replace('https:', 'http:');
  assert.ok(await new Client([await denyingNode(503), closed, await unreadyNode(0)]).cancelTimer('t', 'k'));
  assert.ok(await new Client([await denyingNode(200, true), closed]).cancelTimer('t', 'k'));
  for (const urls of [[denyingNode(200), unreadyNode(0)], [denyingNode(503), denyingNode(503)]]) {
    await assert.rejects(new Client(await Promise.all(urls)).cancelTimer('t', 'k'), { kind: 'denied', outcomeUnknown: false });
  }
});

test('a message refuses values of the wrong type', () => {
  const wrong: object[] = [{ properties: { n: 1n } }, { keys: 'k' }, { keys: [1] }, { tag: 1 }, { priority: 1n }];
  for (const options of wrong) assert.throws(() => new Message('t', 'x', options), TypeError);
});

test('a message refuses half of an emoji', () => {
  const half = '😀'.slice(0, 1);
  const wrong: object[] = [{ properties: { n: half } }, { properties: { [half]: '1' } }, { keys: [half] }, { tag: half }];
  for (const options of wrong) assert.throws(() => new Message('t', '😀', options), TypeError);
  assert.throws(() => new Message('t', half), TypeError);
});

test('a message keeps copies of its arguments', async () => {
  const body = Buffer.from('😀');
  const options = { tag: '😀', keys: ['k'], properties: { n: '1' } };
  const others = [new Map([['n', '1']]), new Headers({ n: '1' })].map((properties) => ({ ...options, properties }));
  const messages = [options, ...others].map((each) => new Message('typescript-copies', body, each));
  body.fill(0);
  options.tag = options.keys[0] = options.properties.n = 'changed';
  await client.sendAll(messages);
  const arrived = (await drain('typescript-copies')).map((job) => [job.text, job.tag, job.keys, job.properties]);
  assert.deepEqual(arrived, Array(3).fill(['😀', '😀', ['k'], { n: '1' }]));
});

test('a shared result is stored for each job unless its id was chosen', async () => {
  const shared = [new Message('typescript-shared', 'each'), new Message('typescript-shared', 'once', { id: 'chosen' })];
  await client.sendAll(['a', 'b'].map((body) => new Message('typescript-sharing', body)));
  await client.worker(GROUP, 'typescript-sharing', { maxJobs: 2 }).run(() => shared);
  assert.deepEqual((await drain('typescript-shared')).map((job) => job.text).sort(), ['each', 'each', 'once']);
});

test('refused results are logged once', async () => {
  for (const results of [[new Message('typescript-refused', '')], [new Message('a', 'x'), new Message('b', 'x')]]) {
    const topic = `typescript-refused-${results.length}`;
    const logged: string[] = [];
    await client.send(new Message(topic, 'x'));
    const summary = await client.worker(GROUP, topic, { maxJobs: 1, log: (text) => logged.push(text) }).run(() => results);
    assert.deepEqual([summary, logged.filter((text) => text.includes('has failed')).length], [{ ...NOTHING, failed: 1 }, 1]);
  }
});

test('an invalid message fails alone', async () => {
  const messages = Array.from({ length: 300 }, (_, number) => new Message('typescript-many', number === 7 ? '' : `${number}`));
  const results = await client.sendAll(messages);
  assert.deepEqual(results.flatMap((each, place) => (each instanceof ClientError ? [place, each.kind] : [])), [7, 'invalid']);
  assert.equal(new Set(results.flatMap((each) => (each instanceof ClientError ? [] : `${each.queue}/${each.offset}`))).size, 299);
});

test('more sends than connections all arrive', async () => {
  const sent = await Promise.all(Array.from({ length: 100 }, () => client.send(new Message('typescript-crowd', 'x'))));
  assert.equal(new Set(sent.map((each) => `${each.queue}/${each.offset}`)).size, 100);
});

test('sends for a full topic end after one timeout', async () => {
  const messages = Array.from({ length: 300 }, () => new Message('typescript-tight', 'x'));
  const errors = (await new Client(URLS, { ...USER, timeout: '2s' }).sendAll(messages)) as ClientError[];
  assert.ok(errors[255].isTransient);
  assert.deepEqual(new Set(errors.slice(256).map((each) => `${each.kind} ${each.outcomeUnknown}`)), new Set(['earlier_failed false']));
});

test('timers are replaced, cancelled and moved', async () => {
  const topic = 'typescript-timers';
  for (const [body, timerKey] of [['old', 'a'], ['new', 'a'], ['paid', 'b']]) {
    assert.equal((await client.send(new Message(topic, body, { delay: '1h', timerKey }))).offset, null);
  }
  assert.deepEqual([await client.cancelTimer(topic, 'b'), await client.cancelTimer(topic, 'b')], [true, false]);
  assert.deepEqual(await drain(topic), []);
  assert.ok(await client.moveTimer(topic, 'a', new Date(Date.now() + 1_000)));
  const texts: string[] = [];
  await client.worker(GROUP, topic, { maxJobs: 1 }).run((job) => void texts.push(job.text));
  assert.deepEqual(texts, ['new']);
  await assert.rejects(client.cancelTimer('typescript-missing', 'a'), { kind: 'not_found', outcomeUnknown: false });
});

test('errors say whether the outcome is unknown', async () => {
  const message = new Message('typescript-errors', 'x');
  const relay = await openRelay();
  const closed = new Client(process.env.CLOSED_URL, { ...USER, timeout: '500ms' });
  await assert.rejects(closed.send(message), { kind: 'unavailable', outcomeUnknown: false });
  await assert.rejects(new Client(URLS).send(message), { kind: 'config', outcomeUnknown: false });
  const stranger = new Client(URLS, { ...USER, secretKey: 'not the right secret' });
  await assert.rejects(stranger.worker(GROUP, 'typescript-errors').run(console.log), { kind: 'denied', outcomeUnknown: false });
  const hasty = new Client(relay.url, { ...USER, timeout: '2s' });
  while ((await hasty.sendAll([message]))[0] instanceof ClientError);
  relay.isSilent = true;
  await assert.rejects(hasty.send(message), { kind: 'unavailable', outcomeUnknown: true });
});

test('a call leaves a node without peers, but waits if no node is ready', async () => {
  for (const times of [[3_600_000, 0], [2_000, 2_000]]) {
    // The timeout ends before a call gives up a node that lives.
    const patient = new Client(await Promise.all(times.map(unreadyNode)), { timeout: '14s' });
    assert.ok(await patient.cancelTimer('t', 'k'));
  }
});

test('the copy of a signal is no second signal', () => {
  const shutdown = shutdownSignal();
  const heard = (['SIGTERM', 'SIGTERM'] as const).map((name) => process.emit(name, name));
  assert.deepEqual([shutdown.aborted, heard], [true, [true, true]]);
});

test('SIGHUP is only a first signal, and only if the program does not listen for it', () => {
  const shutdown = shutdownSignal();
  process.once('SIGHUP', () => {}).emit('SIGHUP', 'SIGHUP');
  assert.equal(shutdown.aborted, false);
  const heard = (['SIGHUP', 'SIGHUP'] as const).map((name) => process.emit(name, name));
  assert.deepEqual([shutdown.aborted, heard], [true, [true, true]]);
});

test('a step whose answer is lost is stored once', async () => {
  const relay = await openRelay();
  await client.send(new Message('typescript-lost', 'x'));
  const summary = await new Client([relay.url, ...URLS], USER).worker(GROUP, 'typescript-lost', { lease: '2m', maxJobs: 1 }).run(() => {
    relay.isSilent = true;
    return ['a', 'b'].map((name) => new Message('typescript-lost-results', name));
  });
  assert.deepEqual(summary, { ...NOTHING, done: 1 });
  assert.deepEqual((await drain('typescript-lost-results')).map((job) => job.text).sort(), ['a', 'b']);
});

test('a worker leases only what it can start', async () => {
  await client.sendAll([...'12345'].map((body) => new Message('typescript-places', body)));
  const rest: Job[] = [];
  await client.worker(GROUP, 'typescript-places', { maxJobs: 1 }).run(async () => void rest.push(...(await drain('typescript-places'))));
  assert.deepEqual(rest.map((job) => job.attempt), [1, 1, 1, 1]);
});

test('a job that outlasts the grace goes back without an attempt', async () => {
  const shutdown = new AbortController();
  let hasNoticed = false;
  await client.send(new Message('typescript-grace', 'x'));
  const summary = await client.worker(GROUP, 'typescript-grace', { shutdown: shutdown.signal, grace: '100ms' }).run(async (job) => {
    shutdown.abort();
    await once(job.leaseLost, 'abort');
    hasNoticed = true;
  });
  assert.deepEqual(summary, { ...NOTHING, givenBack: 1 });
  assert.deepEqual((await drain('typescript-grace')).map((job) => job.attempt), [1]);
  assert.ok(hasNoticed);
});

test('a wrong result fails the job', async () => {
  const returns = [[new Message('typescript-a', 'x'), new Message('typescript-b', 'x')], new Message('typescript-a', '')];
  for (const [number, reason] of [/one topic/, /cannot store/].entries()) {
    const outcomes: Outcome[] = [];
    const topic = `typescript-wrong${number}`;
    await client.send(new Message(topic, 'x'));
    await client.worker(GROUP, topic, { maxJobs: 1, onOutcome: (_, it) => outcomes.push(it) }).run(() => returns[number]);
    assert.ok(outcomes[0].kind === 'failed');
    assert.match(outcomes[0].failure.reason, reason);
  }
});

test('a refusal for all jobs ends the worker and uses no attempt', async () => {
  await client.send(new Message('typescript-setup', 'x'));
  await assert.rejects(client.worker(GROUP, 'typescript-setup').run(() => new Message('no such name', 'x')), { kind: 'invalid' });
  await assert.rejects(client.worker(GROUP, 'typescript-setup').run(() => 'text' as never), { kind: 'config' });
  assert.deepEqual((await drain('typescript-setup')).map((job) => job.attempt), [1]);
});

test('a worker warns once of a topic that does not exist', async () => {
  const lines: string[] = [];
  await client.worker(GROUP, 'typescript-misspelled', { untilIdle: '0s', log: (line) => void lines.push(line) }).run(() => {});
  assert.equal(lines.filter((line) => line.includes('topic typescript-misspelled does not exist')).length, 1);
});

test('an answer that is still arriving outlasts the time limit', async () => {
  const server = createHttpServer(async (_, response) => {
    for (let piece = 0; piece < 150; piece++) await new Promise((resolve) => response.write(' ', () => setTimeout(resolve, 20)));
    response.end('{}');
  });
  await once(server.on('connection', (socket) => socket.unref()).listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(server.unref().address() as AddressInfo).port}`;
  assert.ok(await new Client(url, { timeout: '2s' }).cancelTimer('t', 'k'));
});

test('the JSON error of a proxy is repeated', async () => {
  const statuses = [504, 429];
  const server = createHttpServer((_, response) => {
    response.writeHead(statuses.shift() ?? 200).end('{"error": {"code": "OfProxy", "message": "later"}}');
  });
  await once(server.on('connection', (socket) => socket.unref()).listen(0, '127.0.0.1'), 'listening');
  assert.ok(await new Client(`http://127.0.0.1:${(server.unref().address() as AddressInfo).port}`).cancelTimer('t', 'k'));
});

test('a failure holds back the later jobs of its order', async () => {
  for (const [order, failed] of [[{ queue_order: true }, 1], [{ lite_topic: 'a' }, 1], [{}, 2]] as const) {
    const worker = new Client(await nodeWithBatch(order)).worker(GROUP, 't', { concurrency: 2, untilIdle: '0s', log: () => {} });
    const summary = await worker.run(() => Promise.reject(Failure.retry('no')));
    assert.deepEqual(summary, { ...NOTHING, failed, givenBack: 2 - failed });
  }
});

test('an acknowledgement does not wait for handlers that have not started', async () => {
  const node = await nodeWithJobs(3, 0);
  const acknowledged: number[] = [];
  await new Client(node.url).worker(GROUP, 't', { concurrency: 3, maxJobs: 3 }).run(() => {
    acknowledged.push(node.calls);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
  });
  assert.deepEqual(acknowledged, [0, 1, 2]);
});

test('many leases share few connections', async () => {
  const node = await nodeWithJobs(100, 500);
  const worker = new Client(node.url).worker(GROUP, 't', { concurrency: 100, maxJobs: 100 });
  assert.deepEqual(await worker.run(() => {}), { ...NOTHING, done: 100 });
  assert.ok(node.mostOpen <= 64, `${node.mostOpen} requests at once`);
});

test('a frozen node does not hold a worker long after its grace', async () => {
  const [node, shutdown, began] = [await nodeWithJobs(1), new AbortController(), performance.now()];
  const worker = new Client(node.url).worker(GROUP, 't', { concurrency: 2, shutdown: shutdown.signal, grace: '0s', log: () => {} });
  assert.deepEqual(await worker.run(() => shutdown.abort()), { ...NOTHING, unknown: 1 });
  // A request alone may take 15 seconds.
  assert.ok(performance.now() - began < 12_000);
});

test('a failure can choose its pause, or use no attempt', async () => {
  await client.send(new Message('typescript-pause', 'x'));
  const failures = [Failure.giveBack(), Failure.retry('later', { after: '0s' })];
  const attempts: number[] = [];
  const summary = await client.worker(GROUP, 'typescript-pause', { maxJobs: 3 }).run((job) => {
    attempts.push(job.attempt);
    if (failures.length > 0) throw failures.pop();
  });
  assert.deepEqual([summary, attempts], [{ ...NOTHING, done: 1, failed: 1, givenBack: 1 }, [1, 2, 2]]);
});

test('a job waits for room for its result without an attempt', async () => {
  await client.sendAll([new Message('typescript-full', 'first'), new Message('typescript-waits', 'x')]);
  let madeRoom: Promise<Job[]> | undefined;
  // The worker logs when it stops its repeats to extend the lease.
  const log = () => void (madeRoom ??= drain('typescript-full'));
  const worker = client.worker(GROUP, 'typescript-waits', { lease: '9s', maxJobs: 1, log });
  assert.deepEqual(await worker.run(() => new Message('typescript-full', 'second')), { ...NOTHING, done: 1 });
  assert.equal((await madeRoom)?.[0].text, 'first');
});

test('an upload that moves outlasts the time limit of a request', async () => {
  let tries = 0;
  const server = createHttpServer(async (request, response) => {
    // The body exceeds the buffers of the kernel, and takes 20 seconds.
    const [began, size] = [performance.now(), Number(request.headers['content-length'])];
    if (++tries > 1) return void response.writeHead(413).end();
    let read = 0;
    request.on('end', () => response.end('{"results": [{"message_id": "m", "queue": 0, "offset": 0}]}'));
    request.on('data', (piece: Buffer) => {
      read += piece.length;
      request.pause();
      setTimeout(() => request.resume(), Math.max(0, began + (20_000 * read) / size - performance.now()));
    });
  });
  await once(server.on('connection', (socket) => socket.unref()).listen(0, '127.0.0.1'), 'listening');
  const slow = new Client(`http://127.0.0.1:${(server.unref().address() as AddressInfo).port}`, { timeout: '2m' });
  await slow.send(new Message('t', 'x'.repeat(15 << 20)));
  assert.equal(tries, 1);
});
