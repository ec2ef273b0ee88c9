// Saves rows as a file: JSON for programs, CSV for spreadsheets.
import { useState } from "preact/hooks";

export type Row = Record<string, unknown>;

export function save(name: string, content: BlobPart): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/** What a spreadsheet takes for a formula (https://owasp.org/www-community/attacks/CSV_Injection), a number or a date. */
const NOT_TEXT = /^\s*[=+\-@＝＋－＠]|^[\t\r\n']|^\s*[$(.]?\d[\d\s.,:/%et)+-]*$|^(true|false)$/i;

function field(value: unknown): string {
  if (value == null || typeof value === "number") return String(value ?? "");
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return `"${NOT_TEXT.test(text) ? "'" : ""}${text.replaceAll('"', '""')}"`;
}

/** RFC 4180. Excel needs the byte order mark to recognise UTF-8. */
function csv(rows: Row[]): string {
  const lines = [Object.keys(rows[0] ?? {}), ...rows.map(Object.values)];
  return "\ufeff" + lines.map((line) => line.map(field).join(",") + "\r\n").join("");
}

export function Download({ name, rows }: { name: string; rows: () => Row[] | Promise<Row[]> }) {
  const [error, setError] = useState<string>();
  const download = async (kind: string) => {
    try {
      const all = await rows();
      save(`${name}.${kind.toLowerCase()}`, kind === "CSV" ? csv(all) : JSON.stringify(all, null, 2) + "\n");
      setError(undefined);
    } catch (failure) {
      setError((failure as Error).message);
    }
  };
  return (
    <span class="download">
      {error && <span role="alert">{error}</span>}
      {["CSV", "JSON"].map((kind) => (
        <button type="button" class="plain" aria-label={`Download as ${kind}`} onClick={() => download(kind)}>
          ↓ {kind}
        </button>
      ))}
    </span>
  );
}
