// The worker of the scenarios in TypeScript. README.md has its contract.

import { appendFileSync, existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, Failure, type Job, Message, shutdownSignal } from 'ledgermq';

const [group, jobs, results, concurrency, lease, directory] = process.argv.slice(2);

async function handle(job: Job): Promise<Message> {
  const [kind, name] = job.text.split(' ');
  appendFileSync(`${directory}/started`, `${name} ${job.attempt}\n`);
  if (kind === 'fail') throw new Error(`no luck with ${name}`);
  if (kind === 'never') throw Failure.neverRetry(`hopeless ${name}`);
  while (kind === 'hold' && !existsSync(`${directory}/go-${name}`)) await sleep(200);
  return new Message(results, name);
}

const options = { concurrency: Number(concurrency), lease: `${Number(lease)}s`, shutdown: shutdownSignal() } as const;
console.log(await Client.fromEnv().worker(group, jobs, options).run(handle));
