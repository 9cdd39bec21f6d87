// Durations have a unit, as in the HTTP API: a bare number is as likely to mean seconds as milliseconds.
const UNITS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
export function milliseconds(duration) {
    const [, count, unit] = /^(\d[\d.e+-]*)(ms|s|m|h|d)$/.exec(duration) ?? [];
    const value = Number(count) * (UNITS[unit ?? ''] ?? NaN);
    if (!Number.isFinite(value))
        throw new RangeError(`${String(duration)} is not a duration: write a number with ms, s, m, h or d`);
    return value;
}
export function durationText(ms) {
    return `${Math.round(ms)}ms`;
}
