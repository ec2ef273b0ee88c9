// Who changed what and when, with the commands that reverse it.
import { useData } from "../api";
import { Action } from "../form";
import { matches, moment } from "../format";
import type { Operation } from "../plan";
import { parameter } from "../router";
import { Card, Command, Empty, Header, Problem, Search, Table, Waiting, quoted, useCommand, useSession } from "../ui";

interface Entry {
  author: { user: string; address: string; time_ms: number };
  change: { kind: string; text: string; undo: string[][] };
  /** What the undo commands do, if the console can do it. */
  operation: Operation | null;
}

export function Changes() {
  const { data, error, reload } = useData<{ entries: Entry[]; isRecorded: boolean; kept: number }>("/api/changes");
  const [search, setSearch] = parameter("search");
  const command = useCommand();
  const { allowsChanges } = useSession();
  const all = data?.entries.map((entry, number) => ({ ...entry.author, ...entry.change, operation: entry.operation, number })).toReversed();
  const rows = all?.filter((row) => matches(search, `${row.user} ${row.text}`));
  return (
    <>
      <Header title="Changes">
        <Search placeholder="Search changes" value={search} onInput={setSearch} />
      </Header>
      {data?.isRecorded === false && <Problem>Changes may be missing, because a node runs Apache Kafka or an earlier release of Kalda.</Problem>}
      {!rows ? (
        <Waiting error={error} />
      ) : (
        <Card title="Latest changes" extra={<small class="dim">up to {data!.kept} of each kind</small>}>
          {rows.length === 0 ? (
            <Empty title="No change was found" />
          ) : (
            <Table
              rows={rows}
              id={(row) => `${row.time_ms} ${row.number}`}
              columns={[
                { name: "Time", sort: (row) => row.number, value: (row) => new Date(row.time_ms).toJSON(), cell: (row) => <span class="sentence">{moment(row.time_ms)}</span> },
                { name: "User", wide: true, sort: (row) => row.user, cell: (row) => <span class="sentence author" title={row.address}>{row.user}</span> },
                {
                  name: "Change",
                  value: (row) => row.text,
                  cell: (row) => (
                    <div class="change">
                      <div>{row.text}</div>
                      <small class="dim narrow-only">{row.user}</small>
                      {row.operation && allowsChanges && (
                        <Action
                          title="Undo this change"
                          label="Undo"
                          kind="plain"
                          verb="Undo"
                          isPlannedAtOnce
                          operation={() => row.operation!}
                          onDone={reload}
                          command={() => row.undo.slice(0, 3).map((words) => words.map(quoted).join(" "))}
                        />
                      )}
                      {row.undo.length > 0 && (
                        <details>
                          <summary class="dim">Undo commands</summary>
                          {row.undo.map((words) => (
                            <Command of={command(words.map(quoted).join(" "))} />
                          ))}
                        </details>
                      )}
                    </div>
                  ),
                },
              ]}
            />
          )}
        </Card>
      )}
      <Command of={command("changes")} />
    </>
  );
}
