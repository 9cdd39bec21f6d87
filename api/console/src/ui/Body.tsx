import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { bytes as showBytes } from "../format";
import { useText } from "../i18n";
import { decodeBase64, hexLines, jsonOf, layOutJson, textOf, unpack, visibleLines, type Unpacked } from "./bytes";
import { Button } from "./Button";
import { Copy } from "./Copy";
import { download } from "./download";

type View = "text" | "json" | "hex";

// The part of a body that is formatted at a time.
const STEP = 64 * 1024;

/** The body of a message, as text, JSON or hex. It is untrusted: it only ever becomes the text of an element. */
export function Body(props: { base64: string; gzip?: boolean; name?: string }): VNode {
  const t = useText();
  const body = useBody(props.base64, props.gzip ?? false);
  const plain = useMemo(() => (body ? textOf(body.bytes) : null), [body]);
  const json = useMemo(() => (plain === null ? null : jsonOf(plain)), [plain]);
  const [chosen, choose] = useState<View | null>(null);
  const [limit, setLimit] = useState(STEP);
  useLayoutEffect(() => setLimit(STEP), [body, chosen]);
  const view = chosen ?? (json !== null ? "json" : plain !== null ? "text" : "hex");
  const text = useMemo(() => (body && view === "text" ? (plain ?? new TextDecoder().decode(body.bytes)) : ""), [body, plain, view]);
  const part = useMemo(() => (body ? partOf(view, body.bytes, text, json ?? "", limit) : null), [body, view, text, json, limit]);
  if (!body || !part) return <p class="muted">{t.ui.loading}</p>;
  if (body.raw.length === 0) return <p class="muted">{t.ui.bodyEmpty}</p>;

  // The whole body is formatted only for copying.
  const whole = { text, json: () => layOutJson(json ?? "").text, hex: () => hexLines(body.bytes, body.bytes.length) };
  const name = props.name ?? "body";
  const packed = body.gzip === "done" || body.gzip === "cut";
  const ending = packed ? (body.raw[0] === 0x1f ? "gz" : "zlib") : "bin";
  return (
    <div class="body-view">
      <div class="body-tools">
        <div class="segments" role="group" aria-label={t.ui.body}>
          <ViewButton view="text" now={view} onChoose={choose} label={t.ui.bodyText} />
          {json !== null && <ViewButton view="json" now={view} onChoose={choose} label={t.ui.bodyJson} />}
          <ViewButton view="hex" now={view} onChoose={choose} label={t.ui.bodyHex} />
        </div>
        <span class="muted">{showBytes(body.bytes.length)}</span>
        <span class="muted">{notes(body, t.ui)}</span>
        <Copy value={whole[view]} name={t.ui.body} labelled />
        <Button size="small" kind="plain" onClick={() => download([body.raw], `${name}.${ending}`)}>{t.ui.download}</Button>
        {body.gzip === "done" && <Button size="small" kind="plain" onClick={() => download([body.bytes], `${name}.bin`)}>{t.ui.downloadUnpacked}</Button>}
      </div>
      {view === "text" && plain === null && text.includes("\ufffd") && <p class="muted">{t.ui.bodyNoText}</p>}
      <pre class="body" tabIndex={0} aria-label={t.ui.body} dir="auto">{part.shown}</pre>
      {part.to < part.of && (
        <p class="muted">
          {t.ui.bodyCut(showBytes(part.to), showBytes(part.of))}{" "}
          <Button size="small" onClick={() => setLimit(limit * 4)}>{t.ui.more}</Button>
        </p>
      )}
    </div>
  );
}

/** The formatted part of a body, the position that it reaches, and the length of the whole body. */
function partOf(view: View, data: Uint8Array, text: string, json: string, limit: number): { shown: string; to: number; of: number } {
  if (view === "hex") {
    // A row of hex has 16 bytes, and about five times as many characters.
    const to = Math.min(limit / 4, data.length);
    return { shown: hexLines(data, to), to, of: data.length };
  }
  if (view === "json") {
    const begun = layOutJson(json, limit);
    return { shown: visibleLines(begun.text), to: begun.to, of: json.length };
  }
  const to = Math.min(limit, text.length);
  return { shown: visibleLines(text.slice(0, to)), to, of: text.length };
}

function notes(body: Unpacked, t: ReturnType<typeof useText>["ui"]): string {
  if (body.gzip === "failed") return t.bodyGzipFailed;
  if (body.gzip === "cut") return t.bodyTooBig(showBytes(body.bytes.length));
  return body.gzip === "done" ? t.bodyGzip : "";
}

function ViewButton(props: { view: View; now: View; label: string; onChoose: (view: View) => void }): VNode {
  return (
    <button type="button" aria-pressed={props.view === props.now} onClick={() => props.onChoose(props.view)}>
      {props.label}
    </button>
  );
}

/** The received body, and the unpacked one. */
interface Opened extends Unpacked {
  raw: Uint8Array<ArrayBuffer>;
}

function useBody(base64: string, gzip: boolean): Opened | null {
  const [body, setBody] = useState<Opened | null>(null);
  useEffect(() => {
    let wanted = true;
    setBody(null);
    const raw = decodeBase64(base64);
    if (!gzip) setBody({ bytes: raw, gzip: "none", raw });
    else void unpack(raw).then((done) => wanted && setBody({ ...done, raw }));
    return () => {
      wanted = false;
    };
  }, [base64, gzip]);
  return body;
}
