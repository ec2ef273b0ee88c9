// The deleted topics that the cluster still keeps.

import { useData } from "../api";
import { Action, Choice, Field, type Values } from "../form";
import { bytes, moment } from "../format";
import { go, to } from "../router";
import { Card, Table, option, quoted, useSession } from "../ui";

interface Deleted {
  name: string;
  id: string;
  size: number;
  deletedAt: number;
  keptUntil: number;
  lacks: string[];
  /** Whether it was deleted longer ago than its retention. */
  hasExpired: boolean;
}

export function DeletedTopics() {
  const { data, reload } = useData<{ topics: Deleted[] }>("/api/deleted");
  const { allowsChanges } = useSession();
  if (!data?.topics.length) return null;
  return (
    <Card title="Deleted topics">
      <Table
        rows={data.topics}
        id={(topic) => topic.id}
        columns={[
          { name: "Topic", sort: (topic) => topic.name, cell: (topic) => <span class="sentence">{topic.name}</span> },
          { name: "Size", right: true, wide: true, sort: (topic) => topic.size, cell: (topic) => bytes(topic.size) },
          { name: "Deleted", sort: (topic) => topic.deletedAt, cell: (topic) => <span class="sentence">{moment(topic.deletedAt)}</span> },
          { name: "Kept until", wide: true, cell: (topic) => moment(topic.keptUntil) },
          { name: "Actions", right: true, cell: (topic) => allowsChanges && <Actions topic={topic} onPurged={reload} /> },
        ]}
      />
    </Card>
  );
}

function Actions({ topic: { name, id, lacks, hasExpired }, onPurged }: { topic: Deleted; onPurged: () => void }) {
  const old = (value: Values) => (hasExpired ? value("old") || "keep-records" : "");
  const undelete = (value: Values) => ({
    kind: "undelete",
    topic: { name, id },
    name: value("as") || null,
    isPartial: lacks.length > 0,
    keepsRecords: old(value) === "keep-records",
    keepsRetention: old(value) === "keep-retention",
  });
  const flags = (value: Values) => [lacks.length > 0 && "partial", old(value)].map((flag) => (flag ? ` --${flag}` : "")).join("");
  const choices = [
    ["keep-records", "Keep them, and set retention.ms=-1"],
    ["keep-retention", "Let them expire"],
  ];
  return (
    <span class="sentence">
      <Action
        title={`Bring back ${name}`}
        label="Bring back"
        kind="plain"
        verb="Bring back"
        operation={undelete}
        onDone={(value) => go(to("topics", value("as") || name))}
        command={(value) => `topic undelete ${quoted(name)} --id=${id}${option("as", value("as"))}${flags(value)}`}
      >
        {() => (
          <>
            <Field name="as" label="Name" hint={name} />
            {hasExpired && <Choice name="old" label="Its records are older than its retention" all={choices} />}
          </>
        )}
      </Action>
      <Action
        title={`Purge ${name}`}
        label="Purge"
        kind="plain"
        verb="Purge"
        isDangerous
        isPlannedAtOnce
        operation={() => ({ kind: "purge", topic: { name, id } })}
        onDone={onPurged}
        command={() => `topic purge ${quoted(name)} --id=${id}`}
      />
    </span>
  );
}
