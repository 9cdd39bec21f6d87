// Divides messages into requests, and finds the result of each message.

import { ClientError } from './errors.js';
import * as limits from './limits.js';
import type { Message, Sent } from './messages.js';
import type { Nodes } from './nodes.js';
import { type Entry, type MessageJson, messageJson, Refusal, route, type Stored, sentOf } from './wire.js';

interface Item {
  /** In the caller's list. */
  place: number;
  fields: MessageJson;
}

export async function sendAll(nodes: Nodes, messages: readonly Message[]): Promise<(Sent | ClientError)[]> {
  const results: (Sent | ClientError)[] = [];
  const blocked = new Set<string>();

  async function sendBatch(topic: string, batch: readonly Item[]): Promise<void> {
    if (blocked.has(topic)) return;
    const answer = await nodes.call<{ results: Stored[] }>(route('topics', topic, 'send-batch'), {
      messages: batch.map((item) => item.fields),
    });
    if (!(answer instanceof ClientError)) {
      for (const [index, { place }] of batch.entries()) results[place] = sentOf(answer.results[index] as Stored);
      return;
    }
    const entries = answer instanceof Refusal ? answer.results.map((entry) => resultOf(entry, answer)) : [];
    if (entries.length === 0 && answer.kind === 'invalid' && batch.length > 1 && !answer.outcomeUnknown) {
      // One invalid message makes the broker refuse its whole request.
      await sendBatch(topic, batch.slice(0, batch.length >> 1));
      await sendBatch(topic, batch.slice(batch.length >> 1));
      return;
    }
    for (const [index, { place }] of batch.entries()) {
      const result = entries[index] ?? answer;
      results[place] = result;
      if (result instanceof ClientError && result.isTransient) blocked.add(topic);
    }
    if (answer.kind === 'unavailable') for (const message of messages) blocked.add(message.topic);
  }

  for (const [topic, batch] of batches(messages)) await sendBatch(topic, batch);
  return messages.map((_, place) => results[place] ?? new ClientError('earlier_failed', 'not sent, because an earlier message has failed'));
}

function* batches(messages: readonly Message[]): Generator<[string, Item[]]> {
  for (const topic of new Set(messages.map((message) => message.topic))) {
    let batch: Item[] = [];
    let size = 0;
    for (const [place, message] of messages.entries()) {
      if (message.topic !== topic) continue;
      const fields = messageJson(message);
      if (batch.length === limits.BATCH_MESSAGES_MAX || (size > 0 && size + fields.body_base64.length > limits.BATCH_BYTES_MAX)) {
        yield [topic, batch];
        batch = [];
        size = 0;
      }
      batch.push({ place, fields });
      size += fields.body_base64.length;
    }
    yield [topic, batch];
  }
}

function resultOf(entry: Entry, answer: Refusal): Sent | ClientError {
  if (!('error' in entry)) return sentOf(entry);
  const error = new Refusal(entry.error);
  error.outcomeUnknown ||= answer.hasUnknownTry;
  return error;
}
