import { useState } from "preact/hooks";
import { post, useData } from "../api";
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
            data.hasAllCoordinators && <Empty title="No transaction is open" />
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

/** Looks at every partition, so only on request. */
function HangingOnes() {
  const [isWanted, setWanted] = useState(false);
  const { data, error, reload } = useData<{ hanging: Hanging[]; gaps: string[] }>(isWanted ? "/api/transactions?hanging=1" : null, 0);
  const [failure, setFailure] = useState<string>();
  const session = useSession();
  const command = useCommand();
  // After the first click of a double click, another row can be under the pointer.
  const abort = (click: MouseEvent, it: Hanging) => {
    if (click.detail > 1) return;
    setFailure(undefined);
    post("/api/transactions/abort", it).then(reload, (error: Error) => setFailure(error.message));
  };
  const why = "A hanging transaction stops consumers with isolation.level=read_committed, and no coordinator will end it.";
  return (
    <Card title="Hanging transactions">
      {!isWanted ? (
        <Empty title={why}>
          <button type="button" onClick={() => setWanted(true)}>
            Search all partitions
          </button>
        </Empty>
      ) : !data ? (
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
                name: "",
                cell: (it) => (
                  <button type="button" disabled={!session.allowsChanges} onClick={(click) => abort(click, it)}>
                    Abort
                  </button>
                ),
              },
            ]}
          />
          {data.hanging.slice(0, 1).map((it) => (
            <Command of={command(`transactions abort --topic ${quoted(it.topic)} --partition ${it.partition} --start-offset ${it.startOffset}`)} />
          ))}
        </>
      )}
      {data?.gaps.map((gap) => (
        <Problem>Not searched: {gap}.</Problem>
      ))}
      {failure && <Problem>{failure}</Problem>}
    </Card>
  );
}
