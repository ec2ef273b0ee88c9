import { path, useData } from "../api";
import { Action } from "../form";
import { count, many, time } from "../format";
import { Card, Command, Problem, Table, Waiting, quoted, useCommand, useSession } from "../ui";
import { recordAt } from "./groups";

interface FailedRecord {
  topic: string;
  partition: number;
  offset: number;
  attempts: number;
  failedAt: number;
  reason: string | null;
  /** The beginnings of the key and the value. Null if the record was not read. */
  content: { key: string | null; value: string | null } | null;
}

interface FailedRecords {
  count: number;
  records: FailedRecord[];
  gaps: string[];
  whyUnread: string | null;
}

export function settle(verb: "Retry" | "Drop", group: string, onDone: () => void, kind?: "plain") {
  return (
    <Action
      title={`${verb} the failed records`}
      label={verb}
      kind={kind}
      verb={verb}
      isDangerous={verb === "Drop"}
      isPlannedAtOnce
      operation={() => ({ kind: "settleFailed", group, isRetry: verb === "Retry" })}
      onDone={onDone}
      command={() =>
        verb === "Retry" ? `queue retry ${quoted(group)}` : `queue drop ${quoted(group)}`
      }
    >
      {() => verb === "Retry" && <p>No other group gets them again.</p>}
    </Action>
  );
}

/** The records that a share group has given up on. */
export function Failed({ group, mayChange }: { group: string; mayChange: boolean }) {
  const { data, error, reload } = useData<FailedRecords>(path("groups", group, "failed"));
  const command = useCommand();
  const { allowsChanges } = useSession();
  if (!data) return error ? <Waiting error={error} /> : null;
  if (!data.count && !data.gaps.length) return null;
  return (
    <Card title="Failed records" extra={allowsChanges && mayChange && <span class="actions">{[settle("Retry", group, reload), settle("Drop", group, reload)]}</span>}>
      {data.gaps.length > 0 && <Problem>The list is incomplete: {data.gaps.join("; ")}.</Problem>}
      {data.whyUnread && <Problem>Keys and values are missing: {data.whyUnread}</Problem>}
      {data.count > data.records.length && (
        <p>
          These are the first {count(data.records.length)} of {many(data.count, "record")}.
        </p>
      )}
      <Table
        rows={data.records}
        id={(record) => `${record.topic}-${record.partition}-${record.offset}`}
        columns={[
          { name: "Topic", wide: true, cell: (record) => record.topic },
          { name: "Partition", right: true, wide: true, cell: (record) => record.partition },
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
          { name: "Attempts", right: true, wide: true, cell: (record) => record.attempts },
          { name: "Failed", wide: true, sort: (record) => record.failedAt, cell: (record) => time(record.failedAt) },
          { name: "Reason", cell: (record) => record.reason ?? "–" },
          { name: "Key", value: (record) => record.content?.key ?? null, cell: (record) => <Content text={record.content?.key} /> },
          {
            name: "Value",
            value: (record) => record.content?.value ?? null,
            cell: (record) => (record.content || data.whyUnread ? <Content text={record.content?.value} /> : <span class="dim">no longer in the topic</span>),
          },
        ]}
      />
      <Command of={command(`queue retry ${quoted(group)}`)} />
    </Card>
  );
}

function Content({ text }: { text: string | null | undefined }) {
  return text === null ? <span class="dim">null</span> : <code class="excerpt" title={text}>{text}</code>;
}
