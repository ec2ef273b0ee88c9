// Keys and values: JSON, text, or binary data.
import { useMemo, useState } from "preact/hooks";
import type { ComponentChildren } from "preact";
import { save } from "../download";
import { bytes } from "../format";
import { copyText } from "../ui";

export interface Data {
  text?: string;
  hex?: string;
  size: number;
  isCut: boolean;
  /** The format and the id of the schema, if the data has one. */
  schema?: string;
  /** Why data that names a schema is shown without it. */
  undecoded?: string;
  /** The digits, if the bytes can be a number of Java's serializers. A search finds them. */
  number?: string;
}

/** Beyond these limits, indentation and colours would freeze the page. */
const DEPTH_MAX = 100;
const COLOURED_MAX = 200_000;

/** A log line without a terminal's codes, such as those for colours. */
export function withoutCodes(text: string): string {
  return text.replace(/\x1b\[[\d;?]*[A-Za-z]/g, "");
}

/** One line for a list. */
export function preview(data: Data | null): ComponentChildren {
  if (!data) return <i class="dim">null</i>;
  if (data.text === undefined) return [data.number && `${data.number} `, <span class="hex">{data.hex!.slice(0, 200).replace(/../g, "$& ")}</span>];
  return data.text === "" ? <i class="dim">empty</i> : withoutCodes(data.text).slice(0, 300);
}

/** The format for a list, which judges a text by its beginning. */
export function formatOf(data: Data | null): string {
  if (!data) return "";
  if (data.schema) return data.schema.replace(/^JSON,/, "JSON Schema,").split(",")[0]!;
  if (data.undecoded) return "not decoded";
  if (data.text === undefined) return "binary";
  return /^\s*[[{]/.test(data.text) ? "plain JSON" : "text";
}

export function DataView({ name, file, data }: { name: string; file: string; data: Data | null }) {
  const json = useMemo(() => pretty(data?.text), [data]);
  const [isRaw, setRaw] = useState(false);
  const text = data && (data.text ?? dump(data.hex!));
  const kind = !data ? "null" : (data.schema ?? (data.text === undefined ? "binary" : json ? "JSON" : "text"));
  return (
    <div>
      <h2>
        {name}{" "}
        <small class="dim">
          {kind}
          {data?.number && `, as a number ${data.number}`}
          {data && `, ${bytes(data.size)}`}
        </small>
        {(json || text?.includes("\x1b")) && (
          <button type="button" class="plain" onClick={() => setRaw(!isRaw)}>
            {isRaw ? "Format" : "Raw"}
          </button>
        )}
        {text && !data.isCut && (
          <button type="button" class="plain" onClick={() => copyText(text)}>
            Copy
          </button>
        )}
        {text && !data.isCut && (
          <button type="button" class="plain" onClick={() => save(`${file}.${json ? "json" : data.hex ? "bin" : "txt"}`, data.text ?? binary(data.hex!))}>
            Save
          </button>
        )}
      </h2>
      {text && <pre tabIndex={0}>{isRaw ? text.replaceAll("\x1b", "␛") : json ? coloured(json) : withoutCodes(text)}</pre>}
    </div>
  );
}

/** JSON with line breaks. Numbers keep all their digits, because the text is not parsed into values. */
function pretty(text?: string): string | undefined {
  if (!text || !/^\s*[[{]/.test(text)) return undefined;
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  let depth = 0;
  let out = "";
  let before = "";
  const line = () => "\n" + "  ".repeat(depth);
  for (const token of text.match(/"(?:[^"\\]|\\.)*"|[[\]{}:,]|[^\s[\]{}:,"]+/g) ?? []) {
    const [isFirst, isEnd] = [before === "{" || before === "[", token === "}" || token === "]"];
    depth += Number(isFirst) - Number(isEnd);
    if (depth > DEPTH_MAX) return undefined;
    if (isFirst !== isEnd || before === ",") out += line();
    out += token === ":" ? ": " : token;
    before = token;
  }
  return out;
}

function coloured(json: string): ComponentChildren[] {
  if (json.length > COLOURED_MAX) return [json];
  return json.split(/("(?:[^"\\]|\\.)*"(?:: )?)/).map((part, index) => {
    if (index % 2 === 0) return part;
    return <span class={part.endsWith(": ") ? "field" : "string"}>{part}</span>;
  });
}

function binary(hex: string) {
  return Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** Offsets, bytes and letters. */
function dump(hex: string): string {
  const pairs = hex.match(/../g) ?? [];
  const rows = [];
  for (let at = 0; at < pairs.length; at += 16) {
    const row = pairs.slice(at, at + 16);
    const letters = row.map((pair) => {
      const code = parseInt(pair, 16);
      return code > 31 && code < 127 ? String.fromCharCode(code) : "·";
    });
    rows.push(`${at.toString(16).padStart(6, "0")}  ${row.join(" ").padEnd(47)}  ${letters.join("")}`);
  }
  return rows.join("\n");
}
