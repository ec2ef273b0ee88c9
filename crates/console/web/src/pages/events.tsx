// The recent events of a group, a topic or the cluster, the newest first.
import { useData } from "../api";
import { ago, count, duration, moment } from "../format";
import { Badge, Card, Empty, Problem, Table, Waiting } from "../ui";

interface Event {
  broker: number;
  kind: string;
  subject: { group?: string; topic?: [string, string]; transaction?: string } | "cluster";
  cause: string;
  text: string;
  remedy: string;
  rebalance: { durationMs: number; moved: number | null; members: number; generation: number } | null;
  count: number;
  firstMs: number;
  lastMs: number;
}
interface History {
  events: Event[];
  sinceMs: number | null;
  unknown: string[];
}

const id = (event: Event) => JSON.stringify([event.broker, event.subject, event.text, event.firstMs]);
const when = { name: "When", value: (event: Event) => new Date(event.lastMs).toJSON(), cell: (event: Event) => <span title={moment(event.lastMs)}>{ago(event.lastMs)}</span> };

/** `of` has the parameters that name a group or a topic. Without them, each event names its own. */
export function Events({ of = "" }: { of?: string }) {
  const { data, error } = useData<History>(`/api/events?${of}`);
  if (!data) return <Waiting error={error} />;
  const all = data.events.toReversed();
  const rebalances = all.filter((event) => of && event.rebalance);
  const others = all.filter((event) => !rebalances.includes(event));
  const since = <small class="dim">{data.sinceMs == null ? "unknown" : `complete since ${moment(data.sinceMs)}`}</small>;
  return (
    <>
      {data.unknown.map((why) => (
        <Problem>{why}</Problem>
      ))}
      {rebalances.length > 0 && (
        <Card title="Rebalances" extra={since}>
          <Table
            rows={rebalances}
            id={id}
            columns={[
              when,
              { name: "Cause", cell: (event) => <Sentence of={event.text} /> },
              { name: "Took", right: true, cell: (event) => duration(event.rebalance!.durationMs) },
              { name: "Moved", right: true, cell: (event) => count(event.rebalance!.moved) },
              { name: "Members", right: true, wide: true, cell: (event) => count(event.rebalance!.members) },
            ]}
          />
        </Card>
      )}
      {(others.length > 0 || rebalances.length === 0) && (
        <Card title="Events" extra={since}>
          {others.length === 0 ? (
            <Empty title={data.sinceMs == null ? "The events are unknown" : "No event is known"} />
          ) : (
            <Table
              rows={others}
              id={id}
              columns={[
                when,
                { name: "Event", value: (event) => event.text, cell: (event) => <Explanation event={event} hasSubject={!of} /> },
                { name: "Times", right: true, cell: (event) => count(event.count) },
              ]}
            />
          )}
        </Card>
      )}
    </>
  );
}

function Explanation({ event, hasSubject }: { event: Event; hasSubject: boolean }) {
  const { subject, rebalance, text, remedy } = event;
  const name = subject === "cluster" ? undefined : (subject.group ?? subject.topic?.[0] ?? subject.transaction);
  return (
    <div class="sentence">
      {hasSubject && name && <strong>{name} </strong>}
      {rebalance && <Badge>rebalance</Badge>} <Sentence of={text} />
      {remedy && (
        <div>
          <small class="dim">{remedy.split("`").map((part, at) => (at % 2 ? <code>{part}</code> : part))}</small>
        </div>
      )}
    </div>
  );
}

function Sentence({ of }: { of: string }) {
  return <span class="sentence">{`${of.charAt(0).toUpperCase()}${of.slice(1)}.`}</span>;
}
