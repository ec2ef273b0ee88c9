// A button that opens a dialog with a form for one change of the cluster.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { openDialog } from "./dialog";
import { useChange } from "./once";
import { Command, Dialog, Problem, useCommand } from "./ui";

/** The text of a field, by its name. */
export type Values = (name: string) => string;

interface Change {
  title: string;
  /** The text of the button that makes the change. */
  verb: string;
  isDangerous?: boolean;
  isReady?: (value: Values) => boolean;
  /** The same as command lines. */
  command: (value: Values) => string | string[];
  send: (value: Values) => Promise<unknown>;
  start?: Record<string, string>;
  children: (value: Values) => ComponentChildren;
}

export function Action({ label, kind, ...change }: Change & { label?: string; kind?: "main" | "plain" }) {
  // The dialog keeps the data of the moment when it was opened.
  const open = () => openDialog((close) => <Form change={change} onClose={close} />);
  return (
    <button type="button" class={kind} aria-label={change.title} onClick={open}>
      {label ?? change.title}
    </button>
  );
}

function Form({ change, onClose }: { change: Change; onClose: () => void }) {
  const [values, setValues] = useState(change.start ?? {});
  const command = useCommand();
  const value: Values = (name) => (name === "password" ? values[name] : values[name]?.trim()) ?? "";
  const { submit, isBusy, error } = useChange(() => change.send(value).then(onClose));
  return (
    <Dialog title={change.title} onClose={onClose}>
      <form class="fields" onSubmit={submit} onInput={(event) => setValues(Object.fromEntries(new FormData(event.currentTarget)) as typeof values)}>
        {change.children(value)}
        {error && <Problem>{error}</Problem>}
        {[change.command(value)].flat().map((line) => (
          <Command of={command(line)} />
        ))}
        <div class="buttons">
          <button class={change.isDangerous ? "main danger" : "main"} aria-busy={isBusy} disabled={change.isReady?.(value) === false}>
            {change.verb}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/** A field with a `hint` may stay empty. One with `min` takes a number. */
export function Field(props: { name: string; label: string; hint?: string; min?: number; choices?: string[] }) {
  const { name, label, hint, min, choices } = props;
  const shared = { name, placeholder: hint, required: !hint };
  return (
    <label>
      {label}
      {name === "password" ? (
        <input {...shared} type="password" autocomplete="new-password" />
      ) : min !== undefined ? (
        <input {...shared} type="number" min={min} />
      ) : (
        <input {...shared} list={choices && `${name}-choices`} autocomplete="off" autocapitalize="off" spellcheck={false} />
      )}
      {choices && <datalist id={`${name}-choices`}>{choices.map((it) => <option value={it} />)}</datalist>}
    </label>
  );
}

export function Choice({ name, label, all }: { name: string; label: string; all: string[][] }) {
  return (
    <label>
      {label}
      <select name={name}>
        {all.map(([value, text]) => (
          <option key={value} value={value}>
            {text}
          </option>
        ))}
      </select>
    </label>
  );
}
