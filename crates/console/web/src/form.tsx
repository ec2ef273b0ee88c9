// A button that opens a dialog with a form for one change of the cluster.
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { openDialog } from "./dialog";
import { useChange } from "./once";
import { Applied, type Done, type Operation, type Plan, Planned, apply, planOf } from "./plan";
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
  /** A change of the cluster. Its plan is shown first, unless nothing is lost. */
  operation?: (value: Values) => Operation;
  /** Whether the plan is shown from the start, because no field is part of the operation. */
  isPlannedAtOnce?: boolean;
  onDone?: (value: Values) => void;
  /** In place of an operation: a request for the schema registry. */
  send?: (value: Values) => Promise<unknown>;
  start?: Record<string, string>;
  children?: (value: Values) => ComponentChildren;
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
  const [plan, setPlan] = useState<Plan>();
  const [refusal, setRefusal] = useState<string>();
  const replan = () => planOf(change.operation!(value)).then(setPlan, (failure: Error) => setRefusal(failure.message));
  useEffect(() => void (change.isPlannedAtOnce && replan()), []);
  const operate = async (): Promise<Done | undefined> => {
    setRefusal(undefined);
    const seen = plan ?? (await planOf(change.operation!(value)));
    if (!plan && (seen.verdict !== "safe" || seen.unseen.length > 0)) return void setPlan(seen);
    const done = await apply(seen).catch((failure: Error) => {
      setPlan(undefined);
      if (change.isPlannedAtOnce) void replan();
      throw failure;
    });
    change.onDone?.(value);
    if (!done.notes.length && !done.lacks.length) onClose();
    return done;
  };
  const { submit, reset, isBusy, done, error } = useChange(() => (change.send ? change.send(value).then(() => void onClose()) : operate()));
  const onInput = (event: Event) => {
    setValues(Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement)) as typeof values);
    if (!change.isPlannedAtOnce && (event.target as HTMLInputElement).name !== "consent") setPlan(undefined);
  };
  const onSubmit = async (event: Event) => {
    await submit(event);
    // Showing a plan is not the change yet.
    reset((result) => !result);
  };
  const isBlocked = change.isReady?.(value) === false || plan?.verdict === "forbidden" || (change.isPlannedAtOnce && !plan);
  const why = error ?? refusal;
  return (
    <Dialog title={change.title} isDone={!!done} onClose={onClose}>
      <form class="fields" onSubmit={onSubmit} onInput={onInput}>
        {change.isPlannedAtOnce && !done && (plan ? <Planned plan={plan} /> : !why && <p class="dim">Checking…</p>)}
        {change.children?.(value)}
        {!change.isPlannedAtOnce && !done && plan && <Planned plan={plan} />}
        {plan?.verdict === "needsConsent" && (
          <label class="check">
            <input type="checkbox" name="consent" required /> Delete these records
          </label>
        )}
        {why && <Problem>{why}</Problem>}
        {done && <Applied done={done} />}
        {[change.command(value)].flat().map((line) => (
          <Command of={command(line)} />
        ))}
        <div class="buttons">
          <button class={change.isDangerous || plan?.losses.length ? "main danger" : "main"} aria-busy={isBusy} aria-disabled={!!done} disabled={isBlocked}>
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
