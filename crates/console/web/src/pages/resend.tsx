// Sends records again. The node copies the originals, so binary data and headers stay as they are.
import { useContext, useState } from "preact/hooks";
import { path, post } from "../api";
import { many } from "../format";
import { Command, Dialog, Problem, quoted, useCommand, useSession } from "../ui";
import type { Data } from "./data";
import { type Side, useEncoding } from "./encoding";
import { KindContext } from "./kind";
import type { Record } from "./record";

interface Sent {
  sent: { partition: number; offset: number }[];
  problem: string | null;
}

/** A button, unless the console is read-only. */
export function Resend({ topic, records, label }: { topic: string; records: Record[]; label: string }) {
  // The dialog keeps the records of the moment when it was opened.
  const [open, setOpen] = useState<Record[]>();
  if (!useSession().allowsChanges) return null;
  return (
    <>
      <button type="button" onClick={() => setOpen(records)}>
        {label}
      </button>
      {open && <Form topic={topic} records={open} onClose={() => setOpen(undefined)} />}
    </>
  );
}

/** The text of a key or a value, if a changed text can replace it. */
function editable(data: Data | null | undefined): string | undefined {
  if (data === null) return "";
  return data && !data.isCut && !data.schema ? data.text : undefined;
}

function Form({ topic, records, onClose }: { topic: string; records: Record[]; onClose: () => void }) {
  const only = records.length === 1 ? records[0] : undefined;
  const [to, setTo] = useState(useContext(KindContext)?.obstacles.produce ? "" : topic);
  // Only what the user has changed.
  const [edits, setEdits] = useState<{ key?: string; value?: string }>({});
  const [done, setDone] = useState<Sent>();
  const [error, setError] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const command = useCommand();
  const edited = Object.keys(edits) as Side[];
  const encoding = useEncoding(edited.length ? to.trim() : "");
  const [key, value] = [editable(only?.key), editable(only?.value)];
  const edit = (name: "key" | "value", text: string, original: string) => {
    const { [name]: _, ...others } = edits;
    setEdits(text === original ? others : { ...others, [name]: text });
    setDone(undefined);
  };
  const submit = async (event: Event) => {
    event.preventDefault();
    if (isBusy || done) return;
    setBusy(true);
    setError(undefined);
    try {
      const body = { records: records.map((it) => [it.partition, it.offset]), to: to.trim(), ...edits, ...encoding.body };
      setDone(await post<Sent>(path("topics", topic, "resend"), body));
    } catch (failure) {
      setError((failure as Error).message);
    }
    setBusy(false);
  };
  const options = edited.map((side) => ` --set-${side} ${quoted(encoding.typed(side, edits[side]!))}${encoding.options([side])}`);
  const first = done?.sent[0];
  return (
    <Dialog title={`Send ${many(records.length, "record")} again`} onClose={onClose}>
      <form class="fields" onSubmit={submit}>
        <label>
          To topic
          <input
            value={to}
            required
            spellcheck={false}
            onInput={(event) => {
              setTo(event.currentTarget.value);
              setDone(undefined);
            }}
          />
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
            <textarea rows={8} value={edits.value ?? value} onInput={(event) => edit("value", event.currentTarget.value, value)} spellcheck={false} />
          </label>
        )}
        {edited.map(encoding.field)}
        {!error && encoding.problem}
        <p class="dim">
          Each copy has the headers of its original, and <code>kalda.origin</code> with the topic, the partition and the offset.
        </p>
        {(error ?? done?.problem) && <Problem>{error ?? done?.problem}</Problem>}
        {first && (
          <p class="done" role="status">
            {only ? `Written to partition ${first.partition} at offset ${first.offset}.` : `${many(done.sent.length, "record")} written.`}
          </p>
        )}
        {only && (
          <Command
            of={command(`topic resend ${quoted(topic)} --partition ${only.partition} --offset ${only.offset} --to-topic ${quoted(to.trim())}${options.join("")}`)}
          />
        )}
        <div class="buttons">
          <button class="main" aria-busy={isBusy} disabled={!!done}>
            Send
          </button>
        </div>
      </form>
    </Dialog>
  );
}
