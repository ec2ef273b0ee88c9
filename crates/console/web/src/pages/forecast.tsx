// When each disk will be full, and which topics fill it.
import { useData } from "../api";
import { bytes } from "../format";
import { Badge, Card, Table } from "../ui";

interface Disk {
  node: number;
  path: string;
  text: string;
  isWarning: boolean;
  topics: [string, number][];
  otherBytes: number;
}

export function Forecast() {
  const { data } = useData<Disk[]>("/api/forecast", 30);
  if (!data?.length) return null;
  const sources = (disk: Disk) => [...disk.topics, ["other files", disk.otherBytes] as const].filter(([, added]) => added > 0);
  return (
    <Card title="Forecast">
      <Table
        rows={data}
        id={(disk) => `${disk.node} ${disk.path}`}
        columns={[
          { name: "Broker", cell: (disk) => <strong>{disk.node}</strong> },
          {
            name: "Disk",
            value: (disk) => disk.text,
            cell: (disk) => (
              <span class="sentence">
                {disk.isWarning && <Badge tone="warn">soon full</Badge>} {disk.path} {disk.text}.
              </span>
            ),
          },
          {
            name: "Filled by",
            wide: true,
            cell: (disk) => <span class="sentence">{sources(disk).map(([name, added]) => `${name} (${bytes(added)})`).join(", ") || "–"}</span>,
          },
        ]}
      />
    </Card>
  );
}
