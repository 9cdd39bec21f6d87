// The start of a body, for lists of many messages.
import { decodeBase64, isPacked, jsonOf, layOutJson, textOf, unpack, visible, visibleLines } from "./bytes";

/** The start of a body: JSON with indents, other text as it is, other bytes in hex. */
export interface BodyStart {
  kind: "json" | "text" | "hex" | "empty";
  text: string;
  /** A shorter start, in one line. */
  line: string;
  /** Whether the body has more than this. */
  more: boolean;
  /** Whether it was compressed. */
  packed: boolean;
}

const CHARACTERS = 8 * 1024;
const LINE_CHARACTERS = 300;
const HEX_BYTES = 64;
// JSON without its end cannot be parsed.
const BEGINS_AS_JSON = /^\s*[[{]\s*(["[{\]}\d-]|$)/;

/** `truncated`: the end of the body is missing. */
export async function startOf(base64: string, truncated: boolean): Promise<BodyStart> {
  const raw = decodeBase64(base64);
  if (raw.length === 0) return { kind: "empty", text: "", line: "", more: truncated, packed: false };
  // Some producers compress bodies and do not say so.
  const unpacked = isPacked(raw) ? await unpack(raw) : null;
  const packed = unpacked !== null && unpacked.gzip !== "failed";
  const bytes = packed ? unpacked.bytes : raw;
  const whole = !truncated && unpacked?.gzip !== "cut";

  const text = whole ? textOf(bytes) : textBefore(bytes);
  if (text === null) {
    const pairs = [...bytes.subarray(0, HEX_BYTES)].map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    return { kind: "hex", text: pairs, line: pairs, more: !whole || bytes.length > HEX_BYTES, packed };
  }
  const line = visible(text.slice(0, CHARACTERS).replace(/[ \t\r\n]+/g, " ").trim().slice(0, LINE_CHARACTERS));
  const json = whole ? jsonOf(text) : BEGINS_AS_JSON.test(text) ? text.trim() : null;
  if (json === null) return { kind: "text", text: visibleLines(text.slice(0, CHARACTERS)), line, more: !whole || text.length > CHARACTERS, packed };
  const laidOut = layOutJson(json, CHARACTERS);
  return { kind: "json", text: visibleLines(laidOut.text), line, more: !whole || laidOut.to < json.length, packed };
}

/** As `textOf`, for bytes that may end within a character. */
function textBefore(bytes: Uint8Array): string | null {
  for (let missing = 0; missing < 4; missing++) {
    const text = textOf(bytes.subarray(0, bytes.length - missing));
    if (text !== null) return text;
  }
  return null;
}
