import { number } from "../format";

/** "1 message", "2,000 messages": English has two forms, Chinese one. */
export function plural(n: number, one: string, many: string): string {
  return `${number(n)} ${form(n, one, many)}`;
}

/** The words that agree with a number, without the number: "it" or "them". */
export function form(n: number, one: string, many: string): string {
  return n === 1 ? one : many;
}
