// The software of the clients, and the metrics that they send to the brokers (KIP-714).
import { useData } from "../api";
import { brief, count } from "../format";
import { parameter } from "../router";
import { Card, Command, Empty, Header, Search, Table, Waiting, useCommand } from "../ui";
import { Activity } from "./activity";
import { Events } from "./events";

interface Node {
  node: number;
  clients: { software: Record<string, number>; sent: Record<string, Record<string, number>> } | null;
}
interface Value {
  client: string;
  name: string;
  value: number;
}

/** The name, and the labels that say something to a person. */
function Metric({ name }: { name: string }) {
  const [metric, ...labels] = name.split(" ");
  const shown = labels.filter((label) => !label.startsWith("group_member_id="));
  return (
    <>
      <span class="mono">{metric}</span> <small class="dim">{shown.join(" ")}</small>
    </>
  );
}

export function Clients() {
  const { data, error } = useData<{ nodes: Node[] }>("/api/clients");
  const [search, setSearch] = parameter("search");
  const command = useCommand();
  const software = new Map<string, number>();
  const values: Value[] = [];
  for (const { clients } of data?.nodes ?? []) {
    for (const [name, open] of Object.entries(clients?.software ?? {})) software.set(name, (software.get(name) ?? 0) + open);
    for (const [client, sent] of Object.entries(clients?.sent ?? {})) {
      for (const [name, value] of Object.entries(sent)) values.push({ client, name, value });
    }
  }
  const words = search.toLowerCase().split(" ");
  const shown = values.filter((it) => words.every((word) => `${it.client} ${it.name}`.toLowerCase().includes(word)));
  return (
    <>
      <Header title="Clients">{values.length > 0 && <Search value={search} placeholder="Search metrics" onInput={setSearch} />}</Header>
      {!data ? (
        <Waiting error={error} />
      ) : (
        <>
          <Activity />
          <Events />
          <Card title="Software" extra={<small class="dim">with the connections between brokers</small>}>
            <Table
              rows={[...software].filter(([, open]) => open > 0)}
              id={([name]) => name}
              first="Connections"
              columns={[
                { name: "Client", sort: ([name]) => name, cell: ([name]) => <strong>{name || "unknown"}</strong> },
                { name: "Connections", right: true, sort: ([, open]) => open, cell: ([, open]) => count(open) },
              ]}
            />
          </Card>
          <Card title="Metrics from clients">
            {values.length === 0 ? (
              <Empty title="No client sends metrics">
                <Command of={command("client-metrics --alter --name all --metrics '*' --interval 10000")}>Request them:</Command>
              </Empty>
            ) : (
              <Table
                rows={shown}
                id={(it) => it.client + it.name}
                columns={[
                  { name: "Client", sort: (it) => it.client, cell: (it) => it.client.split(" ")[0] },
                  { name: "Metric", sort: (it) => it.name, cell: (it) => <Metric name={it.name} /> },
                  { name: "Value", right: true, sort: (it) => it.value, cell: (it) => brief(it.value) },
                ]}
              />
            )}
          </Card>
        </>
      )}
      <Command of={command("client-metrics --describe")} />
    </>
  );
}
