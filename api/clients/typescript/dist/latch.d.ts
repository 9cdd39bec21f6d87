/** Something that happens once. Unlike a race of promises, a wait that has timed out leaves nothing behind. */
export declare class Latch {
    #private;
    isSet: boolean;
    set(): void;
    /** Whether it is set within this time. */
    wait(ms?: number): Promise<boolean>;
}
