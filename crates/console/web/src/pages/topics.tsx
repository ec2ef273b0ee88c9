import { useData } from "../api";
import { ago, bytes, count, many, matches } from "../format";
import { parameter, to } from "../router";
import { Badge, Card, Command, Filter, Header, Problem, Search, Table, Waiting, useCommand, useSession } from "../ui";
import { NoneVisible } from "./identity";
import { DeletedTopics } from "./deleted";
import { Labels, type Summary, TopicLink } from "./kind";
import { CreateTopic } from "./topic_changes";

interface Listed {
  name: string;
  isInternal: boolean;
  kind: Summary | null;
  partitions: number;
  replicas: number | null;
  leaderless: number;
  /** The partitions whose leader does not respond. */
  silent: number;
  underReplicated: number;
  size: number | null;
  lastWrite: number | null;
  /** Known only while the page looks for empty topics. */
  isEmpty: boolean | null;
  /** For how long it is certain to have had no reader or writer, and for how long none is known. */
  unusedMs: number | null;
  idleMs: number | null;
}

/** The periods for unused topics: as the command spells them, in words, and in hours. */
const UNUSED = [
  ["1h", "an hour", 1],
  ["1d", "a day", 24],
  ["7d", "a week", 7 * 24],
  ["30d", "30 days", 30 * 24],
] as const;

const STATES: [string, string, (topic: Listed) => boolean][] = [
  ["", "Any state", () => true],
  ["leaderless", "Without a leader", (topic) => topic.leaderless > 0],
  ["under-replicated", "Under-replicated", (topic) => topic.underReplicated > 0],
  ["empty", "Without records", (topic) => topic.isEmpty ?? topic.size === 0],
  ...UNUSED.map(([id, words, hours]): (typeof STATES)[0] => [`unused-${id}`, `Unused for ${words}`, (topic) => (topic.unusedMs ?? 0) >= hours * 3_600_000]),
];

export function Topics() {
  const [state] = parameter("state");
  const { data, error } = useData<{ topics: Listed[]; unknown: string[] }>(state === "empty" ? "/api/topics?offsets=1" : "/api/topics");
  const [search, setSearch] = parameter("search");
  const [showsInternal, setShowsInternal] = parameter("internal");
  const session = useSession();
  const command = useCommand();
  const all = data?.topics.filter((topic) => showsInternal || !topic.isInternal) ?? [];
  const rows = all.filter((topic) => matches(search, topic.name) && (STATES.find(([id]) => id === state)?.[2](topic) ?? true));
  const [period, , hours] = UNUSED.find(([id]) => state === `unused-${id}`) ?? [];
  const doubtful = all.filter((topic) => hours && (topic.unusedMs ?? 0) < hours * 3_600_000 && (topic.idleMs ?? Infinity) >= hours * 3_600_000);
  return (
    <>
      <Header title="Topics">
        <label class="check">
          <input type="checkbox" checked={!!showsInternal} onChange={(event) => setShowsInternal(event.currentTarget.checked ? "1" : "")} /> Internal
        </label>
        <Filter name="state" label="Filter by state" all={STATES.map(([id, name]) => [id, name])} />
        <Search value={search} placeholder="Search topics" onInput={setSearch} />
        <a class="link" href="/search">
          Search records
        </a>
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
          {data.unknown.map((why) => (
            <Problem>{why}</Problem>
          ))}
          {doubtful.length > 0 && (
            <Problem>
              {many(doubtful.length, "more topic")} may be unused: {doubtful.slice(0, 10).map((topic) => topic.name).join(", ")}
              {doubtful.length > 10 && ", …"}. A broker knows the clients of a topic only since it started or got its replica.
            </Problem>
          )}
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
                  sort: (topic) => (topic.leaderless + topic.silent) * 1e6 + topic.underReplicated,
                  cell: (topic) =>
                    topic.leaderless ? (
                      <Badge tone="bad">{many(topic.leaderless, "partition")} without a leader</Badge>
                    ) : topic.silent ? (
                      <Badge tone="warn">unknown</Badge>
                    ) : topic.underReplicated ? (
                      <Badge tone="warn">{topic.underReplicated} under-replicated</Badge>
                    ) : (
                      <Badge tone="good">available</Badge>
                    ),
                },
                { name: "Partitions", right: true, wide: true, sort: (topic) => topic.partitions, cell: (topic) => count(topic.partitions) },
                { name: "Replicas", right: true, wide: true, sort: (topic) => topic.replicas ?? 0, cell: (topic) => topic.replicas },
                { name: "Size", right: true, sort: (topic) => topic.size ?? 0, value: (topic) => topic.size, cell: (topic) => <span class="unbroken">{bytes(topic.size)}</span> },
                {
                  name: "Last write",
                  right: true,
                  wide: true,
                  sort: (topic) => topic.lastWrite ?? 0,
                  value: ({ lastWrite }) => (lastWrite == null ? null : new Date(lastWrite).toJSON()),
                  cell: ({ lastWrite }) => (lastWrite == null ? "–" : ago(lastWrite)),
                },
              ]}
            />
          </Card>
          <Command of={command(period ? `topic list --unused ${period}` : "topic list")} />
        </>
      )}
      <DeletedTopics />
    </>
  );
}
