import { limits } from "../../session";

/** Whether this is an invalid number of attempts. */
export const attemptsWrong = (n: number | null): boolean => n === null || !Number.isInteger(n) || n < 1 || n > limits().attempts;

/** Whether this is an invalid limit of messages in flight or in a second. Empty or 0: no limit. */
export const limitWrong = (n: number | null): boolean => n !== null && !(Number.isSafeInteger(n) && n >= 0);
