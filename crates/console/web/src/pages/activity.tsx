// Who sends and gets the most, is throttled, or holds connections. Compares two moments.
import { useRef } from "preact/hooks";
import { useData } from "../api";
import { brief, bytes, count } from "../format";
import { Badge, Card, Table } from "../ui";
import { Silent } from "./alerts";

interface Client {
  node: number;
  user: string;
  clientId: string;
  address: string | null;
  connections: number;
  requests: number;
  receivedBytes: number;
  sentBytes: number;
  throttleMs: number;
}
type Sum = Omit<Client, "node">;
interface Sample {
  at: number;
  clients: Map<string, Sum>;
}

const NUMBERS = ["connections", "requests", "receivedBytes", "sentBytes", "throttleMs"] as const;

/** A client can be connected to several brokers. */
function sum(clients: Client[]): Map<string, Sum> {
  const all = new Map<string, Sum>();
  for (const client of clients) {
    const key = JSON.stringify([client.user, client.clientId, client.address]);
    const known = all.get(key);
    if (known) for (const name of NUMBERS) known[name] += client[name];
    else all.set(key, { ...client });
  }
  return all;
}

/** What the clients did between two samples, in each second. The connections are those of now. */
function rates(before: Sample, now: Sample): Sum[] {
  const seconds = Math.max((now.at - before.at) / 1000, 1);
  return [...now.clients].map(([key, client]) => {
    const rate = (name: (typeof NUMBERS)[number]) => Math.max(client[name] - (before.clients.get(key)?.[name] ?? 0), 0) / seconds;
    return {
      ...client,
      requests: rate("requests"),
      receivedBytes: rate("receivedBytes"),
      sentBytes: rate("sentBytes"),
      throttleMs: rate("throttleMs"),
    };
  });
}

export function Activity() {
  const { data } = useData<{ clients: Client[]; silent: number[] }>("/api/activity", 5);
  const seen = useRef<{ data?: object; before?: Sample; now?: Sample }>({});
  if (data && seen.current.data !== data) {
    const now = { at: Date.now(), clients: sum(data.clients) };
    seen.current = { data, before: seen.current.now, now };
  }
  const { before, now } = seen.current;
  if (!now) return null;
  // The first sample shows the connected clients. Rates need a second one.
  const rows = rates(before ?? now, now);
  return (
    <Card title="Activity" extra={!!data?.silent.length && <Silent what="clients" brokers={data.silent} />}>
      <Table
        rows={rows}
        id={(it) => JSON.stringify([it.user, it.clientId, it.address])}
        first="Received/s"
        columns={[
          { name: "Client", sort: (it) => it.clientId, cell: (it) => <strong>{it.clientId || "unknown"}</strong> },
          { name: "User", wide: true, sort: (it) => it.user, cell: (it) => it.user },
          { name: "Address", wide: true, sort: (it) => it.address ?? "", cell: (it) => it.address },
          { name: "Connections", right: true, wide: true, sort: (it) => it.connections, cell: (it) => count(it.connections) },
          { name: "Requests/s", right: true, wide: true, sort: (it) => it.requests, cell: (it) => (before ? brief(it.requests) : "–") },
          { name: "Received/s", right: true, sort: (it) => it.receivedBytes, cell: (it) => bytes(before && it.receivedBytes) },
          { name: "Sent/s", right: true, sort: (it) => it.sentBytes, cell: (it) => bytes(before && it.sentBytes) },
          {
            name: "Throttled",
            right: true,
            sort: (it) => it.throttleMs,
            cell: (it) => it.throttleMs > 0 && <Badge tone="warn">{Math.min(Math.round(it.throttleMs / 10), 100)} %</Badge>,
          },
        ]}
      />
    </Card>
  );
}
