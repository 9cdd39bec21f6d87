// The worker: its options, and its start.
import { milliseconds } from './duration.js';
import { ClientError } from './errors.js';
import * as limits from './limits.js';
import { refuseUnknown } from './messages.js';
import { Run } from './run.js';
/** The listeners of this package for SIGHUP. */
const hangupListeners = new WeakSet();
/**
 * Aborts at SIGINT or SIGTERM. A second signal has its usual effect, unless it repeats the first within half a second.
 * SIGHUP can be the first signal, unless the program listens for it. It is never the second. Node.js undoes the effect of `nohup`.
 */
export function shutdownSignal() {
    const controller = new AbortController();
    const abort = (name) => {
        for (const stop of ['SIGINT', 'SIGTERM']) {
            if (stop === name)
                setTimeout(() => process.off(stop, abort), limits.SIGNAL_COPY).unref();
            else
                process.off(stop, abort);
        }
        controller.abort();
    };
    // It stays, because both the shell and the kernel report a closed terminal.
    const hangUp = () => {
        if (!controller.signal.aborted && process.listeners('SIGHUP').every((it) => hangupListeners.has(it)))
            abort('SIGHUP');
    };
    hangupListeners.add(hangUp);
    process.on('SIGINT', abort).on('SIGTERM', abort).prependListener('SIGHUP', hangUp);
    return controller.signal;
}
export class Worker {
    #settings;
    /** @internal */
    constructor(nodes, group, topic, options) {
        refuseUnknown(options, ['concurrency', 'lease', 'tags', 'sql', 'shutdown', 'grace', 'maxJobs', 'untilIdle', 'onOutcome', 'log']);
        const { concurrency = 1, maxJobs = Infinity, log = (text) => console.warn(`ledgermq: ${text}`) } = options;
        const lease = milliseconds(options.lease ?? '30s');
        if (!Number.isInteger(concurrency) || concurrency < 1 || !(maxJobs >= 0)) {
            throw new ClientError('config', 'concurrency must be a whole number from 1, and maxJobs at least 0');
        }
        if (lease < limits.LEASE_MIN || lease > limits.LEASE_MAX) {
            throw new ClientError('config', `a lease lasts from 1 second to 12 hours, not ${options.lease}`);
        }
        const grace = milliseconds(options.grace ?? '25s');
        const untilIdle = options.untilIdle === undefined ? Infinity : milliseconds(options.untilIdle);
        this.#settings = { ...options, nodes, group, topic, concurrency, maxJobs: Math.floor(maxJobs), log, lease, grace, untilIdle };
    }
    /**
     * Works until the shutdown, `maxJobs` or `untilIdle`, through outages of any length. Rejects only with an error that no repeat
     * mends and that every job would get, such as a missing permission. Also then, running handlers get their grace.
     */
    run(handler) {
        return new Run(this.#settings, handler).toEnd();
    }
}
