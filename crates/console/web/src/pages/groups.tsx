import { useState } from "preact/hooks";
import { useData } from "../api";
import { count, matches } from "../format";
import { parameter, to } from "../router";
import { Badge, Card, Command, Empty, Filter, Header, Problem, Search, Table, type Tone, Waiting, useCommand } from "../ui";
import { NoneVisible } from "./identity";

type At = { topic: string; partition: number; offset: number };

export interface Lagging {
  /** False for the groups of Kafka Connect, for example. */
  hasLag: boolean;
  /** Null while a part of it is unknown. */
  lag: number | null;
  lagAtLeast: number;
  whyUnknown: string | null;
}

interface Listed extends Lagging {
  id: string;
  state: string;
  type: string;
  members: number | null;
  /** Its position in the partition where it is furthest behind. */
  worst: At | null;
  /** The failed records of a queue. */
  failed: number | null;
}

export type GroupType = "consumer" | "share" | "streams";

export function State({ state }: { state: string }) {
  const tone: Tone = state === "Stable" ? "good" : state === "Empty" ? "quiet" : "warn";
  return <Badge tone={tone}>{state || "unknown"}</Badge>;
}

/** The address of the records from an offset on, with the first one open. */
export function recordAt({ topic, partition, offset }: At): string {
  return `${to("topics", topic)}?partition=${partition}&from=offset&at=${offset}&open=1`;
}

function Lag({ group }: { group: Lagging }) {
  if (!group.hasLag || group.lag != null) return <>{count(group.lag)}</>;
  return (
    <span title={group.whyUnknown ?? "The group has neither offsets nor partitions."}>
      {group.lagAtLeast > 0 && `at least ${count(group.lagAtLeast)} `}
      <Badge tone={group.whyUnknown ? "warn" : "quiet"}>unknown</Badge>
    </span>
  );
}

const STATES = Object.entries({ "": "Any state", Stable: "Stable", Empty: "Empty", other: "Rebalancing" });
const LAGS = [["", "Any lag"], ["0", "Up to date"], ...[1, 1000, 100_000].map((least) => [String(least), `${count(least)} or more behind`])];

export function Groups() {
  return (
    <>
      <Header title="Groups">
        <GroupFilters />
      </Header>
      <GroupList />
    </>
  );
}

export function GroupFilters() {
  const [search, setSearch] = parameter("search");
  return (
    <>
      <Filter name="state" label="Filter by state" all={STATES} />
      <Filter name="lag" label="Filter by lag" all={LAGS} />
      <Search value={search} placeholder="Search groups" onInput={setSearch} />
    </>
  );
}

function filtered(groups: Listed[]): Listed[] {
  const [[search], [state], [lag]] = [parameter("search"), parameter("state"), parameter("lag")];
  const hasState = (group: Listed) => (state === "other" ? !["Stable", "Empty", "Dead"].includes(group.state) : !state || group.state === state);
  const hasLag = (group: Listed) => (lag === "0" ? group.lag === 0 : group.whyUnknown != null || group.lagAtLeast >= Number(lag));
  return groups.filter((group) => matches(search, group.id) && hasState(group) && hasLag(group));
}

/** All groups, or those of a topic with their lag in it. */
export function GroupList({ topic = "" }: { topic?: string }) {
  // The browser searches, unless there are more groups than the node computes lags for.
  const [isHuge, setHuge] = useState(false);
  const search = isHuge ? parameter("search")[0] : "";
  const { data, error } = useData<{ groups: Listed[]; gaps: string[]; isLagComplete: boolean }>(`/api/groups?${new URLSearchParams({ topic, search })}`);
  const command = useCommand();
  if (!data) return <Waiting error={error} />;
  if (!data.isLagComplete && !isHuge) setHuge(true);
  if (!data.groups.length && !data.gaps.length && !isHuge) {
    const hint = "A consumer with a group.id creates one.";
    return topic ? <Empty title="No group that you may see has offsets in this topic">{hint}</Empty> : <NoneVisible what="groups">{hint}</NoneVisible>;
  }
  return (
    <>
      {data.gaps.length > 0 && <Problem>Groups may be missing: {data.gaps.join("; ")}.</Problem>}
      {!data.isLagComplete && <p class="dim">There are too many groups to list all. Search for a part of the name.</p>}
      <Card>
        <Table
          rows={filtered(data.groups)}
          id={(group) => group.id}
          columns={[
            {
              name: "Group",
              sort: (group) => group.id,
              cell: (group) => (
                <a class="name" style="white-space: normal; overflow-wrap: anywhere" href={to("groups", group.id)}>
                  {group.id}
                </a>
              ),
            },
            { name: "State", sort: (group) => group.state, cell: (group) => <State state={group.state} /> },
            { name: "Protocol", wide: true, sort: (group) => group.type, cell: (group) => group.type },
            {
              name: "Furthest behind at",
              wide: true,
              cell: ({ worst }) => (worst ? <a class="link" href={recordAt(worst)}>{`${worst.topic} ${worst.partition}:${worst.offset}`}</a> : "–"),
            },
            { name: "Members", right: true, wide: true, sort: (group) => group.members ?? -1, cell: (group) => count(group.members) },
            {
              name: "Records behind",
              right: true,
              // An unknown lag may be the largest.
              sort: (group) => (group.whyUnknown ? Number.MAX_SAFE_INTEGER : (group.lag ?? -1)),
              value: (group) => group.lag,
              cell: (group) => (
                <>
                  {!!group.failed && <Badge tone="warn">{count(group.failed)} failed</Badge>} <Lag group={group} />
                </>
              ),
            },
          ]}
        />
      </Card>
      <Command of={command("group list")} />
    </>
  );
}
