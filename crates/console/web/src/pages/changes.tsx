// Who changed what and when, with the commands that reverse it.
import { useData } from "../api";
import { matches, moment } from "../format";
import { parameter } from "../router";
import { Card, Command, Empty, Header, Problem, Search, Table, Waiting, quoted, useCommand } from "../ui";

interface Entry {
  author: { user: string; address: string; time_ms: number };
  change: { kind: string; text: string; undo: string[][] };
}

export function Changes() {
  const { data, error } = useData<{ entries: Entry[]; isRecorded: boolean; kept: number }>("/api/changes");
  const [search, setSearch] = parameter("search");
  const command = useCommand();
  const all = data?.entries.map((entry, number) => ({ ...entry.author, ...entry.change, number })).toReversed();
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
                { name: "Time", wide: true, sort: (row) => row.number, value: (row) => new Date(row.time_ms).toJSON(), cell: (row) => moment(row.time_ms) },
                { name: "User", sort: (row) => row.user, cell: (row) => <span class="sentence author" title={row.address}>{row.user}</span> },
                {
                  name: "Change",
                  value: (row) => row.text,
                  cell: (row) => (
                    <div class="change">
                      {row.text}
                      {row.undo.length > 0 && (
                        <details>
                          <summary class="dim">Undo</summary>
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
