// Sends records again. The node copies the originals, so binary data and headers stay as they are.
import { useContext, useEffect, useState } from "preact/hooks";
import { path, post } from "../api";
import { openDialog } from "../dialog";
import { many } from "../format";
import { useChange } from "../once";
import { Command, Dialog, Problem, quoted, useCommand, useSession } from "../ui";
import type { Data } from "./data";
import { type Side, useEncoding } from "./encoding";
import { KindContext } from "./kind";
import type { Record } from "./record";

interface Sent {
  sent: { partition: number; offset: number }[];
  problem: string | null;
}

/** The topic whose page is open. */
export interface Source {
  name: string;
  id: string;
}

/** A button, unless the console is read-only. */
export function Resend({ topic, records, label }: { topic: Source; records: Record[]; label: string }) {
  const kind = useContext(KindContext);
  if (!useSession().allowsChanges) return null;
  // A dead letter goes back to the topic of its record.
  const targets = new Set(records.map((record) => record.origin?.topic ?? springTopic(record) ?? (kind?.obstacles.produce ? "" : topic.name)));
  const target = targets.size === 1 ? [...targets][0]! : "";
  // The dialog keeps the records of the moment when it was opened.
  const open = () => openDialog((close) => <Form topic={topic} target={target} records={records} onClose={close} />);
  return (
    <button type="button" onClick={open}>
      {label}
    </button>
  );
}

/** The topic that a dead letter of Spring for Apache Kafka names. */
function springTopic(record: Record): string | undefined {
  return record.headers.find(([name]) => name === "kafka_dlt-original-topic")?.[1]?.text;
}

/** The text of a key or a value, if a changed text can replace it. */
function editable(data: Data | null | undefined): string | undefined {
  if (data === null) return "";
  return data && !data.isCut ? data.text : undefined;
}

/** A text area has only LF. The parts that an edit leaves alone keep their line ends, and new lines get the usual one. */
function withLineEnds(before: string, edited: string): string {
  if (!before.includes("\r")) return edited;
  const [old, now] = [before.match(/\r\n|[^]/g)!, edited.split("")];
  const isSame = (was?: string, is?: string) => was !== undefined && was.replace(/\r\n?/, "\n") === is;
  let [head, tail] = [0, 0];
  while (isSame(old[head], now[head])) head++;
  while (head + tail < Math.min(old.length, now.length) && isSame(old.at(-1 - tail), now.at(-1 - tail))) tail++;
  const typed = edited.slice(head, now.length - tail).replaceAll("\n", before.includes("\r\n") ? "\r\n" : "\n");
  return old.slice(0, head).join("") + typed + old.slice(old.length - tail).join("");
}

function Form({ topic, target, records, onClose }: { topic: Source; target: string; records: Record[]; onClose: () => void }) {
  const only = records.length === 1 ? records[0] : undefined;
  const [to, setTo] = useState(target);
  // Only what the user has changed.
  const [edits, setEdits] = useState<{ key?: string; value?: string }>({});
  const command = useCommand();
  const edited = Object.keys(edits) as Side[];
  const encoding = useEncoding(edited.length ? to.trim() : "");
  const lacksCopy = only?.origin?.hasCopy === false;
  // The node finds the record for which such a letter stands.
  const [original, setOriginal] = useState<{ record?: Record; error?: string }>({});
  useEffect(() => {
    if (!lacksCopy) return;
    const body = { id: topic.id, records: [[only.partition, only.offset]], to: target, isPreview: true };
    post<Record>(path("topics", topic.name, "resend"), body).then(
      (record) => setOriginal({ record }),
      (failure: Error) => setOriginal({ error: failure.message }),
    );
  }, []);
  const shown = lacksCopy ? original.record : only;
  // A field of one line would drop the line breaks of a key.
  const key = /[\r\n]/.test(shown?.key?.text ?? "") ? undefined : editable(shown?.key);
  const value = editable(shown?.value);
  const edit = (name: "key" | "value", text: string, original: string) => {
    const { [name]: _, ...others } = edits;
    setEdits(text === original ? others : { ...others, [name]: text });
  };
  const { submit, reset, isBusy, done, error } = useChange(() => {
    const body = { id: topic.id, records: records.map((it) => [it.partition, it.offset]), to: to.trim(), ...edits, ...encoding.body };
    return post<Sent>(path("topics", topic.name, "resend"), body);
  });
  const place = only && (only.origin ?? { ...only, topic: topic.name });
  const options = edited.map((side) => ` --set-${side} ${quoted(encoding.typed(side, edits[side]!))}${encoding.options([side])}`);
  const first = done?.sent[0];
  return (
    <Dialog title={`Send ${many(records.length, "record")} again`} isDone={!!done} onClose={onClose}>
      <form class="fields" onSubmit={submit} onInput={() => reset()}>
        <label>
          To topic
          <input value={to} required spellcheck={false} onInput={(event) => setTo(event.currentTarget.value)} />
        </label>
        {key !== undefined && (
          <label>
            Key
            <input value={edits.key ?? key} onInput={(event) => edit("key", event.currentTarget.value, key)} spellcheck={false} />
          </label>
        )}
        {value !== undefined && (
          <label>
            Value
            <textarea
              rows={8}
              value={(edits.value ?? value).replace(/\r\n?/g, "\n")}
              onInput={(event) => edit("value", withLineEnds(edits.value ?? value, event.currentTarget.value), value)}
              spellcheck={false}
            />
          </label>
        )}
        {original.error && !error && <Problem>{original.error}</Problem>}
        {edited.map(encoding.field)}
        {!error && encoding.problem}
        <p class="dim">
          Each copy has the headers of its original, and <code>kalda.origin</code> with the topic, the partition and the offset.
          {records.some((record) => record.origin) && " For a dead letter, the original is the record that has failed. Every group of the topic receives it."}
        </p>
        {(error ?? done?.problem) && <Problem>{error ?? done?.problem}</Problem>}
        {first && (
          <p class="done" role="status">
            {only ? `Written to partition ${first.partition} at offset ${first.offset}.` : `${many(done.sent.length, "record")} written.`}
          </p>
        )}
        {place && (
          <Command
            of={command(`topic resend ${quoted(place.topic)} --partition ${place.partition} --offset ${place.offset} --to-topic ${quoted(to.trim())}${options.join("")}`)}
          />
        )}
        <div class="buttons">
          <button class="main" aria-busy={isBusy} aria-disabled={!!done}>
            Send
          </button>
        </div>
      </form>
    </Dialog>
  );
}
