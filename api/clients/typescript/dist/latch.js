import { TIMER_MAX } from './limits.js';
/** Something that happens once. Unlike a race of promises, a wait that has timed out leaves nothing behind. */
export class Latch {
    isSet = false;
    #waiting = new Set();
    set() {
        this.isSet = true;
        for (const wake of this.#waiting)
            wake();
    }
    /** Whether it is set within this time. */
    wait(ms = Infinity) {
        if (this.isSet)
            return Promise.resolve(true);
        return new Promise((resolve) => {
            const wake = () => {
                clearTimeout(timer);
                this.#waiting.delete(wake);
                resolve(this.isSet);
            };
            const timer = setTimeout(wake, Math.min(Math.max(0, ms), TIMER_MAX));
            this.#waiting.add(wake);
        });
    }
}
