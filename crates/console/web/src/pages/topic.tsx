import { useState } from "preact/hooks";
import { useData } from "../api";
import { History } from "../chart";
import { brief, bytes, count, many } from "../format";
import { setQuery } from "../router";
import { Badge, Card, type Column, Command, Header, Table, Tabs, Waiting, quoted, useCommand, useSession } from "../ui";
import { GroupFilters, GroupList } from "./groups";
import { Produce } from "./produce";
import { Records } from "./records";
import { type Setting, SettingsTable } from "./settings";
import { AddPartitions, ChangeSetting, DeleteTopic } from "./topic_changes";

export interface Partition {
  partition: number;
  leader: number | null;
  replicas: number[];
  isr: number[];
  start: number | null;
  end: number | null;
  size: number | null;
  /** Only in a tiered topic: the size in the object store, and of the segments that wait for their copy. */
  tier: { size: number; copyLag: number; error: string | null } | null;
}
export interface Described {
  name: string;
  id: string;
  isInternal: boolean;
  partitions: Partition[];
  settings: Setting[] | { error: string };
  settingNames: string[];
  /** The operations that the ACLs allow the user. */
  allowed: string[];
}

export function Topic({ name, query }: { name: string; query: URLSearchParams }) {
  const { data, error, reload } = useData<Described>(`/api/topics/${encodeURIComponent(name)}`);
  const [isProducing, setProducing] = useState(false);
  const session = useSession();
  const tab = query.get("tab") ?? "records";
  const records = data?.partitions.reduce((sum, it) => sum + ((it.end ?? 0) - (it.start ?? 0)), 0);
  const may = (operation: string) => session.allowsChanges && data?.allowed.includes(operation);
  const isSizeKnown = data?.partitions.some((it) => it.size != null);
  return (
    <>
      <Header title={name} up={["Topics", "/topics"]}>
        {tab === "groups" && <GroupFilters />}
        {data && tab === "partitions" && may("ALTER") && !data.isInternal && <AddPartitions topic={data} onDone={reload} />}
        {data && tab === "settings" && may("ALTER_CONFIGS") && <ChangeSetting topic={data} onDone={reload} />}
        {data && tab === "settings" && may("DELETE") && !data.isInternal && <DeleteTopic topic={data} />}
        {tab !== "groups" && may("WRITE") && (
          <button type="button" class="main" onClick={() => setProducing(true)}>
            Produce a record
          </button>
        )}
      </Header>
      {!data ? (
        <Waiting error={error} />
      ) : (
        <>
          <p class="facts">
            {many(data.partitions.length, "partition")} · about {many(records ?? 0, "record")}
            {isSizeKnown && ` · ${bytes(data.partitions.reduce((sum, it) => sum + (it.size ?? 0), 0))}`}
            {isTiered(data) && ` local · ${bytes(data.partitions.reduce((sum, it) => sum + (it.tier?.size ?? 0), 0))} tiered`}
          </p>
          <Tabs
            all={[
              ["records", "Records"],
              ["groups", "Groups"],
              ["partitions", "Partitions"],
              ["settings", "Settings"],
            ]}
            current={tab}
            onPick={(tab) => setQuery({ tab: tab === "records" ? undefined : tab }, "push")}
          />
          {tab === "records" && <Records topic={name} partitions={data.partitions} query={query} />}
          {tab === "partitions" && (
            <>
              <History of={`topic=${encodeURIComponent(name)}`} charts={(history) => [["Records written", history.records, (value) => `${brief(value)}/s`]]} />
              <Partitions topic={data} />
            </>
          )}
          {tab === "groups" && <GroupList topic={name} />}
          {tab === "settings" && <TopicSettings topic={data} />}
          {isProducing && (
            <Produce
              topic={name}
              partitions={data.partitions.length}
              onClose={() => {
                setProducing(false);
                reload();
              }}
            />
          )}
        </>
      )}
    </>
  );
}

const isTiered = (topic: Described) => topic.partitions.some((it) => it.tier);

const TIER_COLUMNS: Column<Partition>[] = [
  { name: "Tiered", right: true, sort: (it) => it.tier?.size ?? 0, value: (it) => it.tier?.size ?? null, cell: (it) => bytes(it.tier?.size ?? null) },
  {
    name: "To copy",
    right: true,
    sort: (it) => it.tier?.copyLag ?? 0,
    value: (it) => it.tier?.copyLag ?? null,
    cell: (it) => (it.tier?.error ? <Badge tone="bad">{bytes(it.tier.copyLag)}, failing</Badge> : bytes(it.tier?.copyLag ?? null)),
  },
];

function Partitions({ topic }: { topic: Described }) {
  const command = useCommand();
  return (
    <>
      <Card>
        <Table
          rows={topic.partitions}
          id={(it) => String(it.partition)}
          columns={[
            { name: "Partition", sort: (it) => it.partition, value: (it) => it.partition, cell: (it) => <strong>{it.partition}</strong> },
            { name: "Leader", sort: (it) => it.leader ?? -1, value: (it) => it.leader, cell: (it) => it.leader ?? <Badge tone="bad">none</Badge> },
            {
              name: "Replicas",
              value: (it) => it.replicas.join(" "),
              cell: (it) =>
                it.replicas.map((id) => (
                  <Badge tone={it.isr.includes(id) ? "quiet" : "warn"}>{it.isr.includes(id) ? id : `${id} behind`}</Badge>
                )),
            },
            { name: "First offset", right: true, wide: true, cell: (it) => count(it.start) },
            { name: "Next offset", right: true, sort: (it) => it.end ?? 0, cell: (it) => count(it.end) },
            { name: isTiered(topic) ? "Local" : "Size", right: true, sort: (it) => it.size ?? 0, value: (it) => it.size, cell: (it) => bytes(it.size) },
            ...(isTiered(topic) ? TIER_COLUMNS : []),
          ]}
        />
      </Card>
      <Command of={command(`topics --describe --topic ${quoted(topic.name)}`)} />
    </>
  );
}

function TopicSettings({ topic }: { topic: Described }) {
  const command = useCommand();
  return (
    <>
      {Array.isArray(topic.settings) ? <SettingsTable settings={topic.settings} /> : <Waiting error={topic.settings.error} />}
      <Command of={command(`configs --describe --topic ${quoted(topic.name)}`)} />
    </>
  );
}
