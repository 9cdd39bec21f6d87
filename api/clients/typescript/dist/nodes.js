// Repeats a call at one node after the other. Every call of this package is safe to repeat: its ids are in its body.
import { setTimeout as sleep } from 'node:timers/promises';
import { ClientError } from './errors.js';
import * as limits from './limits.js';
import { LATE, SILENT } from './node.js';
import { Refusal } from './wire.js';
/** The nodes of a cluster. Calls stay with one node until it fails. */
export class Nodes {
    timeout;
    #nodes;
    #headers;
    #current;
    constructor(nodes, headers, timeout) {
        this.timeout = timeout;
        if (!nodes[0])
            throw new ClientError('config', 'the list of nodes is empty');
        this.#nodes = nodes;
        this.#headers = headers;
        this.#current = nodes[0];
    }
    /** The answer, or the last error. */
    async call(path, request, options = {}) {
        const { timeout = this.timeout, wait = 0, clientId, goesOn = () => true, abandoned, slots } = options;
        const body = Buffer.from(JSON.stringify(request));
        const headers = clientId ? { ...this.#headers, 'x-mq-client-id': clientId } : this.#headers;
        const deadline = performance.now() + wait + timeout;
        const tried = new Set();
        const distrusted = new Set();
        const denying = new Set();
        const foundReady = new Set();
        let patience = limits.PATIENCE;
        let pause = limits.PAUSE_MIN;
        let isUnknown = false;
        // The entries of a batch that a try has stored, by their place. A later refusal does not undo them.
        const stored = new Map();
        let answered;
        const tryOnce = async () => {
            const node = this.#current;
            if (abandoned?.isSet)
                return [node, { ...LATE, wasSent: false }];
            // Each node is left only once for not being ready: perhaps none is, and the call can still succeed.
            const watch = this.#watch(node, wait, patience, deadline, !tried.has(node), abandoned);
            tried.add(node);
            const toOpen = Math.min(patience, deadline - performance.now());
            return [node, await node.request(`/api/v1${path}`, body, headers, toOpen, watch, abandoned)];
        };
        for (;;) {
            const [node, result] = await (slots ? slots.run(tryOnce) : tryOnce());
            let error;
            if ('status' in result) {
                const read = readAnswer(node, result);
                if (!(read instanceof ClientError))
                    return read;
                error = read;
                // A node that is not ready may lack the user, or have a wrong secrets key. So the other nodes decide.
                if (read.code === 'UNAUTHORIZED' || read.code === 'UNAUTHENTICATED') {
                    denying.add(node);
                    const toProbe = Math.min(patience, deadline - performance.now());
                    if (denying.size < this.#nodes.length && !foundReady.has(node)) {
                        if (!(await node.provesUnready(toProbe, abandoned))) {
                            // The node may have caught up after its denial, so only its next denial counts.
                            foundReady.add(node);
                            continue;
                        }
                        error = new ClientError('unavailable', `${node.url}: the node is not ready, and answers: ${read.message}`);
                    }
                }
                answered = error;
                if (read instanceof Refusal) {
                    read.hasUnknownTry = isUnknown;
                    isUnknown ||= read.results.some((entry) => 'error' in entry && new Refusal(entry.error).outcomeUnknown);
                    read.results = read.results.map((entry, place) => stored.get(place) ?? entry);
                    for (const [place, entry] of read.results.entries())
                        if (!('error' in entry))
                            stored.set(place, entry);
                }
                isUnknown ||= read.outcomeUnknown;
            }
            else {
                if (result.cause === 'silent')
                    patience *= 2;
                if (result.cause === 'distrusted')
                    distrusted.add(node);
                isUnknown ||= result.wasSent;
                // "The backlog is full" helps more than "the last node is down".
                error =
                    answered ?? new ClientError(distrusted.size === this.#nodes.length ? 'config' : 'unavailable', `${node.url}: ${result.text}`);
                if (error instanceof Refusal)
                    error.hasUnknownTry ||= result.wasSent;
            }
            error.outcomeUnknown = isUnknown || stored.size > 0;
            if (!error.isTransient || abandoned?.isSet)
                return error;
            if (tried.has(this.#leave(node))) {
                await sleep(Math.max(0, Math.min((pause * (1 + Math.random())) / 2, deadline - performance.now())));
                pause = Math.min(2 * pause, limits.PAUSE_MAX);
            }
            if (performance.now() + limits.PAUSE_MIN >= deadline || !goesOn())
                return error;
        }
    }
    close() {
        for (const node of this.#nodes)
            node.close();
    }
    #watch(node, wait, patience, deadline, needsReady, abandoned) {
        const began = performance.now();
        return async (uploaded) => {
            const now = performance.now();
            if (now >= deadline || now - uploaded > wait + limits.REQUEST_MAX + patience)
                return LATE;
            const isDoubted = this.#nodes.length > 1 && now - began >= wait + limits.QUIET / 2;
            if (!isDoubted)
                return undefined;
            if (!(await node.lives(patience, abandoned)))
                return SILENT;
            return needsReady && node.isUnready ? { ...SILENT, text: 'the node is not ready' } : undefined;
        };
    }
    /** Chooses the next node, unless another call has done that. */
    #leave(failed) {
        if (this.#current === failed) {
            const after = this.#nodes.indexOf(failed) + 1;
            const now = performance.now();
            const free = (node) => Math.max(node.avoidedUntil, now);
            const inTurn = [...this.#nodes.slice(after), ...this.#nodes.slice(0, after)];
            this.#current = inTurn.reduce((best, node) => (free(node) < free(best) ? node : best));
        }
        return this.#current;
    }
}
function readAnswer(node, { status, content }) {
    let answer;
    try {
        answer = JSON.parse(content);
    }
    catch {
        // A proxy has answered, or another program.
    }
    if (status === 200 && answer && typeof answer === 'object')
        return answer;
    if (typeof answer?.error?.code === 'string') {
        const refusal = new Refusal(answer.error, answer.results);
        // A proxy can answer in the same form. With these statuses a node never calls a request invalid.
        if (refusal.kind !== 'invalid' || (status < 500 && status !== 429))
            return refusal;
    }
    const kind = status >= 500 || [408, 429].includes(status) ? 'unavailable' : [413, 431].includes(status) ? 'invalid' : 'config';
    const text = `${node.url} answers with status ${status}, and not as LedgerMQ's API: ${content.slice(0, 200).trim()}`;
    return new ClientError(kind, text, status >= 500);
}
