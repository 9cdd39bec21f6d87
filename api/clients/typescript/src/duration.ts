// Durations have a unit, as in the HTTP API: a bare number is as likely to mean seconds as milliseconds.

/** A number with its unit, such as `'500ms'` or `'1.5h'`. */
export type Duration = `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`;

const UNITS: Record<string, number> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

export function milliseconds(duration: Duration): number {
  const [, count, unit] = /^(\d[\d.e+-]*)(ms|s|m|h|d)$/.exec(duration) ?? [];
  const value = Number(count) * (UNITS[unit ?? ''] ?? NaN);
  if (!Number.isFinite(value)) throw new RangeError(`${String(duration)} is not a duration: write a number with ms, s, m, h or d`);
  return value;
}

export function durationText(ms: number): string {
  return `${Math.round(ms)}ms`;
}
