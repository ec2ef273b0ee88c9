// Whether the text of a form is stored as it is, or with the schema of the topic.
import { useState } from "preact/hooks";
import { path, useData } from "../api";
import { Problem } from "../ui";

export type Side = "key" | "value";
type Format = "schema" | "text";
type Subjects = { [side in Side]: { subject: string; version: number; format: string } | null };

const NAMES: { [format: string]: string } = { AVRO: "Avro", JSON: "JSON Schema", PROTOBUF: "Protobuf" };

export function useEncoding(topic: string) {
  const { data, error } = useData<Subjects>(topic ? path("topics", topic, "subjects") : null);
  // A choice holds for one topic. Without one, the node uses the subject if there is one.
  const [chosen, setChosen] = useState<{ topic: string; key?: Format; value?: Format }>({ topic });
  const own = chosen.topic === topic ? chosen : { topic };
  const hasSchema = (side: Side) => !!data?.[side] && own[side] !== "text";
  const field = (side: Side) => {
    const found = data?.[side];
    if (!found && !error) return null;
    return (
      <label>
        Format of the {side}
        <select value={own[side] ?? "schema"} onChange={(event) => setChosen({ ...own, [side]: event.currentTarget.value as Format })}>
          <option value="schema">{found ? `${NAMES[found.format]}: ${found.subject}, version ${found.version}` : "The schema of the topic"}</option>
          <option value="text">Plain text, without a schema</option>
        </select>
      </label>
    );
  };
  return {
    hasSchema,
    field,
    problem: error && <Problem>{error}</Problem>,
    // What the form shows is what the node does, also if the registry fails in between.
    body: { keyFormat: hasSchema("key") ? "schema" : own.key, valueFormat: hasSchema("value") ? "schema" : own.value },
    /** The options of the tools for these sides. */
    options: (sides: Side[]) => sides.map((side) => (!hasSchema(side) ? "" : side === "key" ? " --key-schema" : " --schema")).join(""),
    /** The text as the tools need it: for them, a string with a schema has quotation marks. */
    typed: (side: Side, text: string) => (side === "key" && hasSchema(side) && !isJson(text) ? JSON.stringify(text) : text),
  };
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
