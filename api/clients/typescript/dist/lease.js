// The lease of one job: extends it, and ends it. Its calls never overlap, because each extension replaces the receipt.
import { durationText, milliseconds } from './duration.js';
import { ClientError, Failure } from './errors.js';
import * as limits from './limits.js';
import { jobOf, Refusal, resultJson, route, sentOf } from './wire.js';
export class Lease {
    job;
    #source;
    #lost = new AbortController();
    #receipt;
    #due = 0;
    #ends = 0;
    /** The lease began between the time `asked` and now. */
    constructor(source, delivered, asked) {
        this.job = jobOf(delivered, this.#lost.signal);
        this.#source = source;
        this.#receipt = delivered.receipt;
        this.#began(asked);
    }
    async keepUntil(latch) {
        while (!(await latch.wait(this.job.isLeaseLost ? Infinity : this.#due - performance.now()))) {
            if (!this.job.isLeaseLost)
                await this.#extend();
        }
    }
    /** Stores the results in the same step. While their topic is full, the job waits with its lease, and uses no attempt. */
    async acknowledge(results) {
        if (this.job.isLeaseLost)
            return this.lose();
        const { nodes, group, topic, graceEnded, log } = this.#source;
        const target = results[0]?.topic;
        if (results.some((result) => result.topic !== target))
            return this.#failForResults('the results of a job must have one topic');
        const messages = results.map(resultJson);
        let isUnknown = false;
        for (;;) {
            const receipts = [this.#receipt];
            const answer = target === undefined
                ? await this.#post(route('groups', group, 'acknowledge'), { topic, receipts }, nodes.timeout, true)
                : await this.#post(route('topics', target, 'send-batch'), { messages, acknowledge: receipts }, nodes.timeout, true);
            if (!(answer instanceof ClientError))
                return { kind: 'done', sent: target === undefined ? [] : answer.results.map(sentOf) };
            answer.outcomeUnknown ||= isUnknown;
            if (this.job.isLeaseLost || graceEnded.isSet || !answer.isTransient)
                return this.#giveUp(answer);
            const step = target === undefined ? 'be acknowledged' : `send its results to ${target}`;
            log(`job ${this.job.id} cannot ${step} yet: ${answer.message}`);
            // An extension proves that no try was stored. Without one, a last try finds out.
            isUnknown = !(await this.#extend()) && answer.outcomeUnknown;
        }
    }
    async #giveUp(error) {
        const hitsAll = hitsEveryJob(error);
        if (hitsAll)
            this.#source.stop(new ClientError(error.kind, `cannot finish job ${this.job.id}: ${error.message}`, error.outcomeUnknown, error.code));
        if (error.outcomeUnknown)
            return { kind: 'unknown', error };
        if (error.kind === 'lease_lost')
            return this.lose();
        return hitsAll || error.isTransient ? this.giveBack() : this.#failForResults(`cannot store the results: ${error.message}`);
    }
    /** The handler has succeeded, so nothing else logs this failure. */
    #failForResults(reason) {
        this.#source.log(`attempt ${this.job.attempt} of job ${this.job.id} has failed: ${reason}`);
        return this.fail(Failure.retry(reason));
    }
    async fail(failure) {
        if (!failure.usesAttempt)
            return this.giveBack();
        const plain = { delay: failure.after && durationText(Math.min(milliseconds(failure.after), limits.LEASE_MAX)) };
        // The way through UTF-8 mends a character that was cut in two.
        const reason = Buffer.from(failure.reason.slice(0, limits.REASON_CHARS_MAX)).toString();
        const failed = { kind: 'failed', failure };
        const outcome = await this.#end({ ...(failure.isFinal ? { retry: false } : plain), reason }, failed);
        // Older nodes know neither field.
        return outcome.kind === 'unknown' && outcome.error.code === 'BAD_REQUEST' ? this.#end(plain, failed) : outcome;
    }
    /** Uses no attempt. */
    giveBack() {
        return this.#end({ postpone: true, delay: '0s' }, { kind: 'given_back' });
    }
    /** Tells the handler that the worker no longer has the job. */
    lose() {
        this.#lost.abort(new ClientError('lease_lost', `the lease of job ${this.job.id} has ended`));
        return { kind: 'lease_lost' };
    }
    async #end(fields, outcome) {
        if (this.job.isLeaseLost)
            return this.lose();
        const answer = await this.#change('give-back', fields, Math.min(this.#rest(), this.#source.nodes.timeout));
        if (!(answer instanceof ClientError))
            return outcome;
        if (answer.kind !== 'lease_lost')
            return { kind: 'unknown', error: answer };
        // After an unanswered try, the job may have been delivered again because of that try.
        return answer.outcomeUnknown ? outcome : this.lose();
    }
    /** After a failure the valid receipt is not known, so the lease counts as lost. */
    async #extend() {
        const asked = performance.now();
        const answer = await this.#change('extend', { lease: durationText(this.#source.lease) }, this.#rest());
        if (answer instanceof ClientError) {
            this.#source.log(`the lease of job ${this.job.id} cannot be extended: ${answer.message}`);
            this.lose();
            return false;
        }
        this.#receipt = answer.receipt;
        this.#began(asked);
        return true;
    }
    #began(asked) {
        this.#due = asked + this.#source.lease / 3;
        this.#ends = performance.now() + this.#source.lease;
    }
    #rest() {
        return Math.max(this.#ends - performance.now(), limits.LEASE_CALL_MIN);
    }
    #change(verb, fields, timeout) {
        const { group, topic } = this.#source;
        return this.#post(route('groups', group, verb), { topic, receipt: this.#receipt, ...fields }, timeout, false);
    }
    /** Repeats stop soon after the grace, and with `untilDue` when the next extension is due. */
    #post(path, request, timeout, untilDue) {
        const { nodes, clientId, graceEnded, abandoned, slots, pacer } = this.#source;
        const began = performance.now();
        const goesOn = () => {
            if (untilDue && !this.job.isLeaseLost && performance.now() >= this.#due)
                return false;
            return !graceEnded.isSet || performance.now() < began + limits.LEASE_CALL_MIN;
        };
        return pacer.track(nodes.call(path, request, { timeout, clientId, goesOn, abandoned, slots }));
    }
}
/** Whether the setup is wrong, and not one result. To fail each job for that would turn the whole queue into dead letters. */
function hitsEveryJob(error) {
    if (['config', 'not_found', 'denied', 'unsupported'].includes(error.kind))
        return true;
    if (error.code === 'ILLEGAL_TOPIC' || error.code === 'MESSAGE_PROPERTY_CONFLICT_WITH_TYPE')
        return true;
    const sentence = error instanceof Refusal ? error.sentence : undefined;
    if (sentence === 'topics_apart' || sentence === 'topic_is_copy' || sentence === 'needs_level')
        return true;
    // Released nodes have no code for the copy of a mirror. Their text cannot change any more.
    return error.message.includes('is a copy of another');
}
