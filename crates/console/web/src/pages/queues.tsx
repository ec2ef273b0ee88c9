import { useData } from "../api";
import { Action, Field } from "../form";
import { count, duration, matches } from "../format";
import { parameter, to } from "../router";
import { Badge, Card, Command, Header, Problem, Search, Table, Waiting, option, quoted, useCommand, useSession } from "../ui";
import { settle } from "./failed";
import { NoneVisible } from "./identity";

const STATES = [
  ["ready", "Ready"],
  ["running", "Running"],
  ["waiting", "Waiting"],
  ["scheduled", "Scheduled"],
  ["failed", "Failed"],
] as const;

interface Queue extends Record<(typeof STATES)[number][0], number> {
  name: string;
  /** The time of the oldest job that is ready. */
  oldestMs: number | null;
  /** Null if the user may not describe its settings. */
  isPaused: boolean | null;
  /** Why its counts may be too low. */
  gaps: string[];
}

export function Queues() {
  const [search, setSearch] = parameter("search");
  return (
    <>
      <Header title="Queues">
        <Search value={search} placeholder="Search queues" onInput={setSearch} />
      </Header>
      <List search={search} />
    </>
  );
}

function List({ search }: { search: string }) {
  const { data, error, reload } = useData<Queue[]>("/api/queues");
  const command = useCommand();
  const { allowsChanges } = useSession();
  if (!data) return <Waiting error={error} />;
  if (!data.length) return <NoneVisible what="queues"><code>kalda queue create</code> makes one.</NoneVisible>;
  const shown = data.filter((queue) => matches(search, queue.name));
  return (
    <>
      {shown.flatMap(({ name, gaps }) => gaps.map((gap) => <Problem>{`${name} may have more jobs: ${gap}.`}</Problem>))}
      <Card>
        <Table
          rows={shown}
          id={(queue) => queue.name}
          columns={[
            {
              name: "Queue",
              sort: (queue) => queue.name,
              cell: (queue) => (
                <>
                  <a class="name" style="white-space: normal; overflow-wrap: anywhere" href={to("groups", queue.name)}>
                    {queue.name}
                  </a>{" "}
                  {queue.isPaused && <Badge tone="warn">paused</Badge>}
                </>
              ),
            },
            ...STATES.map(([state, name]) => ({
              name,
              right: true,
              wide: state !== "ready" && state !== "failed",
              sort: (queue: Queue) => queue[state],
              cell: (queue: Queue) => `${queue.gaps.length ? "≥ " : ""}${count(queue[state])}`,
            })),
            {
              name: "Oldest",
              right: true,
              wide: true,
              sort: (queue) => queue.oldestMs ?? Number.MAX_SAFE_INTEGER,
              cell: ({ oldestMs }) => (oldestMs === null ? "–" : duration(Math.max(Date.now() - oldestMs, 0))),
            },
          ]}
          actions={allowsChanges ? (queue) => <Actions queue={queue} onDone={reload} /> : undefined}
        />
      </Card>
      <Command of={command("queue list")} />
    </>
  );
}

function Actions({ queue: { name, failed, isPaused }, onDone }: { queue: Queue; onDone: () => void }) {
  const verb = isPaused ? "Resume" : "Pause";
  return (
    <>
      {failed > 0 && [settle("Retry", name, onDone, "plain"), settle("Drop", name, onDone, "plain")]}
      <Action
        title={`Cancel jobs of ${name}`}
        label="Cancel"
        kind="plain"
        verb="Cancel jobs"
        isDangerous
        isReady={(value) => !!(value("key") || value("terms"))}
        operation={(value) => ({ kind: "cancelJobs", group: name, key: value("key") || null, terms: value("terms") || null })}
        onDone={onDone}
        command={(value) => `queue cancel ${quoted(name)}${option("key", value("key"))}${option("match", value("terms"))}`}
      >
        {() => (
          <>
            <Field name="key" label="Key" hint="any" />
            <Field name="terms" label="Search terms" hint="none" />
          </>
        )}
      </Action>
      <Action
        title={`${verb} ${name}`}
        label={verb}
        kind="plain"
        verb={verb}
        isPlannedAtOnce
        operation={() => ({ kind: "pauseQueue", group: name, isPaused: !isPaused })}
        onDone={onDone}
        command={() => (isPaused ? `queue resume ${quoted(name)}` : `queue pause ${quoted(name)}`)}
      />
    </>
  );
}
