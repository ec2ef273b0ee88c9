import { useState } from "preact/hooks";
import { path, post } from "../api";
import { count } from "../format";
import { useChange } from "../once";
import { Command, Dialog, Problem, quoted, useCommand } from "../ui";
import { useEncoding } from "./encoding";
import type { Described } from "./topic";

/** `name: value`, `name=value`, or a name without a value. */
function header(line: string): [string, string | null] {
  const at = line.search(/[:=]/);
  return at < 0 ? [line.trim(), null] : [line.slice(0, at).trim(), line.slice(at + 1).trim()];
}

export function Produce({ to, onSent, onClose }: { to: Described; onSent: () => void; onClose: () => void }) {
  const [topic, partitions] = [to.name, to.partitions.length];
  const [key, setKey] = useState("");
  const [value, setValue] = useState("");
  const [headers, setHeaders] = useState("");
  const [partition, setPartition] = useState("");
  const [isTombstone, setTombstone] = useState(false);
  const command = useCommand();
  const encoding = useEncoding(topic);
  const pairs = headers.split("\n").filter((line) => line.trim()).map(header);
  const { submit, reset, isBusy, done: sent, error } = useChange(async () => {
    const record = { key: key || null, value: isTombstone ? null : value, headers: pairs, partition: partition === "" ? null : Number(partition) };
    const sent = await post<{ partition: number; offset: number }>(path("topics", topic, "records"), { id: to.id, ...record, ...encoding.body });
    onSent();
    return sent;
  });
  const withSchema = encoding.options(key ? ["key", "value"] : ["value"]);
  // `produce` reads one record from each line, and skips empty ones. With a schema, line breaks mean nothing.
  const isWrapped = isTombstone || !value || (value.includes("\n") && !encoding.hasSchema("value"));
  const oneLine = isWrapped ? JSON.stringify({ payload: isTombstone ? null : value }) : value.replace(/\s*\n\s*/g, " ");
  const options = [
    key && ` -k ${quoted(encoding.typed("key", key))}`,
    partition && ` -p ${partition}`,
    ...pairs.map(([name, text]) => ` -H ${quoted(text === null ? name : `${name}=${text}`)}`),
    isWrapped ? " -J" : "",
  ];
  const same = `printf '%s\\n' ${quoted(oneLine)} | ${command(`produce ${quoted(topic)}${options.join("")}${withSchema}`)}`;
  return (
    <Dialog title={`Produce to ${topic}`} isDone={!!sent} onClose={onClose}>
      <form class="fields" onSubmit={submit} onInput={() => reset()}>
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
          {sent && (
            <button type="button" onClick={() => (reset(), submit())}>
              Send another copy
            </button>
          )}
          <button class="main" aria-busy={isBusy} aria-disabled={!!sent}>
            Produce
          </button>
        </div>
      </form>
    </Dialog>
  );
}
