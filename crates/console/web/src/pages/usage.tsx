// Who reads and writes a topic, and the keys that make a partition hot.
import { path, useData } from "../api";
import { ago, bytes, count, moment } from "../format";
import { Badge, Card, Command, Empty, Meter, Problem, Table, Waiting, quoted, useCommand } from "../ui";

interface Client {
  role: "writer" | "reader";
  user: string;
  clientId: string;
  library: string;
  version: string;
  bytes: number;
  bytesPerSecond: number;
  lastMs: number;
}
interface Used {
  lastWrite: number | null;
  lastRead: number | null;
  knownSince: number | null;
  unknown: string[];
  clients: Client[];
}
interface Hot {
  partitions: { partition: number; share: number; sampled: number; keys: { key: string | null; share: number }[] }[];
  unknown: string[];
}

const percent = (share: number) => `${Math.round(share * 100)} %`;

export function Usage({ topic, mayRead }: { topic: string; mayRead: boolean }) {
  const { data, error } = useData<Used>(path("topics", topic, "usage"));
  const command = useCommand();
  return (
    <>
      {data ? <Clients used={data} /> : <Waiting error={error} />}
      {mayRead ? <HotKeys topic={topic} /> : <p class="dim">The hot keys need the right Read on the topic.</p>}
      <Command of={command(`topic usage ${quoted(topic)}`)} />
    </>
  );
}

function Clients({ used }: { used: Used }) {
  const last = (ms: number | null) => (ms == null ? "none known" : ago(ms));
  return (
    <>
      {used.unknown.map((why) => (
        <Problem>{why}</Problem>
      ))}
      <Card title="Readers and writers" extra={<small class="dim">{used.knownSince == null ? "incomplete" : `since ${moment(used.knownSince)}`}</small>}>
        <p class="dim">
          Last write: {last(used.lastWrite)} · Last read: {last(used.lastRead)}
          {used.lastRead == null && used.clients.some((row) => row.role === "reader") && ", apart from the console and other tools"}
        </p>
        {used.clients.length === 0 ? (
          <Empty title="No reader or writer is known" />
        ) : (
          <Table
            rows={used.clients}
            id={({ role, user, clientId, library, version }) => JSON.stringify([role, user, clientId, library, version])}
            columns={[
              { name: "Client", sort: (row) => row.clientId, cell: (row) => <span class="name">{row.clientId || "–"}</span> },
              { name: "Role", sort: (row) => row.role, cell: (row) => <Badge tone={row.role === "writer" ? "info" : "quiet"}>{row.role}</Badge> },
              { name: "User", wide: true, sort: (row) => row.user, cell: (row) => <span class="sentence author">{row.user}</span> },
              { name: "Library", wide: true, sort: (row) => `${row.library} ${row.version}`, cell: (row) => `${row.library} ${row.version}`.trim() || "–" },
              { name: "Rate", right: true, sort: (row) => row.bytesPerSecond, value: (row) => row.bytesPerSecond, cell: (row) => `${bytes(row.bytesPerSecond)}/s` },
              { name: "Total", right: true, wide: true, sort: (row) => row.bytes, value: (row) => row.bytes, cell: (row) => bytes(row.bytes) },
              { name: "Last seen", right: true, wide: true, sort: (row) => row.lastMs, value: (row) => new Date(row.lastMs).toJSON(), cell: (row) => ago(row.lastMs) },
            ]}
          />
        )}
      </Card>
    </>
  );
}

/** A sample reads records, so it is repeated only on request, or while it lacks something. */
function HotKeys({ topic }: { topic: string }) {
  const { data, error, at, reload } = useData<Hot>(path("topics", topic, "keys"), (hot) => (hot.unknown.length ? 5 : 0));
  const rows = data?.partitions.flatMap((hot) => (hot.keys.length ? hot.keys : [undefined]).map((key) => ({ ...hot, key })));
  const again = at && (
    <button type="button" class="plain" title="Sample again" onClick={reload}>
      As of {moment(at)} ↻
    </button>
  );
  return (
    <>
      {data?.unknown.map((why) => <Problem>{why}</Problem>)}
      <Card title="Hot keys" extra={again}>
        {!rows ? (
          <Waiting error={error} />
        ) : rows.length === 0 ? (
          <Empty title={data!.unknown.length ? "The keys are unknown" : "There are no records to sample"} />
        ) : (
          <Table
            rows={rows}
            id={(row) => JSON.stringify([row.partition, row.key?.key])}
            columns={[
              { name: "Partition", cell: (row) => <strong>{row.partition}</strong> },
              { name: "Of the topic", right: true, cell: (row) => percent(row.share) },
              {
                name: "Key",
                cell: ({ key }) => (key?.key == null ? <i class="dim">{key ? "no key" : "no frequent key"}</i> : <span class="mono setting">{key.key}</span>),
              },
              {
                name: "Of the partition",
                right: true,
                cell: ({ key }) =>
                  key && (
                    <span class="lag">
                      <Meter name="Share of the key" part={key.share} tone="info" />
                      <span>{percent(key.share)}</span>
                    </span>
                  ),
              },
              { name: "Sampled", right: true, wide: true, cell: (row) => count(row.sampled) },
            ]}
          />
        )}
      </Card>
    </>
  );
}
