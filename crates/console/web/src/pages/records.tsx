// Search and live view of the records of a topic. The address contains the whole search.
import { useEffect, useState } from "preact/hooks";
import { path } from "../api";
import { Download } from "../download";
import { count, many, time } from "../format";
import { parameter, setQuery } from "../router";
import { Badge, Card, Command, Empty, Problem, quoted, useCommand } from "../ui";
import { fromField, toField } from "../zone";
import { DataView, formatOf, preview, withoutCodes } from "./data";
import { type Found, type Search, useRecords } from "./reading";
import { type Record, allOf, isCut, loadWhole, rowsOf, whyUndecoded } from "./record";
import { Resend, type Source } from "./resend";
import type { Described } from "./topic";

export const MISSING_MAX = 5;
export const HELP = "paid key:customer-17 header:trace~abc $.total>100";

/** `changes` counts what the user has written or deleted on this page. */
export function Records({ of, changes, query }: { of: Described; changes: number; query: URLSearchParams }) {
  const { name: topic, partitions } = of;
  const search = {
    q: query.get("q") ?? "",
    key: query.get("key") ?? "",
    from: query.get("from") ?? "newest",
    at: query.get("at") ?? "",
    partition: query.get("partition") ?? "",
    limit: query.get("limit") ?? "50",
    live: query.get("live") ?? "",
  };
  const [text, setText] = useState(search.q);
  // Back and Forward change the search, too.
  useEffect(() => setText(search.q), [search.q]);
  const [key, setKey] = useState(search.key);
  useEffect(() => setKey(search.key), [search.key]);
  const [turn, setTurn] = useState(0);
  /** Every control starts a search, so none may forget the typed text. */
  const change: typeof setQuery = (changes, how) => setQuery({ q: text, key, open: "", ...changes }, how);
  const progress = useRecords(`${path("topics", topic, "records")}?${new URLSearchParams(search)}`, !!search.live, turn + (search.live ? 0 : changes));
  const { records, error, isBusy, stop } = progress;
  const undecoded = records.map(whyUndecoded).find(Boolean);
  const submit = (event: Event) => {
    event.preventDefault();
    change({}, "push");
    setTurn(turn + 1);
  };
  const isComplete = progress.end === "complete";
  const { q, from, at, partition } = search;
  // A live view saves what it shows.
  const rows = async () =>
    rowsOf(topic, isComplete || search.live ? records : await allOf(topic, new URLSearchParams({ q, key: search.key, from, at, partition })));
  return (
    <>
      <form class="toolbar" onSubmit={submit}>
        <input
          type="search"
          class="query"
          data-search
          aria-label="Search records"
          placeholder={HELP}
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
          spellcheck={false}
        />
        <input
          type="search"
          aria-label="Exact key"
          placeholder="Exact key"
          title="The whole key. An index finds it without reading the topic."
          value={key}
          onInput={(event) => setKey(event.currentTarget.value)}
          spellcheck={false}
        />
        <From search={search} change={change} />
        {partitions.length > 1 && (
          <select aria-label="Partition" value={search.partition} onChange={(event) => change({ partition: event.currentTarget.value })}>
            <option value="">All partitions</option>
            {partitions.slice(0, 1000).map((it) => (
              <option value={it.partition}>Partition {it.partition}</option>
            ))}
          </select>
        )}
        <button class={search.live ? "" : "main"}>Search</button>
        <button type="button" class={search.live ? "live on" : "live"} aria-pressed={!!search.live} onClick={() => change({ live: search.live ? "" : "1" }, "push")}>
          Live
        </button>
      </form>
      {error && <Problem>{error}</Problem>}
      {progress.missing.slice(0, MISSING_MAX).map((why) => (
        <Problem>Records are missing: {why}.</Problem>
      ))}
      {undecoded && <Problem>A record is not decoded, because {undecoded}.</Problem>}
      <Card>
        <div class="found">
          <Status search={search} progress={progress} shown={records.length} isBusy={isBusy} onStop={stop} />
          {search.live && !isBusy && (
            <button type="button" class="plain" onClick={() => setTurn(turn + 1)}>
              Resume
            </button>
          )}
          {records.length > 1 && !isBusy && <Resend topic={of} records={records} label={isComplete ? "Send all again" : `Send these ${count(records.length)} again`} />}
          {records.length > 0 && <Download name={topic} rows={rows} />}
        </div>
        {records.length > 0 && <List topic={of} records={records} isLive={!!search.live} />}
        {!records.length && isComplete && <Empty title={search.q || search.key ? "No record matches" : "There are no records here"}>{search.q && <Syntax />}</Empty>}
      </Card>
      <CommandLine topic={topic} search={search} hasSchema={records.some((it) => it.key?.schema || it.value?.schema)} />
    </>
  );
}

function From({ search, change }: { search: Search; change: typeof setQuery }) {
  const pick = (from: string) => {
    const at = from === "time" ? String(Date.now() - 3_600_000) : from === "offset" ? "0" : undefined;
    change({ from: from === "newest" ? undefined : from, at, live: undefined });
  };
  return (
    <>
      <select aria-label="Where to start" value={search.from} onChange={(event) => pick(event.currentTarget.value)}>
        <option value="newest">Newest first</option>
        <option value="oldest">Oldest first</option>
        <option value="time">Since a time</option>
        <option value="offset">From an offset</option>
      </select>
      {search.from === "time" && <Since at={Number(search.at)} onChange={(at) => change({ at: String(at) })} />}
      {search.from === "offset" && (
        <input type="number" min="0" class="narrow" aria-label="Offset" value={search.at} onChange={(event) => change({ at: event.currentTarget.value })} />
      )}
    </>
  );
}

/** While a date is typed, the field is empty or has a year such as 0002. The search waits for a whole one. */
function Since({ at, onChange }: { at: number; onChange: (at: number) => void }) {
  const [draft, setDraft] = useState<string>();
  const type = (text: string) => {
    setDraft(text);
    if (fromField(text) >= 0) onChange(fromField(text));
  };
  return (
    <input type="datetime-local" aria-label="Since" value={draft ?? toField(at)} onInput={(event) => type(event.currentTarget.value)} onBlur={() => setDraft(undefined)} />
  );
}

export function Status({ search, progress, shown, isBusy, onStop }: { search: Search; progress: Found; shown: number; isBusy: boolean; onStop: () => void }) {
  const read = `${many(progress.searched, "record")} searched`;
  return (
    <div class="status" role="status">
      {search.live ? (
        <>
          <span class={isBusy ? "pulse" : ""}>{!isBusy ? "Stopped" : progress.error ? "Interrupted, trying again" : shown ? "Live" : "Waiting for new records"}</span>
          {progress.skipped > 0 && <Badge>{count(progress.skipped)} skipped, too fast to show</Badge>}
        </>
      ) : isBusy ? (
        <span class="pulse">Searching… {progress.searched > 0 && read}</span>
      ) : (
        <>
          <span>{many(shown, "record")}</span>
          {(search.q || search.key) && <span class="dim">{read}</span>}
          {!progress.end && <Badge tone="warn">The search has not finished.</Badge>}
          {progress.end === "budget" && <Badge tone="warn">Stopped at the limit for one search. Start later, or pick a partition.</Badge>}
          {progress.end === "limit" && shown >= 1000 && <Badge tone="warn">There are more. A download has all of them.</Badge>}
          {progress.end === "limit" && shown < 1000 && (
            <button type="button" class="plain" onClick={() => setQuery({ limit: String(Math.min(1000, Number(search.limit) * 4)) })}>
              Show more
            </button>
          )}
        </>
      )}
      {isBusy && (
        <button type="button" class="plain" onClick={onStop}>
          Stop
        </button>
      )}
    </div>
  );
}

function List({ topic, records, isLive }: { topic: Source; records: Record[]; isLive: boolean }) {
  const [open, setOpen] = useState(parameter("open")[0] ? `${records[0]!.partition}:${records[0]!.offset}` : undefined);
  // New records would push an open one off the screen.
  const [held, setHeld] = useState<Record[]>();
  const shown = held ?? records;
  const pick = (id?: string) => {
    setOpen(id);
    setHeld(id && isLive ? shown : undefined);
  };
  return (
    <div class="record-list">
      <div class="titles">
        <span>Time</span>
        <span>Partition:offset</span>
        <span>Key</span>
        <span class="wide">Value</span>
        <span class="wide format">Format</span>
      </div>
      <ol class="records">
        {held && <li class="held">New records follow when you close this one.</li>}
        {shown.map((record) => {
          const id = `${record.partition}:${record.offset}`;
          const isOpen = open === id;
          return (
            <li key={id} class={isOpen ? "open" : ""}>
              <button type="button" aria-expanded={isOpen} onClick={() => pick(isOpen ? undefined : id)}>
                <time>{time(record.timestamp)}</time>
                <span class="at" title="partition:offset">
                  {id}
                </span>
                <span class="key">{preview(record.key)}</span>
                <span class="value">{preview(record.value)}</span>
                <span class="format" title={record.key ? `key: ${formatOf(record.key)}` : undefined}>
                  {record.key?.schema && `${formatOf(record.key)} key, `}
                  {formatOf(record.value)}
                </span>
              </button>
              {isOpen && <Detail topic={topic} record={record} />}
            </li>
          );
        })}
      </ol>
    </div>
  );
}

function Detail({ topic, record: listed }: { topic: Source; record: Record }) {
  const [whole, setWhole] = useState<Record>();
  const [error, setError] = useState<string>();
  const record = whole ?? listed;
  const load = () => loadWhole(topic.name, listed).then(setWhole, (failure: Error) => setError(failure.message));
  const file = `${topic.name}-${record.partition}-${record.offset}`;
  return (
    <div class="detail">
      {isCut(record) && (
        <p>
          Only the first part is shown.{" "}
          <button type="button" onClick={load}>
            Load the whole record
          </button>
        </p>
      )}
      {error && <Problem>{error}</Problem>}
      <DataView name="Value" file={`${file}-value`} data={record.value} />
      <DataView name="Key" file={`${file}-key`} data={record.key} />
      {record.headers.length > 0 && (
        <div>
          <h2>Headers</h2>
          <dl>
            {record.headers.map(([name, value]) => (
              <div>
                <dt>{name}</dt>
                <dd class="lines">{value?.text ? withoutCodes(value.text) : preview(value)}</dd>
              </div>
            ))}
          </dl>
        </div>
      )}
      <p>
        <Resend topic={topic} records={[record]} label="Send again" />
      </p>
    </div>
  );
}

function Syntax() {
  const all = [
    ["paid", "in the value"],
    ["key:customer-17", "in the key"],
    ["header:trace~abc", "in a header; with = the whole header"],
    ["$.items[*].id=7", "a number within JSON; also != > < ~"],
    ['$.zip="7"', "a text within JSON"],
    ["-test", "not in the value"],
  ];
  return (
    <dl class="syntax">
      {all.map(([term, what]) => (
        <div>
          <dt>
            <code>{term}</code>
          </dt>
          <dd>{what}</dd>
        </div>
      ))}
    </dl>
  );
}

function CommandLine({ topic, search, hasSchema }: { topic: string; search: Search; hasSchema: boolean }) {
  const command = useCommand();
  const consume = `consume ${quoted(topic)}${hasSchema ? " --schema" : ""}${search.partition && ` -p ${quoted(search.partition)}`}`;
  // `--key` finds only the records that exist now.
  const terms = search.live && search.key ? `${search.q} key=${JSON.stringify(search.key)}`.trim() : search.q;
  return <Command of={command(`${consume}${terms && ` --match=${quoted(terms)}`} ${range(search)}`)} />;
}

function range(search: Search): string {
  if (search.live) return "-o end";
  const [at, limit] = [quoted(search.at || "0"), quoted(search.limit)];
  const existing = search.key ? `--key ${quoted(search.key)}` : "-e";
  if (search.from !== "newest") return `${existing}${{ time: ` -o s@${at}`, offset: ` -o ${at}` }[search.from] ?? ""} -c ${limit}`;
  // The newest matches can be anywhere in the topic.
  if (search.q) return `${existing} | tail -n ${limit}`;
  return `${existing} ${search.key ? `--last ${limit}` : `-o -${limit}`}`;
}
