// The alerts of all nodes. Those of one rule are combined, and each links to its cause.
import { useData } from "../api";
import { count, duration } from "../format";
import { to } from "../router";
import { Badge, Card, Command, Table, useCommand } from "../ui";

interface Alert {
  node: number;
  rule: string;
  subject: string;
  isCritical: boolean;
  text: string;
  command: string;
  /** What to do, and the command for it. Nodes of earlier releases send neither. */
  advice?: string;
  fix?: string;
  since: number;
}

const LARGEST = "/topics?sort.Topic=-Size";

/** What follows the number of a rule's alerts, and the page for the subject of one. */
const RULES: Record<string, [string, (subject: string) => string]> = {
  BrokerDown: ["brokers are down", () => "#brokers"],
  LeaderlessPartitions: ["brokers report partitions without a leader", () => "/topics?state=leaderless&internal=1"],
  UnderMinIsr: ["brokers have partitions with too few in-sync replicas", () => "/topics?sort.Topic=-State&internal=1"],
  StalledGroup: ["groups have stopped reading", (group) => to("groups", group)],
  GrowingLag: ["groups fall further behind", (group) => to("groups", group)],
  LagAboveThreshold: ["groups are above their thresholds", (group) => to("groups", group)],
  FailedRecords: ["share groups have failed records", (group) => to("groups", group)],
  UnstableGroup: ["groups keep rebalancing or refusing members", (group) => to("groups", group)],
  FailingProducer: ["producers keep failing", () => "/clients"],
  HangingTransaction: ["topics have a hanging transaction", () => "/transactions"],
  DiskFull: ["disks run out of space", () => LARGEST],
  EarlyDeletion: ["disks lose records before their retention", () => LARGEST],
  TierFailing: ["brokers cannot use their object store", () => LARGEST],
  JobFailed: ["backups, erasures, mirrors or tables fail", () => "/jobs"],
  DiskFailed: ["log directories have failed", () => "#brokers"],
  DiskSlow: ["disks are slow or hang", () => "#brokers"],
  LostRecords: ["brokers have lost records", () => "/topics?internal=1"],
  UnloadedReplicas: ["topics have more replicas than their brokers have memory for", (topic) => to("topics", topic)],
  ProducerIds: ["brokers run out of memory for producer ids", () => "#brokers"],
  CoordinatorMemory: ["brokers run out of memory for groups and transactional ids", () => "#brokers"],
  CertificateExpiry: ["certificates expire soon", () => "/settings?search=keystore"],
};

/** The rules whose subject is not on the broker that reports it. */
const OF_CLUSTER = ["BrokerDown", "LeaderlessPartitions", "UnderMinIsr", "StalledGroup", "GrowingLag", "LagAboveThreshold", "FailedRecords", "JobFailed", "UnstableGroup"];

export function Alerts() {
  const { data } = useData<{ alerts: Alert[]; silent?: number[] }>("/api/alerts");
  if (!data?.alerts.length && !data?.silent?.length) return null;
  const sorted = [...data.alerts].sort((a, b) => Number(b.isCritical) - Number(a.isCritical) || a.since - b.since);
  return (
    <Card title="Alerts">
      <ul class="alerts">
        {!!data.silent?.length && (
          <li>
            <Badge>unknown</Badge>
            <Silent what="alerts" brokers={data.silent} />
          </li>
        )}
        {[...new Set(sorted.map((it) => it.rule))].map((rule) => (
          <li key={rule}>
            <OfRule all={sorted.filter((it) => it.rule === rule)} />
          </li>
        ))}
      </ul>
    </Card>
  );
}

/** Says which brokers are missing in a list. */
export function Silent({ what, brokers }: { what: string; brokers: number[] }) {
  const who = brokers.length === 1 ? `Broker ${brokers[0]} does` : `The brokers ${brokers.join(", ")} do`;
  return <strong>{`${who} not respond, so ${what} may be missing.`}</strong>;
}

function OfRule({ all }: { all: Alert[] }) {
  const command = useCommand();
  const worst = all[0]!;
  const [summary, cause] = RULES[worst.rule] ?? [`alerts of the rule ${worst.rule}`, () => "#brokers"];
  const badge = <Badge tone={worst.isCritical ? "bad" : "warn"}>{worst.isCritical ? "critical" : "warning"}</Badge>;
  const link = (alert: Alert) => (
    <a href={cause(alert.subject)} style="white-space: normal">
      {(alert.text[0]!.toUpperCase() + alert.text.slice(1)).split("`").map((part, at) => (at % 2 ? <code>{part}</code> : part))}
      {!OF_CLUSTER.includes(alert.rule) && ` (broker ${alert.node})`}
    </a>
  );
  const age = (alert: Alert) => duration(Date.now() - alert.since);
  const remedy = (
    <>
      {worst.advice && <small style="flex-basis: 100%">{all.length > 1 ? `For the first one: ${worst.advice}` : worst.advice}</small>}
      <Command of={command(worst.fix || worst.command)} />
    </>
  );
  return all.length === 1 ? (
    <>
      {badge}
      <strong>{link(worst)}</strong>
      <small class="dim">for {age(worst)}</small>
      {remedy}
    </>
  ) : (
    <details>
      <summary>
        {badge} <strong>{`${count(all.length)} ${summary}`}</strong> <small class="dim">for {age(worst)}</small>
      </summary>
      <Table
        rows={all}
        id={(alert) => `${alert.node} ${alert.subject}`}
        columns={[
          { name: "Alert", cell: link },
          { name: "Reported by", right: true, wide: true, cell: (alert) => alert.node },
          { name: "For", right: true, cell: age },
        ]}
      />
      {remedy}
    </details>
  );
}
