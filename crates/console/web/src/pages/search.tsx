// Searches several topics at once, and merges their records by time. The address contains the whole search.
import { useEffect, useState } from "preact/hooks";
import { time } from "../format";
import { setQuery } from "../router";
import { Card, Command, Empty, Header, Problem, Table, quoted, useCommand } from "../ui";
import { preview } from "./data";
import { recordAt } from "./groups";
import { type Search, useRecords } from "./reading";
import { HELP, MISSING_MAX, Status } from "./records";

export function SearchTopics({ query }: { query: URLSearchParams }) {
  const [topics, q, key] = ["topics", "q", "key"].map((name) => query.get(name) ?? "") as [string, string, string];
  const [typed, setTyped] = useState({ topics, q, key });
  // Back and Forward change the search, too.
  useEffect(() => setTyped({ topics, q, key }), [topics, q, key]);
  const [turn, setTurn] = useState(0);
  const submit = (event: Event) => {
    event.preventDefault();
    setQuery(typed, "push");
    setTurn(turn + 1);
  };
  const field = (name: keyof typeof typed) => ({
    type: "search" as const,
    value: typed[name],
    spellcheck: false,
    onInput: (event: Event) => setTyped({ ...typed, [name]: (event.currentTarget as HTMLInputElement).value }),
  });
  return (
    <>
      <Header title="Search" up={["Topics", "/topics"]} />
      <form class="toolbar" onSubmit={submit}>
        <input {...field("topics")} required aria-label="Topics" placeholder="orders, shop.*" />
        <input {...field("q")} class="query" data-search aria-label="Search records" placeholder={HELP} />
        <input {...field("key")} aria-label="Exact key" placeholder="Exact key" />
        <button class="main">Search</button>
      </form>
      {topics ? (
        <Results topics={topics} turn={turn} search={{ q, key, from: "newest", at: "", partition: "", limit: query.get("limit") ?? "50", live: "" }} />
      ) : (
        <Empty title="Name the topics. A star at the end of a name makes it a prefix." />
      )}
    </>
  );
}

function Results({ topics, search, turn }: { topics: string; search: Search; turn: number }) {
  const progress = useRecords(`/api/search?${new URLSearchParams({ topics, ...search })}`, false, turn);
  const { records, error, isBusy, stop } = progress;
  const command = useCommand();
  const names = topics.split(/[, ]+/).filter(Boolean);
  const prefixed = names.some((name) => name.endsWith("*")) ? " --prefixed" : "";
  const terms = `${search.q && ` --match=${quoted(search.q)}`}${search.key && ` --key ${quoted(search.key)}`}`;
  return (
    <>
      {error && <Problem>{error}</Problem>}
      {progress.missing.slice(0, MISSING_MAX).map((why) => (
        <Problem>Records are missing: {why}.</Problem>
      ))}
      <Card>
        <div class="found">
          <Status search={search} progress={progress} shown={records.length} isBusy={isBusy} onStop={stop} />
        </div>
        {records.length > 0 && (
          <Table
            rows={records}
            id={(record) => `${record.topic} ${record.partition}:${record.offset}`}
            columns={[
              { name: "Time", value: (record) => new Date(record.timestamp).toJSON(), cell: (record) => time(record.timestamp) },
              { name: "Record", cell: (record) => <a class="link" href={recordAt(record)}>{`${record.topic} ${record.partition}:${record.offset}`}</a> },
              { name: "Key", wide: true, cell: (record) => <span class="mono sentence">{preview(record.key)}</span> },
              { name: "Value", cell: (record) => <span class="mono sentence">{preview(record.value)}</span> },
            ]}
          />
        )}
        {!records.length && progress.end === "complete" && <Empty title="No record matches" />}
      </Card>
      <Command of={command(`consume ${quoted(names.join().replaceAll("*", ""))}${prefixed}${terms} -e`)} />
    </>
  );
}
