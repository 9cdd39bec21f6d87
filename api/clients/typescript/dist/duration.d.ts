/** A number with its unit, such as `'500ms'` or `'1.5h'`. */
export type Duration = `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`;
export declare function milliseconds(duration: Duration): number;
export declare function durationText(ms: number): string;
