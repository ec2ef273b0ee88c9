import { useData } from "../api";
import { openDialog } from "../dialog";
import { History } from "../chart";
import { Action } from "../form";
import { brief, count, duration, many } from "../format";
import { go, to } from "../router";
import { Badge, Card, Command, Empty, Header, Meter, Problem, Table, Waiting, quoted, useCommand, useSession } from "../ui";
import { type GroupType, type Lagging, State, recordAt } from "./groups";
import { Events } from "./events";
import { Failed } from "./failed";
import { Reset } from "./reset";

export interface Position {
  topic: string;
  partition: number;
  offset: number | null;
  /** The first unread record that exists. */
  next: number | null;
  end: number | null;
  lag: number | null;
  whyUnknown: string | null;
  member?: string | null;
}
interface Member {
  id: string;
  instance?: string | null;
  client: string;
  host: string;
  partitions: number;
}
export interface Described extends Lagging {
  id: string;
  /** The offsets of a share group are the starts of the unfinished records. */
  type: GroupType;
  state: string;
  assignor: string | null;
  coordinator: number | null;
  members: Member[];
  partitions: Position[];
  /** The operations that the ACLs allow the user. */
  allowed: string[];
}

export function Group({ name }: { name: string }) {
  const { data, error, reload } = useData<Described>(`/api/groups/${encodeURIComponent(name)}`);
  const command = useCommand();
  const isShared = data?.type === "share";
  const mayDelete = useSession().allowsChanges && data?.allowed.includes("DELETE");
  return (
    <>
      <Header title={name} up={["Groups", "/groups"]}>
        {!isShared && data?.allowed.includes("READ") !== false && (
          <button type="button" disabled={!data} onClick={() => openDialog((close) => <Reset first={data!} onMoved={reload} onClose={close} />)}>
            Move offsets
          </button>
        )}
        {data && mayDelete && <DeleteGroup group={data} />}
      </Header>
      {!data ? (
        <>
          <Waiting error={error} />
          {error && <Events of={`group=${encodeURIComponent(name)}`} />}
        </>
      ) : (
        <>
          <p class="facts">
            <State state={data.state} /> {many(data.members.length, "member")} · {behind(data)}
            {data.coordinator != null && ` · coordinated by broker ${data.coordinator}`}
          </p>
          {data.whyUnknown && <Problem>The lag is unknown: {data.whyUnknown}.</Problem>}
          <History
            of={`group=${encodeURIComponent(name)}`}
            charts={(history) => [
              ["Records behind", history.lag, brief],
              ["Time behind", history.age, (value) => duration(value * 1000)],
            ]}
          />
          {isShared && <Failed group={name} mayChange={data.allowed.includes("READ")} />}
          <Positions group={data} />
          <Members group={data} />
          <Events of={`group=${encodeURIComponent(name)}`} />
          <Command of={command(`group describe ${quoted(name)}`)} />
        </>
      )}
    </>
  );
}

function DeleteGroup({ group }: { group: Described }) {
  return (
    <Action
      title="Delete the group"
      verb="Delete"
      isDangerous
      isPlannedAtOnce
      operation={() => ({ kind: "deleteGroups", group: group.id })}
      onDone={() => go("/groups")}
      command={() => `group delete ${quoted(group.id)}`}
    >
      {() => group.type === "streams" && <p>The internal topics of the application stay.</p>}
    </Action>
  );
}

function behind({ lag, lagAtLeast }: Lagging): string {
  if (lag != null) return `${many(lag, "record")} behind`;
  return lagAtLeast > 0 ? `lag unknown, at least ${many(lagAtLeast, "record")}` : "lag unknown";
}

function Positions({ group }: { group: Described }) {
  const most = Math.max(1, ...group.partitions.map((it) => it.lag ?? 0));
  const names = new Map(group.members.map((member) => [member.id, member.client || member.id]));
  if (!group.partitions.length) return <Empty title="The group has neither offsets nor partitions" />;
  return (
    <Card title="Partitions">
      <Table
        rows={group.partitions}
        id={(it) => `${it.topic}-${it.partition}`}
        columns={[
          { name: "Topic", sort: (it) => `${it.topic} ${it.partition}`, cell: (it) => <a href={to("topics", it.topic)}>{it.topic}</a> },
          { name: "Partition", right: true, sort: (it) => it.partition, cell: (it) => it.partition },
          {
            name: "Next to read",
            right: true,
            value: (it) => it.next ?? it.offset,
            cell: (it) => (
              <>
                {it.offset == null && !it.whyUnknown && <small class="dim">{group.type === "share" ? "not started " : "no commit "}</small>}
                {it.lag && it.next != null ? (
                  <a class="link" href={recordAt({ ...it, offset: it.next })} title="Show this record">
                    {count(it.next)}
                  </a>
                ) : (
                  count(it.next ?? it.offset)
                )}
              </>
            ),
          },
          { name: "End", right: true, wide: true, cell: (it) => count(it.end) },
          {
            name: "Records behind",
            right: true,
            sort: (it) => it.lag ?? Number.MAX_SAFE_INTEGER,
            value: (it) => it.lag,
            cell: (it) => (
              <span class="lag">
                {!!it.lag && <Meter name="Records behind" part={it.lag / most} tone="info" />}
                {it.whyUnknown ? <Badge tone="warn">unknown: {it.whyUnknown}</Badge> : <span>{count(it.lag)}</span>}
              </span>
            ),
          },
          { name: "Member", wide: true, cell: (it) => (it.member ? names.get(it.member) : "–") },
        ]}
      />
    </Card>
  );
}

function Members({ group }: { group: Described }) {
  if (!group.members.length) return null;
  return (
    <Card title="Members">
      <Table
        rows={group.members}
        id={(member) => member.id}
        columns={[
          { name: "Client", sort: (member) => member.client, cell: (member) => <strong>{member.client || "–"}</strong> },
          { name: "Address", cell: (member) => member.host },
          { name: "Member", wide: true, cell: (member) => <span class="mono dim">{member.instance ?? member.id}</span> },
          { name: "Partitions", right: true, sort: (member) => member.partitions, cell: (member) => count(member.partitions) },
        ]}
      />
    </Card>
  );
}
