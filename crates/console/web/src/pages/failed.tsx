import { path, useData } from "../api";
import { count, many, time } from "../format";
import { Card, Command, Problem, Table, Waiting, quoted, useCommand } from "../ui";
import { recordAt } from "./groups";

interface FailedRecord {
  topic: string;
  partition: number;
  offset: number;
  attempts: number;
  failedAt: number;
}

/** The records that a share group has given up on. */
export function Failed({ group }: { group: string }) {
  const { data, error } = useData<{ count: number; records: FailedRecord[]; gaps: string[] }>(path("groups", group, "failed"));
  const command = useCommand();
  if (!data) return error ? <Waiting error={error} /> : null;
  if (!data.count && !data.gaps.length) return null;
  return (
    <Card title="Failed records">
      {data.gaps.length > 0 && <Problem>The list is incomplete: {data.gaps.join("; ")}.</Problem>}
      {data.count > data.records.length && (
        <p>
          These are the first {count(data.records.length)} of {many(data.count, "record")}.
        </p>
      )}
      <Table
        rows={data.records}
        id={(record) => `${record.topic}-${record.partition}-${record.offset}`}
        columns={[
          { name: "Topic", cell: (record) => record.topic },
          { name: "Partition", right: true, cell: (record) => record.partition },
          {
            name: "Offset",
            right: true,
            value: (record) => record.offset,
            cell: (record) => (
              <a class="link" href={recordAt(record)} title="Show this record">
                {count(record.offset)}
              </a>
            ),
          },
          { name: "Attempts", right: true, cell: (record) => record.attempts },
          { name: "Failed", wide: true, sort: (record) => record.failedAt, cell: (record) => time(record.failedAt) },
        ]}
      />
      <Command of={command(`queue retry ${quoted(group)}`)} />
    </Card>
  );
}
