import { bytes } from "../format";
import { Card, Table } from "../ui";

interface Usage {
  replicas: number;
  leaders: number;
  bytes: number;
  bytesPerSecond: number;
}

interface Effect {
  id: number;
  before: Usage;
  after: Usage;
}

interface Planned {
  topic: string;
  partition: number;
  from: number[];
  to: number[];
  reason: string;
}

export interface Balance {
  mode: "on" | "plan" | "off";
  waiting: string | null;
  brokers: Effect[];
  moving: Planned[];
  planned: Planned[];
  plannedCount: number;
  plannedBytes: number;
  held: string[];
  /** A controller of the release before does not say it. */
  leftOut?: number[];
}

export const partitionName = (move: { topic: string; partition: number }) => `${move.topic}-${move.partition}`;

function summary(balance: Balance): string {
  if (balance.mode === "off") return "The balancer is off.";
  const mode = balance.mode === "on" ? "The balancer is on." : "The balancer only plans.";
  if (balance.waiting) return `${mode} It waits, because ${balance.waiting}.`;
  if (balance.plannedCount === 0) return `${mode} It plans no further move.`;
  return `${mode} Planned moves: ${balance.plannedCount}, with ${bytes(balance.plannedBytes)} to copy.`;
}

/** A column with what each broker has before the plan and after it. */
const effect = (name: string, show: (usage: Usage) => string) => ({
  name,
  right: true,
  cell: ({ before, after }: Effect) => (show(before) === show(after) ? show(before) : `${show(before)} → ${show(after)}`),
});

/** The plan of the balancer and its effect. */
export function Plan({ balance }: { balance: Balance }) {
  return (
    <>
      <Card title="Balance">
        <p>{summary(balance)}</p>
        {!!balance.leftOut?.length && <p>Brokers that are left out, because they are starting, down, drained or cordoned: {balance.leftOut.join(", ")}</p>}
        {balance.held.length > 0 && <p>Placed by a command, and left alone: {balance.held.join(", ")}</p>}
        {balance.brokers.length > 0 && (
          <Table
            rows={balance.brokers}
            id={(broker) => String(broker.id)}
            columns={[
              { name: "Broker", cell: (broker) => <strong>{broker.id}</strong> },
              effect("Replicas", (usage) => String(usage.replicas)),
              effect("Leaders", (usage) => String(usage.leaders)),
              effect("Disk", (usage) => bytes(usage.bytes)),
              effect("Traffic", (usage) => `${bytes(usage.bytesPerSecond)}/s`),
            ]}
          />
        )}
      </Card>
      {balance.planned.length > 0 && (
        <Card title="Planned">
          <Table
            rows={balance.planned}
            id={partitionName}
            columns={[
              { name: "Partition", cell: (move) => <strong>{partitionName(move)}</strong> },
              { name: "From", wide: true, cell: (move) => move.from.join(", ") },
              { name: "To", cell: (move) => move.to.join(", ") },
              { name: "Why", cell: (move) => move.reason },
            ]}
          />
        </Card>
      )}
    </>
  );
}
