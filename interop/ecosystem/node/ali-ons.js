// Sends and receives with the client ali-ons. Each case has a topic and a consumer group of its name. ../report.py describes the output.
'use strict';

const { createHash } = require('crypto');
const { Consumer, Message, Producer } = require('ali-ons');

const DELAY_LEVEL = 2;
const DELAY_MS = 5000;

const settings = {
  nameSrv: process.env.NAMESRV_ADDR.split(';'),
  accessKeyId: process.env.INTEROP_ACCESS_KEY,
  accessKeySecret: process.env.INTEROP_SECRET_KEY,
  // The client demands one, but needs it only to look name servers up on the internet.
  httpclient: { request: () => Promise.reject(new Error('the name servers are given')) },
};

const producer = new Producer({ ...settings, producerGroup: 'producers' });

function write(event, name, text = '') {
  console.log(`${event} ${name} ${String(text).replaceAll('\n', '\\n')}`);
}

function describe(message, attempt = message.reconsumeTimes) {
  const body = message.body.length > 100 ? createHash('sha256').update(message.body).digest('hex') : message.body;
  return `${body}, tag ${message.tags}, keys ${message.keys}, note ${message.properties.note}, attempt ${attempt}`;
}

function create(topic, number, tag = 'a', body = `body ${number}`) {
  const message = new Message(topic, tag, body);
  message.keys = [`key-${number}`, 'all'];
  message.properties.note = `größe ${number}`;
  return message;
}

async function send(message, attempts = [0]) {
  attempts.forEach(attempt => write('expected', message.topic, describe(message, attempt)));
  const { sendStatus } = await producer.send(message);
  if (sendStatus !== 'SEND_OK') throw new Error(`the status of a send is ${sendStatus}`);
}

function consume(name, tags, handle = () => {}) {
  const consumer = new Consumer({ ...settings, consumerGroup: name, consumeFromWhere: 'CONSUME_FROM_FIRST_OFFSET' });
  consumer.on('error', error => console.error(error));
  consumer.subscribe(name, tags, async message => {
    write('delivered', name, describe(message));
    return handle(message);
  });
}

const cases = {
  async plain(name) {
    consume(name, '*');
    for (let number = 0; number < 40; number++) await send(create(name, number));
  },

  async tags(name) {
    consume(name, 'a || b');
    for (let number = 0; number < 30; number++) await send(create(name, number, 'abc'[number % 3]), number % 3 < 2 ? [0] : []);
  },

  async compressed(name) {
    consume(name, '*');
    await send(create(name, 0, 'a', 'a long body '.repeat(10000)));
  },

  async delayed(name) {
    const due = Date.now() + DELAY_MS;
    consume(name, '*', () => Date.now() < due && write('failed', name, 'the message came early'));
    const message = create(name, 0);
    message.delayTimeLevel = DELAY_LEVEL;
    await send(message);
  },

  // The client keeps the id of a message in a double. If that rounds the id, a neighbour comes again in place of the failed message.
  async retry(name) {
    const fails = message => Number(String(message.body).split(' ')[1]) % 7 === 3;
    for (let number = 0; number < 320; number++) {
      const message = create(name, number);
      await send(message, fails(message) ? [0, 1] : [0]);
    }
    consume(name, '*', message => (fails(message) && message.reconsumeTimes === 0 ? Consumer.ACTION_RETRY : undefined));
  },
};

async function main() {
  producer.on('error', error => console.error(error));
  await producer.ready();
  for (const [name, steps] of Object.entries(cases)) {
    await steps(name).then(() => write('sent', name), error => write('failed', name, error));
  }
}

process.stdin.on('end', () => process.exit()).resume();
main();
