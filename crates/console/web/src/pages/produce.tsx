import { useState } from "preact/hooks";
import { path, post } from "../api";
import { count } from "../format";
import { Command, Dialog, Problem, quoted, useCommand } from "../ui";
import { useEncoding } from "./encoding";

export function Produce({ topic, partitions, onClose }: { topic: string; partitions: number; onClose: () => void }) {
  const [key, setKey] = useState("");
  const [value, setValue] = useState("");
  const [headers, setHeaders] = useState("");
  const [partition, setPartition] = useState("");
  const [isTombstone, setTombstone] = useState(false);
  const [sent, setSent] = useState<{ partition: number; offset: number }>();
  const [error, setError] = useState<string>();
  const command = useCommand();
  const encoding = useEncoding(topic);
  const submit = async (event: Event) => {
    event.preventDefault();
    setError(undefined);
    setSent(undefined);
    try {
      const record = {
        key: key || null,
        value: isTombstone ? null : value,
        headers: pairs.map((line) => {
          const at = line.indexOf(":");
          return at < 0 ? [line.trim(), null] : [line.slice(0, at).trim(), line.slice(at + 1).trim()];
        }),
        partition: partition === "" ? null : Number(partition),
        ...encoding.body,
      };
      setSent(await post(path("topics", topic, "records"), record));
    } catch (failure) {
      setError((failure as Error).message);
    }
  };
  const pairs = headers.split("\n").filter((line) => line.trim());
  const withSchema = encoding.options(key ? ["key", "value"] : ["value"]);
  // `produce` reads one record from each line, and skips empty ones.
  const isEmpty = isTombstone || !value;
  const oneLine = isEmpty ? JSON.stringify({ payload: isTombstone ? null : "" }) : value.replace(/\s*\n\s*/g, " ");
  const options = (key ? ` -k ${quoted(encoding.typed("key", key))}` : "") + pairs.map((line) => ` -H ${quoted(line.replace(/:\s*/, "="))}`).join("");
  const same = `printf '%s\\n' ${quoted(oneLine)} | ${command(`produce ${quoted(topic)}${options}${isEmpty ? " -J" : ""}${withSchema}`)}`;
  return (
    <Dialog title={`Produce to ${topic}`} onClose={onClose}>
      <form class="fields" onSubmit={submit}>
        <div class="row">
          <label>
            Key
            <input value={key} onInput={(event) => setKey(event.currentTarget.value)} placeholder="none" />
          </label>
          <label class="narrow">
            Partition
            <select value={partition} onChange={(event) => setPartition(event.currentTarget.value)}>
              <option value="">by key</option>
              {Array.from({ length: Math.min(partitions, 1000) }, (_, index) => (
                <option value={index}>{index}</option>
              ))}
            </select>
          </label>
        </div>
        <label>
          Value
          <textarea rows={8} value={value} disabled={isTombstone} onInput={(event) => setValue(event.currentTarget.value)} spellcheck={false} />
        </label>
        {key && encoding.field("key")}
        {!isTombstone && encoding.field("value")}
        <label class="check">
          <input type="checkbox" checked={isTombstone} onChange={(event) => setTombstone(event.currentTarget.checked)} /> No value (a tombstone in a
          compacted topic)
        </label>
        <label>
          Headers
          <textarea rows={2} value={headers} placeholder="name: value" onInput={(event) => setHeaders(event.currentTarget.value)} spellcheck={false} />
        </label>
        {error ? <Problem>{error}</Problem> : encoding.problem}
        {sent && (
          <p class="done" role="status">
            Written to partition {sent.partition} at offset {count(sent.offset)}.
          </p>
        )}
        <Command of={same} />
        <div class="buttons">
          <button class="main">Produce</button>
        </div>
      </form>
    </Dialog>
  );
}
