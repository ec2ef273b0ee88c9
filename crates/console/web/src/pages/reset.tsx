// Moves the offsets of a group. The preview shows the change; applying commits exactly what it shows.
import { useEffect, useState } from "preact/hooks";
import { type Failure, RETRY_MS, useData } from "../api";
import { count, many } from "../format";
import { useChange } from "../once";
import { Applied, type Plan, Planned, apply, planOf } from "../plan";
import { Command, Dialog, Problem, Table, quoted, useCommand, useSession } from "../ui";
import { fromField } from "../zone";
import type { Described } from "./group";

interface Change {
  topic: { name: string };
  partition: number;
  current: number | null;
  new: number;
  end: number;
}
type Kind = "earliest" | "latest" | "time" | "shift" | "offset";

const KINDS: [Kind, string][] = [
  ["earliest", "To the first record"],
  ["latest", "To the end"],
  ["time", "To a time"],
  ["shift", "By a number of records"],
  ["offset", "To an offset"],
];

export function Reset({ first, onMoved, onClose }: { first: Described; onMoved: () => void; onClose: () => void }) {
  const group = useData<Described>(`/api/groups/${encodeURIComponent(first.id)}`).data ?? first;
  const topics = [...new Set(group.partitions.map((it) => it.topic))];
  const [topic, setTopic] = useState(topics.length === 1 ? topics[0]! : "");
  const [partition, setPartition] = useState("");
  const [kind, setKind] = useState<Kind>("earliest");
  const [value, setValue] = useState("");
  const [plan, setPlan] = useState<Plan>();
  const changes = plan?.operation.moves as Change[] | undefined;
  const [error, setError] = useState<string>();
  const [turn, setTurn] = useState(0);
  const applying = useChange(() =>
    apply(plan!).catch((failure: Error) => {
      setTurn(turn + 1);
      throw failure;
    }),
  );
  const { done } = applying;
  useEffect(() => void (done === undefined || onMoved()), [done]);
  const isActive = group.state !== "Empty" && group.state !== "Dead";
  const session = useSession();
  const command = useCommand();
  const number = kind === "time" ? fromField(value) : Number(value);
  const isComplete = kind === "earliest" || kind === "latest" || (value !== "" && !Number.isNaN(number));
  useEffect(() => {
    let isCurrent = true;
    let timer: number | undefined;
    setPlan(undefined);
    setError(undefined);
    applying.reset();
    if (isComplete) {
      const to = kind === "earliest" || kind === "latest" ? { kind } : { kind, value: number };
      const scopes = topic ? [{ topic: { name: topic }, partitions: partition ? [Number(partition)] : null }] : [];
      const ask = (): Promise<void> =>
        planOf({ kind: "seek", group: group.id, scopes, to }).then(
          (planned) => {
            if (!isCurrent) return;
            setPlan(planned);
            setError(undefined);
          },
          ({ status, message }: Failure) => {
            if (!isCurrent) return;
            setError(message);
            // A new login, or the repair of a node, lets the same request succeed.
            if (status === 0 || status === 401 || status >= 500) timer = setTimeout(ask, RETRY_MS);
          },
        );
      void ask();
    }
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
    // Only the user starts the next move. The members leave and rejoin because of this one.
  }, [topic, partition, kind, value, turn]);
  const option = {
    earliest: "start",
    latest: "end",
    time: isComplete && kind === "time" ? new Date(number).toISOString() : "…",
    shift: isComplete ? `${number < 0 ? "" : "+"}${number}` : "…",
    offset: isComplete ? String(Math.max(0, number)) : "…",
  }[kind];
  const scope = topic && ` --topic ${quoted(partition ? `${topic}:${partition}` : topic)}`;
  return (
    <Dialog title={`Move the offsets of ${group.id}`} isDone={done !== undefined} onClose={onClose}>
      <form class="fields" onSubmit={applying.submit} onKeyDown={submitFromChoice}>
        <div class="row">
          <label>
            Topic
            <select
              value={topic}
              onChange={(event) => {
                setPartition("");
                setTopic(event.currentTarget.value);
              }}
            >
              <option value="">All topics of the group</option>
              {topics.map((name) => (
                <option value={name}>{name}</option>
              ))}
            </select>
          </label>
          {topic && (
            <label>
              Partition
              <input type="number" min="0" placeholder="All" value={partition} onInput={(event) => setPartition(event.currentTarget.value)} />
            </label>
          )}
          <label>
            Move
            <select
              value={kind}
              onChange={(event) => {
                setValue("");
                setKind(event.currentTarget.value as Kind);
              }}
            >
              {KINDS.map(([id, name]) => (
                <option value={id}>{name}</option>
              ))}
            </select>
          </label>
          {kind !== "earliest" && kind !== "latest" && (
            <label>
              {kind === "time" ? "Time" : kind === "shift" ? "Records (negative: back)" : "Offset"}
              <input type={kind === "time" ? "datetime-local" : "number"} value={value} onInput={(event) => setValue(event.currentTarget.value)} />
            </label>
          )}
        </div>
        {changes && <Preview changes={changes} group={group} />}
        {plan && !done && <Planned plan={{ ...plan, effects: [], losses: [], undo: [] }} />}
        {[error, applying.error].map((why) => why && <Problem>{why}</Problem>)}
        {applying.isBusy && isActive && <p class="dim">Waiting for the members to rejoin…</p>}
        {done && <Applied done={done} />}
        <Command of={command(`group seek ${quoted(group.id)}${scope} --to=${option}`)} />
        <div class="buttons">
          {!session.allowsChanges && <small>The console is read-only. The command above does the same.</small>}
          <button class="main" aria-busy={applying.isBusy} aria-disabled={!!done} disabled={!plan || plan.verdict === "forbidden" || !session.allowsChanges}>
            Apply
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/** Browsers submit a form by Enter only from a field for text. */
function submitFromChoice(event: KeyboardEvent) {
  if (event.key !== "Enter" || !(event.target instanceof HTMLSelectElement)) return;
  event.preventDefault();
  event.target.form?.querySelector<HTMLButtonElement>("button.main")?.click();
}

function Preview({ changes, group }: { changes: Change[]; group: Described }) {
  const moved = new Set(changes.map((it) => `${it.topic.name} ${it.partition}`));
  const others = group.partitions.filter((it) => !moved.has(`${it.topic} ${it.partition}`)).map((it) => it.lag);
  const sum = [...changes.map((it) => it.end - it.new), ...others].reduce((sum: number, lag) => sum + (lag ?? 0), 0);
  return (
    <div class="preview">
      <Table
        rows={changes}
        id={(it) => `${it.topic.name}-${it.partition}`}
        columns={[
          { name: "Partition", cell: (it) => `${it.topic.name}-${it.partition}` },
          { name: "Now", right: true, cell: (it) => count(it.current) },
          { name: "New", right: true, cell: (it) => <strong>{count(it.new)}</strong> },
          {
            name: "Change",
            right: true,
            cell: (it) => {
              const change = it.current == null ? null : it.new - it.current;
              return change == null ? "new" : change > 0 ? `skips ${count(change)}` : change < 0 ? `repeats ${count(-change)}` : "–";
            },
          },
        ]}
      />
      <p class="dim">Afterwards the group has {others.includes(null) && "at least "}{many(sum, "record")} to read.</p>
    </div>
  );
}
