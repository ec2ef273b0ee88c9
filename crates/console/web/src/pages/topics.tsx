import { useData } from "../api";
import { bytes, count, many, matches } from "../format";
import { parameter, to } from "../router";
import { Badge, Card, Command, Filter, Header, Search, Table, Waiting, useCommand, useSession } from "../ui";
import { NoneVisible } from "./identity";
import { Labels, type Summary, TopicLink } from "./kind";
import { CreateTopic } from "./topic_changes";

interface Listed {
  name: string;
  isInternal: boolean;
  kind: Summary | null;
  partitions: number;
  replicas: number | null;
  leaderless: number;
  underReplicated: number;
  size: number | null;
}

const STATES: [string, string, (topic: Listed) => boolean][] = [
  ["", "Any state", () => true],
  ["leaderless", "Without a leader", (topic) => topic.leaderless > 0],
  ["under-replicated", "Under-replicated", (topic) => topic.underReplicated > 0],
  ["empty", "Without records", (topic) => topic.size === 0],
];

export function Topics() {
  const { data, error } = useData<{ topics: Listed[] }>("/api/topics");
  const [search, setSearch] = parameter("search");
  const [showsInternal, setShowsInternal] = parameter("internal");
  const [state] = parameter("state");
  const session = useSession();
  const command = useCommand();
  const all = data?.topics.filter((topic) => showsInternal || !topic.isInternal) ?? [];
  const rows = all.filter((topic) => matches(search, topic.name) && (STATES.find(([id]) => id === state)?.[2](topic) ?? true));
  return (
    <>
      <Header title="Topics">
        <label class="check">
          <input type="checkbox" checked={!!showsInternal} onChange={(event) => setShowsInternal(event.currentTarget.checked ? "1" : "")} /> Internal
        </label>
        <Filter name="state" label="Filter by state" all={STATES.map(([id, name]) => [id, name])} />
        <Search value={search} placeholder="Search topics" onInput={setSearch} />
        {session.allowsChanges && <CreateTopic />}
      </Header>
      {!data ? (
        <Waiting error={error} />
      ) : all.length === 0 ? (
        <NoneVisible what="topics">
          <Command of={command("topic create orders")}>Create one:</Command>
        </NoneVisible>
      ) : (
        <>
          <Card>
            <Table
              rows={rows}
              id={(topic) => topic.name}
              columns={[
                {
                  name: "Topic",
                  sort: (topic) => topic.name,
                  cell: (topic) => (
                    <a class="name" href={to("topics", topic.name)}>
                      {topic.name}
                    </a>
                  ),
                },
                {
                  name: "Kind",
                  sort: (topic) => topic.kind?.labels.join() ?? "",
                  value: (topic) => topic.kind?.labels.join(", ") || null,
                  cell: ({ kind }) =>
                    kind && (
                      <span class="sentence">
                        <Labels kind={kind} />
                        {kind.source && <small class="dim">of <TopicLink name={kind.source} /></small>}
                      </span>
                    ),
                },
                {
                  name: "State",
                  sort: (topic) => topic.leaderless * 1e6 + topic.underReplicated,
                  cell: (topic) =>
                    topic.leaderless ? (
                      <Badge tone="bad">{many(topic.leaderless, "partition")} without a leader</Badge>
                    ) : topic.underReplicated ? (
                      <Badge tone="warn">{topic.underReplicated} under-replicated</Badge>
                    ) : (
                      <Badge tone="good">available</Badge>
                    ),
                },
                { name: "Partitions", right: true, wide: true, sort: (topic) => topic.partitions, cell: (topic) => count(topic.partitions) },
                { name: "Replicas", right: true, wide: true, sort: (topic) => topic.replicas ?? 0, cell: (topic) => topic.replicas },
                { name: "Size", right: true, sort: (topic) => topic.size ?? 0, value: (topic) => topic.size, cell: (topic) => <span class="unbroken">{bytes(topic.size)}</span> },
              ]}
            />
          </Card>
          <Command of={command("topic list")} />
        </>
      )}
    </>
  );
}
