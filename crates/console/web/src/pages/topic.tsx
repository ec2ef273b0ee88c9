import { useEffect, useState } from "preact/hooks";
import { path, useData } from "../api";
import { History } from "../chart";
import { openDialog } from "../dialog";
import { brief, bytes, count, many } from "../format";
import { setQuery } from "../router";
import { Badge, Card, type Column, Command, Header, Problem, Table, Tabs, Waiting, quoted, useCommand, useSession } from "../ui";
import { GroupFilters, GroupList } from "./groups";
import { type Change, type Kind, KindContext, Labels, Relations } from "./kind";
import { Produce } from "./produce";
import { Records } from "./records";
import { type Setting, SettingsTable } from "./settings";
import { AddPartitions, ChangeSetting, DeleteTopic, EmptyTopic } from "./topic_changes";
import { Events } from "./events";
import { Usage } from "./usage";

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

/** The operation of the ACLs that a change needs. */
const OPERATIONS: Record<Change, string> = { produce: "WRITE", grow: "ALTER", empty: "DELETE", delete: "DELETE" };

export function Topic({ name, query }: { name: string; query: URLSearchParams }) {
  const described = useData<Described>(path("topics", name));
  // The node reads the settings of all topics for it.
  const loadedKind = useData<Kind>(path("topics", name, "kind"), 30);
  const [{ data, error }, kind] = [described, loadedKind.data];
  const [changes, setChanges] = useState(0);
  const reload = () => {
    setChanges((changes) => changes + 1);
    [described, loadedKind].forEach((it) => it.reload());
  };
  // Another topic can have this name by now.
  const [firstId, setFirstId] = useState(data?.id);
  useEffect(() => {
    if (firstId && data) loadedKind.reload();
    setFirstId(firstId ?? data?.id);
  }, [data?.id]);
  const [done, setDone] = useState<string>();
  const session = useSession();
  const tab = query.get("tab") ?? "records";
  useEffect(() => setDone(undefined), [tab]);
  const may = (operation: string) => session.allowsChanges && data?.allowed.includes(operation);
  const takes = (change: Change) => may(OPERATIONS[change]) && kind && !kind.obstacles[change];
  const obstacle = (change: Change, what: string) =>
    may(OPERATIONS[change]) &&
    kind?.obstacles[change] && (
      <p class="dim">
        You cannot {what}: {kind.obstacles[change]}.
      </p>
    );
  const emptied = () => {
    setDone("The topic was emptied. The newest segment of each partition stays on the disk until another one follows it.");
    reload();
  };
  return (
    <KindContext.Provider value={kind}>
      <Header title={name} up={["Topics", "/topics"]}>
        {tab === "groups" && <GroupFilters />}
        {data && tab === "partitions" && takes("grow") && <AddPartitions topic={data} onDone={reload} />}
        {data && tab === "settings" && may("ALTER_CONFIGS") && <ChangeSetting topic={data} onDone={reload} />}
        {data && tab === "settings" && takes("empty") && <EmptyTopic topic={data} onDone={emptied} />}
        {data && tab === "settings" && takes("delete") && <DeleteTopic topic={data} />}
        {tab !== "groups" && takes("produce") && (
          <button type="button" class="main" onClick={() => openDialog((close) => <Produce to={data!} onSent={reload} onClose={close} />)}>
            Produce a record
          </button>
        )}
      </Header>
      {!data ? (
        <Waiting error={error} />
      ) : (
        <>
          <Facts topic={data} kind={kind} />
          <Trouble topic={data} />
          {kind ? <Relations kind={kind} /> : loadedKind.error && <Problem>The kind of this topic is unknown: {loadedKind.error}</Problem>}
          {done && (
            <p class="done" role="status">
              {done}
            </p>
          )}
          <Tabs
            all={[
              ["records", "Records"],
              ["groups", "Groups"],
              ["usage", "Usage"],
              ["events", "Events"],
              ["partitions", "Partitions"],
              ["settings", "Settings"],
            ]}
            current={tab}
            onPick={(tab) => setQuery({ tab: tab === "records" ? undefined : tab }, "push")}
          />
          {tab === "records" && <Records key={data.id} of={data} changes={changes} query={query} />}
          {tab === "usage" && <Usage key={data.id} topic={name} mayRead={data.allowed.includes("READ")} />}
          {tab === "partitions" && (
            <>
              {/* The brokers count the traffic of a view for its source. */}
              {!kind?.source && (
                <History of={`topic=${encodeURIComponent(name)}`} charts={(history) => [["Records written", history.records, (value) => `${brief(value)}/s`]]} />
              )}
              <Partitions topic={data} />
              {obstacle("grow", "add partitions")}
            </>
          )}
          {tab === "events" && <Events key={data.id} of={`topic=${encodeURIComponent(name)}`} />}
          {tab === "groups" && <GroupList topic={name} />}
          {tab === "settings" && [<TopicSettings topic={data} />, obstacle("empty", "empty this topic"), obstacle("delete", "delete this topic")]}
        </>
      )}
    </KindContext.Provider>
  );
}

/** What makes every tab incomplete. */
function Trouble({ topic }: { topic: Described }) {
  const named = (all: Partition[]) => `${all.length === 1 ? "partition" : "partitions"} ${all.slice(0, 10).map((one) => one.partition).join(", ")}${all.length > 10 ? ", …" : ""}`;
  const leaderless = topic.partitions.filter((one) => one.leader == null);
  const silent = topic.partitions.filter((one) => one.leader != null && one.end == null);
  return (
    <>
      {leaderless.length > 0 && <Problem>There is no leader for {named(leaderless)}.</Problem>}
      {silent.length > 0 && <Problem>The leader of {named(silent)} does not respond.</Problem>}
    </>
  );
}

function Facts({ topic, kind }: { topic: Described; kind?: Kind }) {
  const sum = (of: (partition: Partition) => number | null | undefined) => topic.partitions.reduce((sum, it) => sum + (of(it) ?? 0), 0);
  const records = many(sum((it) => (it.end ?? 0) - (it.start ?? 0)), "record");
  const isSparse = !kind?.isKnown || kind.labels.includes("compacted");
  const isPartlyLocal = isTiered(topic) || kind?.labels.includes("diskless");
  const facts = [
    many(topic.partitions.length, "partition"),
    // The offsets of a filtered view also count the records that it hides.
    kind && !kind.filter && (topic.partitions.every((it) => it.start != null && it.end != null) ? `${isSparse ? "up to" : "about"} ${records}` : "number of records unknown"),
    topic.partitions.every((it) => it.size != null) && bytes(sum((it) => it.size)) + (isPartlyLocal ? " local" : ""),
    topic.partitions.every((it) => it.tier) && `${bytes(sum((it) => it.tier?.size))} tiered`,
  ];
  return (
    <p class="facts">
      {kind && <Labels kind={kind} />}
      {facts.filter(Boolean).join(" · ")}
    </p>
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
      <Command of={command(`topic describe ${quoted(topic.name)}`)} />
    </>
  );
}

function TopicSettings({ topic }: { topic: Described }) {
  const command = useCommand();
  return (
    <>
      {Array.isArray(topic.settings) ? <SettingsTable settings={topic.settings} /> : <Waiting error={topic.settings.error} />}
      <Command of={command(`topic describe ${quoted(topic.name)}`)} />
    </>
  );
}
