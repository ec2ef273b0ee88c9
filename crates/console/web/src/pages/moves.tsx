import { useRef } from "preact/hooks";
import { useData } from "../api";
import { bytes, duration } from "../format";
import { Card, Command, Empty, Header, Meter, Table, Waiting, useCommand } from "../ui";
import { type Balance, Plan, partitionName as name } from "./balance";

interface Move {
  topic: string;
  partition: number;
  adding: number[];
  removing: number[];
  copied: number;
  total: number;
}

export function Moves() {
  const { data, error } = useData<{ moves: Move[] }>("/api/moves", 2);
  const started = useRef(new Map<string, { at: number; copied: number }>());
  const command = useCommand();
  const balance = useData<Balance | null>("/api/balance").data;
  const reasons = new Map([...(balance?.planned ?? []), ...(balance?.moving ?? [])].map((move) => [name(move), move.reason]));
  /** From the speed since the page was opened. */
  const left = (move: Move) => {
    const first = started.current.get(name(move));
    if (!first) {
      started.current.set(name(move), { at: Date.now(), copied: move.copied });
      return "–";
    }
    const speed = (move.copied - first.copied) / (Date.now() - first.at);
    return speed > 0 ? duration(Math.max(0, move.total - move.copied) / speed) : "–";
  };
  return (
    <>
      <Header title="Moves" />
      {!data ? (
        <Waiting error={error} />
      ) : data.moves.length === 0 ? (
        <Empty title="No partition is moving">Partitions move between brokers when the cluster balances itself, or when a command reassigns them.</Empty>
      ) : (
        <Card>
          <Table
            rows={data.moves}
            id={name}
            columns={[
              { name: "Partition", sort: name, cell: (move) => <strong>{name(move)}</strong> },
              { name: "From", wide: true, cell: (move) => move.removing.join(", ") || "–" },
              { name: "To", cell: (move) => move.adding.join(", ") || "–" },
              {
                name: "Copied",
                cell: (move) => (
                  <span class="disk">
                    <Meter name="Copied" part={move.total ? move.copied / move.total : 1} tone="info" />
                    <small>
                      {bytes(move.copied)} of {bytes(move.total)}
                    </small>
                  </span>
                ),
              },
              { name: "Why", cell: (move) => reasons.get(name(move)) ?? (balance ? "reassigned by a command" : "–") },
              { name: "Time left", right: true, cell: left },
            ]}
          />
        </Card>
      )}
      {balance && <Plan balance={balance} />}
      <Command of={command("partition list --moving")} />
    </>
  );
}
