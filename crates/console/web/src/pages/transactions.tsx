import { useData } from "../api";
import { Action } from "../form";
import { count, duration, many } from "../format";
import { Badge, Card, Command, Empty, Header, Problem, Table, Waiting, quoted, useCommand, useSession } from "../ui";

interface Open {
  id: string;
  producerId: number;
  state: string;
  start: number | null;
  timeoutMs: number;
  partitions: string[];
}
interface Hanging {
  topic: string;
  partition: number;
  producerId: number;
  producerEpoch: number;
  coordinatorEpoch: number;
  startOffset: number;
  ageMs: number;
}

export function Transactions() {
  const { data, error } = useData<{ open: Open[]; more: number; all: number; hasAllCoordinators: boolean }>("/api/transactions");
  const command = useCommand();
  return (
    <>
      <Header title="Transactions" />
      <HangingOnes />
      {!data ? (
        <Waiting error={error} />
      ) : (
        <Card title="Open transactions" extra={<small class="dim">of {many(data.all, "transactional id")}</small>}>
          {!data.hasAllCoordinators && <Problem>Transactions may be missing: partitions of __transaction_state have no leader.</Problem>}
          {data.more > 0 && <Problem>{count(data.more)} more are open. The command below lists all.</Problem>}
          {data.open.length === 0 ? (
            data.hasAllCoordinators && <Empty title="No coordinator knows an open transaction" />
          ) : (
            <Table
              rows={data.open}
              id={(it) => it.id}
              columns={[
                { name: "Transactional id", sort: (it) => it.id, cell: (it) => <strong>{it.id}</strong> },
                { name: "State", cell: (it) => <Badge tone="info">{it.state}</Badge> },
                { name: "Open for", right: true, sort: (it) => -(it.start ?? 0), cell: (it) => (it.start ? duration(Date.now() - it.start) : "–") },
                { name: "Ends after", right: true, wide: true, cell: (it) => duration(it.timeoutMs) },
                { name: "Partitions", wide: true, cell: (it) => it.partitions.slice(0, 5).join(", ") },
              ]}
            />
          )}
        </Card>
      )}
      <Command of={command("transactions list")} />
    </>
  );
}

/** The search looks at every partition, so it is rare. */
function useHanging() {
  return useData<{ hanging: Hanging[]; gaps: string[] }>("/api/transactions?hanging=1", 120);
}

/** For the page of the cluster. */
export function HangingNotice() {
  const hanging = useHanging().data?.hanging.length;
  if (!hanging) return null;
  return (
    <Problem>
      {many(hanging, "hanging transaction")}: consumers of committed records wait. <a href="/transactions">Show them</a>
    </Problem>
  );
}

function HangingOnes() {
  const { data, error, reload } = useHanging();
  const session = useSession();
  const command = useCommand();
  const line = (it: Hanging) => `transactions abort --topic ${quoted(it.topic)} --partition ${it.partition} --start-offset ${it.startOffset}`;
  return (
    <Card title="Hanging transactions">
      {!data ? (
        <Waiting error={error} />
      ) : data.hanging.length === 0 ? (
        <Empty title={data.gaps.length ? "The search is incomplete" : "No transaction hangs"}>
          <button type="button" onClick={reload}>
            Search again
          </button>
        </Empty>
      ) : (
        <>
          <Table
            rows={data.hanging}
            id={(it) => `${it.topic}-${it.partition}-${it.producerId}`}
            columns={[
              { name: "Partition", cell: (it) => <strong>{`${it.topic}-${it.partition}`}</strong> },
              { name: "Producer", right: true, cell: (it) => it.producerId },
              { name: "Since offset", right: true, cell: (it) => count(it.startOffset) },
              { name: "Open for", right: true, cell: (it) => duration(it.ageMs) },
              {
                name: "Actions",
                cell: (it) =>
                  session.allowsChanges && (
                    <Action
                      title={`Abort the transaction in ${it.topic}-${it.partition}`}
                      label="Abort"
                      verb="Abort"
                      isDangerous
                      isPlannedAtOnce
                      operation={() => ({ kind: "abort", topic: { name: it.topic }, partition: it.partition, startOffset: it.startOffset })}
                      onDone={reload}
                      command={() => line(it)}
                    />
                  ),
              },
            ]}
          />
          {data.hanging.slice(0, 1).map((it) => (
            <Command of={command(line(it))} />
          ))}
        </>
      )}
      {data?.gaps.map((gap) => (
        <Problem>Not searched: {gap}.</Problem>
      ))}
    </Card>
  );
}
