// The JSON of the HTTP API.
import { durationText, milliseconds } from './duration.js';
import { ClientError } from './errors.js';
import { nextId, unixMs } from './messages.js';
const KINDS = {
    INVALID_RECEIPT_HANDLE: 'lease_lost',
    UNAUTHENTICATED: 'denied',
    PERMISSION_DENIED: 'denied',
    NOT_FOUND: 'not_found',
    RESOURCE_EXHAUSTED: 'busy',
    UNAVAILABLE: 'unavailable',
    DEADLINE_EXCEEDED: 'unavailable',
    UNIMPLEMENTED: 'unsupported',
    INTERNAL: 'broker',
};
/** An error that a node has answered. */
export class Refusal extends ClientError {
    results;
    sentence;
    /** Whether another try of the call may have done what `results` deny. */
    hasUnknownTry = false;
    constructor(details, results = []) {
        const code = details.reason ?? details.code;
        super(KINDS[code] ?? KINDS[details.code] ?? 'invalid', details.message, ['DEADLINE_EXCEEDED', 'INTERNAL'].includes(details.code), code);
        this.results = results;
        this.sentence = details.localized?.code;
    }
}
export function route(kind, name, verb) {
    return `/${kind}/${encodeURIComponent(name)}/${verb}`;
}
export function messageJson({ id, body, options }) {
    return {
        body_base64: Buffer.from(body).toString('base64'),
        message_id: id,
        tag: options.tag,
        keys: options.keys,
        properties: options.properties,
        message_group: options.messageGroup,
        priority: options.priority,
        lite_topic: options.liteTopic,
        timer_key: options.timerKey,
        delay: options.delay && durationText(milliseconds(options.delay)),
        at: options.deliverAt && String(unixMs(options.deliverAt)),
    };
}
/** A handler can return one object for many jobs. With one id, the broker would store only the first of these results. */
export function resultJson(message) {
    return { ...messageJson(message), message_id: message.options.id ?? nextId() };
}
export function sentOf(stored) {
    return { id: stored.message_id, queue: stored.queue, offset: stored.offset, isRepeat: stored.repeat ?? false };
}
export function jobOf(delivered, leaseLost) {
    const body = delivered.body === undefined ? Buffer.from(delivered.body_base64 ?? '', 'base64') : Buffer.from(delivered.body);
    return {
        id: delivered.message_id,
        topic: delivered.topic,
        body,
        get text() {
            return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(body);
        },
        attempt: delivered.attempt,
        tag: delivered.tag,
        keys: delivered.keys,
        properties: delivered.properties,
        messageGroup: delivered.message_group,
        queue: delivered.queue,
        offset: delivered.offset,
        storedAt: new Date(delivered.stored_unix_ms),
        isCompressed: delivered.compressed ?? false,
        leaseLost,
        get isLeaseLost() {
            return leaseLost.aborted;
        },
    };
}
