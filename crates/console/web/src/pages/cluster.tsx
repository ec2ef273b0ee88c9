import { useData, useOutdated } from "../api";
import { History } from "../chart";
import { brief, bytes, count, duration } from "../format";
import { Badge, Card, Command, Header, Meter, Table, type Tone, Waiting, useCommand } from "../ui";
import { Alerts } from "./alerts";
import { Forecast } from "./forecast";
import { HangingNotice } from "./transactions";

interface Directory {
  path: string;
  error: string | null;
  replicas: number;
  size: number;
  totalBytes: number | null;
  usableBytes: number | null;
}
interface Broker {
  id: number;
  address: string;
  rack: string | null;
  state: keyof typeof STATES;
  leads: number;
  directories: Directory[] | { error: string } | null;
}
interface Replica {
  id: number;
  isActive: boolean;
  lag: number;
  behindMs: number | null;
}
interface Named {
  count: number;
  some: string[];
}
interface Overview {
  id: string;
  brokers: Broker[];
  versions: Record<number, string | undefined>;
  quorum: { error: string } | { error?: undefined; leader: number; epoch: number; highWatermark: number; voters: Replica[]; observers: Replica[] };
  partitions: { topics: number; total: number; leaderless: Named; unknown: Named; underReplicated: Named };
}

const STATES = { up: ["good", "up"], fenced: ["bad", "down"], unreachable: ["bad", "does not respond"] } satisfies Record<string, [Tone, string]>;

/** The verdicts of `kalda cluster health`. */
const VERDICTS = {
  healthy: ["good", "All brokers and partitions are available"],
  degraded: ["warn", "The cluster is degraded"],
  unknown: ["quiet", "The health is unknown"],
  unavailable: ["bad", "Parts of the cluster are unavailable"],
} satisfies Record<string, [Tone, string]>;

export function Cluster() {
  const { data, error } = useData<Overview>("/api/cluster");
  const command = useCommand();
  return (
    <>
      <Header title="Cluster" />
      {!data ? (
        <Waiting error={error} />
      ) : (
        <>
          <Health data={data} />
          <Alerts />
          <History
            of=""
            charts={(history) => [
              ["Records written", history.records, (value) => `${brief(value)}/s`],
              ["Data written", history.bytes, (value) => `${bytes(value)}/s`],
              ["Time of a produce request", history.produce, duration],
              ["Fullest disk", history.disk, (value) => `${Math.round(value * 100)} %`],
            ]}
          />
          <div id="brokers">
            <Brokers data={data} />
          </div>
          <Forecast />
          <Quorum data={data} />
          <Command of={command("cluster health")} />
        </>
      )}
    </>
  );
}

function Health({ data }: { data: Overview }) {
  const { partitions, brokers } = data;
  const outdated = useOutdated();
  const verdict = useData<{ health: keyof typeof VERDICTS; reasons: string[] }>("/api/health").data;
  const live = brokers.filter((broker) => broker.state === "up").length;
  const affected = [...new Set([...partitions.leaderless.some, ...partitions.unknown.some, ...partitions.underReplicated.some])];
  // The verdict can be a few seconds older than the numbers.
  const isCurrent = verdict && (verdict.health !== "healthy" || (live === brokers.length && !affected.length));
  const [tone, text] = outdated ? ["quiet", "These are the last known numbers"] : isCurrent ? VERDICTS[verdict.health] : ["quiet", "Checking the health…"];
  return (
    <section class={`health ${tone}`}>
      <strong>{text}</strong>
      {!outdated && verdict?.reasons.map((reason) => <p class="dim">{reason}</p>)}
      <dl>
        <div>
          <dt>Brokers</dt>
          <dd>{live < brokers.length ? `${live} of ${brokers.length}` : live}</dd>
        </div>
        <div>
          <dt>Topics</dt>
          <dd>{count(partitions.topics)}</dd>
        </div>
        <div>
          <dt>Partitions</dt>
          <dd>{count(partitions.total)}</dd>
        </div>
        <div>
          <dt>Under-replicated</dt>
          <dd>{partitions.unknown.count ? "unknown" : count(partitions.underReplicated.count)}</dd>
        </div>
        {partitions.leaderless.count > 0 && (
          <div>
            <dt>Without a leader</dt>
            <dd>{count(partitions.leaderless.count)}</dd>
          </div>
        )}
      </dl>
      {affected.length > 0 && (
        <div class="chips">
          {affected.slice(0, 12).map((name) => (
            <a class="chip" href={`/topics/${encodeURIComponent(name.replace(/-\d+$/, ""))}?tab=partitions`}>
              {name}
            </a>
          ))}
          {affected.length > 12 && <span class="dim">and more</span>}
        </div>
      )}
      <HangingNotice />
    </section>
  );
}

function Brokers({ data }: { data: Overview }) {
  const outdated = useOutdated();
  const active = data.quorum.error === undefined ? data.quorum.leader : undefined;
  const disks = (broker: Broker) => (Array.isArray(broker.directories) ? broker.directories : []);
  return (
    <Card title="Brokers">
      <Table
        rows={data.brokers}
        id={(broker) => String(broker.id)}
        columns={[
          {
            name: "Broker",
            cell: (broker) => (
              <>
                <strong>{broker.id}</strong> <span class="dim">{broker.address}</span>
              </>
            ),
          },
          {
            name: "State",
            cell: (broker) => (
              <>
                {outdated && broker.state === "up" ? <Badge>unknown</Badge> : <Badge tone={STATES[broker.state][0]}>{STATES[broker.state][1]}</Badge>}{" "}
                {broker.id === active && <Badge tone="info">active controller</Badge>}
              </>
            ),
          },
          { name: "Version", wide: true, cell: (broker) => data.versions[broker.id] ?? "–" },
          { name: "Rack", wide: true, cell: (broker) => broker.rack ?? "–" },
          { name: "Leads", right: true, cell: (broker) => count(broker.leads) },
          { name: "Data", right: true, wide: true, cell: (broker) => bytes(disks(broker).length ? disks(broker).reduce((sum, it) => sum + it.size, 0) : null) },
          {
            name: "Disks",
            cell: (broker) =>
              disks(broker).map((disk) =>
                disk.error ? (
                  <Badge tone="bad">
                    {disk.path}: {disk.error}
                  </Badge>
                ) : disk.totalBytes ? (
                  <span class="disk" title={disk.path}>
                    <Meter name={`Used space of ${disk.path}`} part={1 - (disk.usableBytes ?? 0) / disk.totalBytes} />
                    <small>{bytes(disk.usableBytes)} free</small>
                  </span>
                ) : (
                  disk.path
                ),
              ),
          },
        ]}
      />
    </Card>
  );
}

function Quorum({ data }: { data: Overview }) {
  const { quorum } = data;
  if (quorum.error !== undefined) {
    return (
      <Card title="Controllers">
        <p class="dim">{quorum.error}</p>
      </Card>
    );
  }
  const replicas = [...quorum.voters.map((it) => ({ ...it, role: "voter" })), ...quorum.observers.map((it) => ({ ...it, role: "observer" }))];
  return (
    <Card title="Controllers" extra={<small class="dim">epoch {quorum.epoch}</small>}>
      <Table
        rows={replicas}
        id={(replica) => replica.role + replica.id}
        columns={[
          { name: "Node", cell: (replica) => <strong>{replica.id}</strong> },
          { name: "Role", cell: (replica) => (replica.isActive ? <Badge tone="info">active controller</Badge> : replica.role) },
          { name: "Version", wide: true, cell: (replica) => data.versions[replica.id] ?? "–" },
          { name: "Records behind", right: true, cell: (replica) => count(replica.lag) },
          { name: "Last caught up", right: true, cell: (replica) => (replica.isActive ? "–" : replica.behindMs == null ? "never" : `${duration(replica.behindMs)} ago`) },
        ]}
      />
    </Card>
  );
}
