// Long work: the open jobs, the scheduled backups and the mirror.
import type { ComponentChildren } from "preact";
import { type Loaded, useData } from "../api";
import { bytes, count, duration, many, moment } from "../format";
import { Badge, Card, Command, Header, Problem, Table, Waiting, useCommand } from "../ui";
import { TopicLink } from "./kind";

interface Job {
  kind: string;
  topic: string | null;
  id: string;
  state: "running" | "done" | "failed";
  since: number | null;
  detail: string;
}
interface Schedule {
  url: string | null;
  intervalMs: number | null;
  keep: string | null;
  topics: string | null;
  exclude: string | null;
  newest: { number: number; time: number; topics: number; bytes: number; lacking: number } | null;
  running: number[];
  errors: string[];
}
interface Mirrored {
  source: string | null;
  time: number | null;
  topics: { name: string; state: string; partitions: number; lag: number | null }[];
  groups: number;
  notes: string[];
  problems: string[];
}

const SECONDS = 5;
const TONES = { running: "info", done: "good", failed: "bad" } as const;

export function Jobs() {
  return (
    <>
      <Header title="Jobs" />
      <Open />
      <Backups />
      <Mirror />
    </>
  );
}

/** Each part needs other rights, so each fails alone. */
function Part<T>(props: { title: string; loaded: Loaded<T>; tool: string; state?: ComponentChildren; children: (data: T) => ComponentChildren }) {
  const { data, error } = props.loaded;
  const command = useCommand();
  return (
    <Card title={props.title} extra={props.state}>
      <div class="work">
        {data ? props.children(data) : <Waiting error={error} />}
        <Command of={command(props.tool)} />
      </div>
    </Card>
  );
}

function Open() {
  return (
    <Part title="Open jobs" tool="jobs" loaded={useData<{ jobs: Job[]; unable: number[] }>("/api/jobs", SECONDS)}>
      {({ jobs, unable }) => (
        <>
          {unable.map((id) => (
            <Problem>Broker {id} cannot list its jobs: it runs Apache Kafka or an earlier release of Kalda.</Problem>
          ))}
          {jobs.length === 0 ? (
            !unable.length && <p>No job is open. Backups, erasures, the mirror, restores, shrinks and tables appear here.</p>
          ) : (
            <Table
              rows={jobs}
              id={(it) => `${it.kind} ${it.topic} ${it.id}`}
              columns={[
                { name: "Job", sort: (it) => it.kind, cell: (it) => [<strong>{it.kind}</strong>, it.id && ` ${it.id}`, it.topic && [" in ", <TopicLink name={it.topic} />]] },
                { name: "State", sort: (it) => it.state, cell: (it) => <Badge tone={TONES[it.state]}>{it.state}</Badge> },
                // Backups, the mirror and tables go on without a beginning.
                { name: "Detail", cell: (it) => <span class="sentence">{[it.since && `since ${moment(it.since)}`, it.detail].filter(Boolean).join(": ") || "–"}</span> },
              ]}
            />
          )}
        </>
      )}
    </Part>
  );
}

function Backups() {
  const loaded = useData<Schedule>("/api/backup", SECONDS);
  return (
    <Part title="Scheduled backups" tool="backup status" loaded={loaded} state={!!loaded.data?.errors.length && <Badge tone="bad">failing</Badge>}>
      {({ url, intervalMs, keep, topics, exclude, newest, running, errors }) => {
        const facts = [
          ["Place", url],
          ["Interval", duration(intervalMs)],
          ["Keep", keep],
          ["Only topics", topics],
          ["Without topics", exclude],
          ["Newest", newest ? `backup ${newest.number} of ${moment(newest.time)}: ${many(newest.topics, "topic")}, ${bytes(newest.bytes)}` : "none known"],
          ["Now", running.map((id) => `broker ${id} is making a backup`).join(", ")],
        ];
        return (
          <>
            {errors.map((why) => (
              <Problem>The last attempt failed at {why}</Problem>
            ))}
            {!!newest?.lacking && <Problem>The newest backup lacks records of {many(newest.lacking, "partition")}.</Problem>}
            {url ? (
              <dl>{facts.map(([name, value]) => value && [<dt>{name}</dt>, <dd>{value}</dd>])}</dl>
            ) : (
              <p>
                No backups are scheduled. <code>kalda backup --to URL --schedule 6h</code> starts them.
              </p>
            )}
          </>
        );
      }}
    </Part>
  );
}

function Mirror() {
  const loaded = useData<Mirrored>("/api/mirror", SECONDS);
  return (
    <Part title="Mirror" tool="mirror status" loaded={loaded} state={!!loaded.data?.problems.length && <Badge tone="bad">failing</Badge>}>
      {({ source, time, topics, groups, notes, problems }) => (
        <>
          {problems.map((why) => (
            <Problem>{why}</Problem>
          ))}
          {source ? (
            <p>
              Mirror of <code>{source}</code>: {time ? `${many(topics.length, "topic")} and ${many(groups, "group")}, as of ${moment(time)}` : "no lag is known yet"}.
            </p>
          ) : (
            <p>
              This cluster has no mirror. <code>kalda mirror start --source HOST:PORT</code> starts one.
            </p>
          )}
          {notes.map((note) => (
            <p class="dim">{note}</p>
          ))}
          {topics.length > 0 && (
            <Table
              rows={topics}
              id={(it) => it.name}
              columns={[
                { name: "Topic", sort: (it) => it.name, cell: (it) => <TopicLink name={it.name} /> },
                { name: "State", sort: (it) => it.state, cell: (it) => <Badge>{it.state}</Badge> },
                { name: "Partitions", right: true, wide: true, sort: (it) => it.partitions, cell: (it) => count(it.partitions) },
                { name: "Lag", right: true, sort: (it) => it.lag ?? -1, cell: (it) => count(it.lag) },
              ]}
            />
          )}
        </>
      )}
    </Part>
  );
}
