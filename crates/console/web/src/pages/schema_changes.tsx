// The forms that register and delete schemas, and set the compatibility of a subject.
import { post } from "../api";
import { Action, Choice, Field, type Values } from "../form";
import { many } from "../format";
import { go } from "../router";
import { quoted } from "../ui";

export function address(path: string, subject: string, version?: number): string {
  return `${path}?subject=${encodeURIComponent(subject)}${version ? `&version=${version}` : ""}`;
}

/** The name in the registry, the name for people, and the ending of a file. */
const FORMATS = [
  ["AVRO", "Avro", "avsc"],
  ["JSON", "JSON Schema", "json"],
  ["PROTOBUF", "Protobuf", "proto"],
];
const LEVELS = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

/** Returns the version that has the schema. It is an earlier one if the schema is not new. */
export async function register(subject: string, schema: object): Promise<number> {
  return (await post<{ version: number }>(address("/api/schemas/register", subject), schema)).version;
}

export function Register() {
  const send = async (value: Values) => {
    const version = await register(value("subject"), { schema: value("schema"), schemaType: value("format") });
    go(address("/schemas", value("subject"), version));
  };
  const ending = (value: Values) => FORMATS.find(([name]) => name === value("format"))?.[2] ?? "avsc";
  return (
    <Action title="Register a schema" verb="Register" kind="main" send={send} command={(value) => `schema register ${quoted(value("subject"))} schema.${ending(value)}`}>
      {() => (
        <>
          <div class="row">
            <Field name="subject" label="Subject, such as orders-value" />
            <Choice name="format" label="Format" all={FORMATS} />
          </div>
          <label>
            Schema
            <textarea name="schema" rows={12} required spellcheck={false} />
          </label>
        </>
      )}
    </Action>
  );
}

export function SetCompatibility({ subject, level, onDone }: { subject: string; level: string; onDone: () => void }) {
  return (
    <Action
      title="Set compatibility"
      verb="Save"
      start={{ level }}
      send={(value) => post(address("/api/schemas/compatibility", subject), { compatibility: value("level"), current: level }).then(onDone)}
      command={(value) => `schema compatibility ${quoted(subject)} ${value("level")}`}
    >
      {() => (
        <>
          <p>
            BACKWARD: a new version can read the data of the latest one. FORWARD: the latest one can read the new data. FULL: both. TRANSITIVE
            compares with all versions.
          </p>
          <Choice name="level" label={`Level (now ${level})`} all={[...new Set([level, ...LEVELS])].map((it) => [it, it])} />
        </>
      )}
    </Action>
  );
}

/** `version` and `id` are those on the page. */
export function DeleteSchemas({ subject, versions, version, id, onDone }: { subject: string; versions: number[]; version: number; id: number; onDone: () => void }) {
  const remove = (more: object) => post(address("/api/schemas/delete", subject), { version, id, ...more });
  const effects = "Stored records stay readable. A producer that starts with a deleted schema must register it again.";
  return (
    <>
      {versions.length > 1 && (
        <Action title={`Delete version ${version}`} verb="Delete" isDangerous send={() => remove({}).then(onDone)} command={() => `schema delete ${quoted(subject)} ${version}`}>
          {() => (
            <p>
              This deletes version {version} of <strong>{subject}</strong>, which has the id {id}. {effects}
            </p>
          )}
        </Action>
      )}
      <Action
        title="Delete the subject"
        verb="Delete"
        isDangerous
        isReady={(value) => value("name") === subject.trim()}
        send={() => remove({ versions }).then(() => go("/schemas"))}
        command={() => `schema delete ${quoted(subject)}`}
      >
        {() => (
          <>
            <p>
              This deletes <strong>{subject}</strong> with its {many(versions.length, "version")}. {effects}
            </p>
            <Field name="name" label="Type the name of the subject" />
          </>
        )}
      </Action>
    </>
  );
}
