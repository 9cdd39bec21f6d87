// The formats of exported files.
import { textOf } from "../../ui";
import type { Exported } from "./record";

export interface Format {
  ending: string;
  /** The start of a file whose messages have the same fields as this one. */
  head: (first: Exported) => string;
  line: (message: Exported) => string;
}

export const FORMATS = {
  jsonl: { ending: "jsonl", head: () => "", line: jsonLine },
  commas: csv(","),
  // Spreadsheets expect semicolons in countries where numbers have a decimal comma.
  semicolons: csv(";"),
} satisfies Record<string, Format>;

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));
const hex = (data: Uint8Array): string => Array.from(data, (byte) => HEX[byte]).join("");

function jsonLine({ facts, body, gzip, body_truncated, rocketmq_flag, rocketmq_compression, ...content }: Exported): string {
  const marks = Object.fromEntries(Object.entries({ gzip, body_truncated, rocketmq_flag, rocketmq_compression }).filter(([, it]) => it));
  return `${JSON.stringify({ ...facts, ...content, ...marks, ...exactBody(body) })}\n`;
}

function exactBody(body: Uint8Array): { body: string } | { body_hex: string } {
  try {
    return { body: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(body) };
  } catch {
    return { body_hex: hex(body) };
  }
}

function csv(separator: string): Format {
  return {
    ending: "csv",
    // Without the byte order mark Excel does not read UTF-8.
    head: (first) => `\ufeff${Object.keys(cellsOf(first)).join(separator)}\r\n`,
    line: (message) => `${Object.values(cellsOf(message)).map(cellText).join(separator)}\r\n`,
  };
}

type Cell = Exported["facts"][string] | Date;

// A cell of Excel has at most 32,767 characters. The rest would become cells of its own, which could be formulas.
const CELL_CHARACTERS = 32_000;

/** The cells of a message, by their columns. Times are ISO 8601, in UTC. */
function cellsOf(message: Exported): Record<string, Cell> {
  const facts = Object.entries(message.facts).map(([name, value]): [string, Cell] =>
    name.endsWith("_unix_ms") ? [name.replace(/unix_ms$/, "at"), value ? new Date(Number(value)) : null] : [name, value],
  );
  const text = textOf(message.body);
  const isCut = text === null ? message.body.length * 2 > CELL_CHARACTERS : text.length > CELL_CHARACTERS;
  return {
    ...Object.fromEntries(facts),
    ...(message.failures && { failures: message.failures.length > 0 ? JSON.stringify(message.failures) : null }),
    tag: message.tag,
    keys: message.keys.join(" "),
    message_group: message.message_group,
    properties: Object.keys(message.properties).length > 0 ? JSON.stringify(message.properties) : null,
    body: text,
    body_hex: text === null ? hex(message.body.subarray(0, CELL_CHARACTERS / 2)) : null,
    body_truncated: message.body_truncated || isCut,
    gzip: message.gzip,
    rocketmq_flag: message.rocketmq_flag,
    rocketmq_compression: message.rocketmq_compression,
  };
}

// Spreadsheets run these as formulas. A first apostrophe is doubled, so that a reader can always remove one.
const FORMULA = /^(\s*[=+\-@＝＋－＠]|['\t\r\n])/;
// The words in numbers, dates and times. All else in them is digits and signs.
const NUMBER_WORDS = /\b(?:[ap]m|(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}|[etz])\b/g;
// Such a number is shown as it was written.
const PLAIN_NUMBER = /^(0|[1-9]\d{0,10})$/;

/** A cell as it is written. A text that a spreadsheet would run or convert gets an apostrophe in front. */
function cellText(cell: Cell): string {
  if (cell === null || cell === "") return "";
  if (cell instanceof Date) return cell.toISOString();
  if (typeof cell !== "string") return String(cell);
  const text = cell.slice(0, CELL_CHARACTERS);
  const changes = FORMULA.test(text) || isConverted(text);
  return `"${changes ? "'" : ""}${text.replaceAll('"', '""')}"`;
}

/** Whether a spreadsheet may change a text into a value: 007 into 7, 1e5 into 100000, 3-4 and MAR1 into dates. It rounds long numbers. */
function isConverted(text: string): boolean {
  const lower = text.trim().toLowerCase();
  if (!/\d/.test(lower)) return lower === "true" || lower === "false";
  const signs = lower.replace(/\d+/g, " ").replace(NUMBER_WORDS, "");
  return /^[\s.,:/()%$€£¥+-]*$/.test(signs) && !PLAIN_NUMBER.test(text);
}
