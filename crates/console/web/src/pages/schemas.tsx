// The subjects of the built-in schema registry, their versions, and their changes.
import { useMemo, useState } from "preact/hooks";
import { post, useData } from "../api";
import { difference } from "../difference";
import { many } from "../format";
import { setQuery } from "../router";
import { Card, Command, Header, Problem, Search, Table, Waiting, useCommand, useSession } from "../ui";
import { NoneVisible } from "./identity";
import { DeleteSchemas, Register, SetCompatibility, address, register } from "./schema_changes";
import "./schemas.css";

interface Version {
  id: number;
  schemaType: string;
  schema: string;
  references?: { name: string; subject: string; version: number }[];
  metadata?: object;
  ruleSet?: object;
}

type Latest = { subject: string; type: string; version: number; id: number };

const TYPES: Record<string, string> = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

export function Schemas({ query }: { query: URLSearchParams }) {
  const name = query.get("subject");
  return name ? <Subject key={name} name={name} query={query} /> : <Subjects />;
}

function Subjects() {
  const { data, error } = useData<{ subjects: string[]; latest: Latest[] }>("/api/schemas", 8);
  const latest = new Map(data?.latest.map((it) => [it.subject, it]));
  const type = (name: string) => TYPES[latest.get(name)?.type ?? ""] ?? "–";
  const [search, setSearch] = useState("");
  const command = useCommand();
  const session = useSession();
  const link = (name: string) => (
    <a class="name" href={address("/schemas", name)}>
      {name}
    </a>
  );
  return (
    <>
      <Header title="Schemas">
        <Search value={search} placeholder="Search subjects" onInput={setSearch} />
        {session.allowsChanges && <Register />}
      </Header>
      {!data ? (
        <Waiting error={error} />
      ) : data.subjects.length === 0 ? (
        <NoneVisible what="schemas">
          <Command of={command("produce --topic orders --schema-file order.avsc")}>Register one and send JSON:</Command>
        </NoneVisible>
      ) : (
        <Card>
          <Table
            rows={data.subjects.filter((name) => name.toLowerCase().includes(search.toLowerCase()))}
            id={(name) => name}
            columns={[
              { name: "Subject", sort: (name) => name, cell: link },
              { name: "Type", sort: type, cell: type },
              { name: "Latest version", right: true, sort: (name) => latest.get(name)?.version ?? 0, cell: (name) => latest.get(name)?.version ?? "–" },
              { name: "Id", right: true, wide: true, sort: (name) => latest.get(name)?.id ?? 0, cell: (name) => latest.get(name)?.id ?? "–" },
            ]}
          />
        </Card>
      )}
      {!!data?.subjects.length && <Command of={command("schema list")} />}
    </>
  );
}

function Subject({ name, query }: { name: string; query: URLSearchParams }) {
  const { data, error, reload } = useData<{ versions: number[]; compatibility: string }>(address("/api/schemas/subject", name));
  const versions = data?.versions ?? [];
  const shown = Number(query.get("version") ?? versions.at(-1));
  const base = Number(query.get("base") ?? versions[versions.indexOf(shown) - 1] ?? shown);
  const now = useData<Version>(shown ? address("/api/schemas/version", name, shown) : null, 60);
  const before = useData<Version>(base ? address("/api/schemas/version", name, base) : null, 60);
  const session = useSession();
  const show = (version?: number) => {
    setQuery({ version: version?.toString(), base: undefined });
    reload();
  };
  const choice = (label: string, value: number, parameter: string) => (
    <select aria-label={label} value={value} onChange={(event) => setQuery({ base: undefined, [parameter]: event.currentTarget.value })}>
      {versions.map((version) => (
        <option value={version}>
          {label} {version}
        </option>
      ))}
    </select>
  );
  return (
    <>
      <Header title={name} up={["Schemas", "/schemas"]}>
        {versions.length > 1 && [choice("Version", shown, "version"), choice("Compared with", base, "base")]}
        {session.allowsChanges && data && <SetCompatibility subject={name} level={data.compatibility} onDone={reload} />}
        {session.allowsChanges && data && now.data && <DeleteSchemas subject={name} versions={versions} version={shown} id={now.data.id} onDone={() => show()} />}
      </Header>
      {!data || !now.data || !before.data ? (
        <Waiting error={error ?? now.error ?? before.error} />
      ) : (
        <>
          <p class="facts">
            {now.data.schemaType} · id {now.data.id} · {many(versions.length, "version")} · compatibility {data.compatibility}
          </p>
          <Card title={base === shown ? `Version ${shown}` : `Changes from version ${base} to ${shown}`}>
            <Changes before={before.data} now={now.data} />
          </Card>
          <Trial key={shown} subject={name} from={now.data} onRegistered={show} />
        </>
      )}
    </>
  );
}

/** Indents JSON without parsing it, because that would round large numbers. */
function indented({ schema, schemaType }: Version): string {
  if (schemaType === "PROTOBUF") return schema.trimEnd();
  let depth = 0;
  const line = (step: number) => "\n" + "  ".repeat(Math.max(0, (depth += step)));
  return schema.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    return token === "," ? token + line(0) : token === ":" ? ": " : token.trim();
  });
}

/** Two versions can differ only in what belongs to the schema. */
function linesOf(version: Version): string[] {
  const parts = (["references", "metadata", "ruleSet"] as const).filter((part) => version[part]);
  return [indented(version), ...parts.map((part) => `${part}: ${JSON.stringify(version[part], null, 2)}`)].join("\n\n").split("\n");
}

function Changes({ before, now }: { before: Version; now: Version }) {
  const lines = useMemo(() => difference(linesOf(before), linesOf(now)), [before.id, now.id]);
  return (
    <div class="schema">
      <pre>{lines.map(([change, text]) => (change === "added" ? <ins>{text}</ins> : change === "removed" ? <del>{text}</del> : <span>{text}</span>))}</pre>
    </div>
  );
}

/** What a user has typed, by subject. It outlasts a new version from another client. */
const drafts = new Map<string, string>();

function Trial({ subject, from, onRegistered }: { subject: string; from: Version; onRegistered: (version: number) => void }) {
  const [schema, setSchema] = useState(() => drafts.get(subject) ?? indented(from));
  const type = (text: string) => {
    drafts.set(subject, text);
    setSchema(text);
  };
  const registered = (version: number) => {
    drafts.delete(subject);
    onRegistered(version);
  };
  const [result, setResult] = useState<{ schema: string; isCompatible: boolean; reasons: string[] }>();
  const session = useSession();
  const body = { schema, schemaType: from.schemaType, references: from.references };
  const refused = (error: unknown) => setResult({ schema, isCompatible: false, reasons: [(error as Error).message] });
  const check = async (event: Event) => {
    event.preventDefault();
    try {
      setResult({ schema, ...(await post<{ isCompatible: boolean; reasons: string[] }>(address("/api/schemas/check", subject), body)) });
    } catch (error) {
      refused(error);
    }
  };
  const current = result?.schema === schema ? result : undefined;
  return (
    <Card title="Try a change">
      <form class="schema" onSubmit={check}>
        <textarea aria-label="Changed schema" rows={14} spellcheck={false} value={schema} onInput={(event) => type(event.currentTarget.value)} />
        {current?.reasons.map((reason) => <Problem>{reason}</Problem>)}
        <div class="actions">
          <button type="submit">Check compatibility</button>
          {session.allowsChanges && (
            <button type="button" class="main" disabled={schema === indented(from)} onClick={() => register(subject, body).then(registered, refused)}>
              Register as a new version
            </button>
          )}
          <span class={current?.isCompatible ? "done" : "dim"} role="status">
            {current?.isCompatible ? "The change is compatible." : "The check registers nothing."}
          </span>
        </div>
      </form>
    </Card>
  );
}
