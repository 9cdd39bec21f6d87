// Messages as they are sent, stored and delivered.
import { randomBytes } from 'node:crypto';
import { milliseconds } from './duration.js';
/**
 * A message to send, with copies of its body and options.
 *
 * It gets its id here, so a second send of the same object is a repeat, and is stored once. As the result of a handler it gets a new id
 * for each job, unless you chose the id.
 */
export class Message {
    topic;
    id;
    body;
    options;
    /** Text is sent as UTF-8. */
    constructor(topic, body, options = {}) {
        this.topic = topic;
        if (typeof body !== 'string' && !(body instanceof Uint8Array))
            throw new TypeError('a body must be a Uint8Array or a string');
        refuseUnknown(options, ['id', 'tag', 'keys', 'properties', 'messageGroup', 'priority', 'liteTopic', 'delay', 'deliverAt', 'timerKey']);
        this.body = typeof body === 'string' ? body : Buffer.from(body);
        this.options = copyOf(options);
        this.id = this.options.id ?? nextId();
        check(this);
    }
}
function copyOf(options) {
    const { id, tag, keys, properties, messageGroup, priority, liteTopic, delay, deliverAt, timerKey } = options;
    if (!Array.isArray(keys ?? []))
        throw new TypeError('keys must be an array of strings');
    return {
        id,
        tag,
        keys: keys && [...keys],
        properties: properties && (Symbol.iterator in properties ? Object.fromEntries(properties) : { ...properties }),
        messageGroup,
        priority,
        liteTopic,
        delay,
        deliverAt: deliverAt === undefined ? undefined : new Date(unixMs(deliverAt)),
        timerKey,
    };
}
/** Otherwise a send would find a wrong value after it has stored other messages, and a worker outside its handler. */
function check({ topic, id, body, options }) {
    const { tag, keys, properties, messageGroup, priority, liteTopic, delay, timerKey } = options;
    const names = [tag, messageGroup, liteTopic, timerKey].map((name) => name ?? '');
    // JSON leaves out a property that is undefined.
    const pairs = Object.entries(properties ?? {}).filter(([, value]) => value !== undefined);
    const texts = [topic, id, ...names, ...(keys ?? []), ...pairs.flat()];
    if (texts.some((text) => typeof text !== 'string') || !Number.isInteger(priority ?? 0)) {
        throw new TypeError('the priority must be a whole number, and the topic, the id, keys, properties and other names must be strings');
    }
    if ([...texts, body].some((text) => typeof text === 'string' && /\p{Surrogate}/u.test(text))) {
        throw new TypeError('a string has half of a surrogate pair, which UTF-8 cannot encode: use toWellFormed()');
    }
    if (delay !== undefined)
        milliseconds(delay);
}
/** @internal JavaScript has no compiler that finds a misspelled option, such as a delay. */
export function refuseUnknown(options, known) {
    const unknown = Object.keys(options).find((name) => !known.some((each) => each === name));
    if (unknown !== undefined)
        throw new TypeError(`unknown option ${unknown}: choose from ${known.join(', ')}`);
}
/** @internal */
export function unixMs(moment) {
    const value = moment.getTime();
    if (Number.isNaN(value))
        throw new RangeError('the date is invalid');
    return value;
}
// Ids have the format of the official clients, of which the broker remembers the most. They count seconds from 2021.
const ID_EPOCH = 1_609_459_200;
const head = `01${randomBytes(8).toString('hex')}`;
let sequence = 0;
/** @internal */
export function nextId() {
    const numbers = [Math.max(0, Date.now() / 1_000 - ID_EPOCH), sequence++];
    return (head + numbers.map((number) => (number >>> 0).toString(16).padStart(8, '0')).join('')).toUpperCase();
}
