// The forms that create, change and delete a topic.
import { Action, Field, type Values } from "../form";
import { go, to } from "../router";
import { option, quoted } from "../ui";
import type { Described } from "./topic";

type OfTopic = { topic: Described; onDone: () => void };

const named = ({ name, id }: { name: string; id: string }) => ({ name, id });

/** Lines with `name=value`. */
function pairs(value: Values): [string, string][] {
  const lines = value("settings").split("\n").filter((line) => line.trim());
  return lines.map((line) => line.split("=")).map(([name, ...rest]) => [name!.trim(), rest.join("=").trim()]);
}

export function CreateTopic() {
  const operation = (value: Values) => {
    const [partitions, replicas] = ["partitions", "replicas"].map((name) => Number(value(name)) || null);
    return { kind: "createTopics", topics: [{ name: value("name"), partitions, replicas, settings: Object.fromEntries(pairs(value)) }] };
  };
  const command = (value: Values) =>
    `topic create ${quoted(value("name"))}${option("partitions", value("partitions"))}${option("replicas", value("replicas"))}` +
    pairs(value).map((pair) => option("config", pair.join("="))).join("");
  return (
    <Action title="Create a topic" verb="Create" kind="main" operation={operation} onDone={(value) => go(to("topics", value("name")))} command={command}>
      {() => (
        <>
          <Field name="name" label="Name" />
          <div class="row">
            <Field name="partitions" label="Partitions" hint="default" min={1} />
            <Field name="replicas" label="Replicas" hint="default" min={1} />
          </div>
          <label>
            Settings, one in each line
            <textarea name="settings" rows={3} placeholder={"retention.ms=7d\nretention.bytes=10GB"} spellcheck={false} />
          </label>
        </>
      )}
    </Action>
  );
}

export function ChangeSetting({ topic, onDone }: OfTopic) {
  const change = (name: string, value: string) => (value ? option("config", `${name}=${value}`) : option("unset", name));
  return (
    <Action
      title="Change a setting"
      verb="Save"
      operation={(value) => ({ kind: "alter", owner: { topic: named(topic) }, values: { [value("name")]: value("value") || null } })}
      onDone={onDone}
      command={(value) => `topic alter ${quoted(topic.name)}${change(value("name"), value("value"))}`}
    >
      {() => (
        <>
          <div class="row">
            <Field name="name" label="Setting" choices={topic.settingNames} />
            <Field name="value" label="Value" hint="back to the default" />
          </div>
          <p class="dim">Times and sizes can have units, such as 12h, 7d or 10GB.</p>
        </>
      )}
    </Action>
  );
}

export function AddPartitions({ topic, onDone }: OfTopic) {
  return (
    <Action
      title="Add partitions"
      verb="Add"
      operation={(value) => ({ kind: "alter", owner: { topic: named(topic) }, partitions: Number(value("count")) })}
      onDone={onDone}
      command={(value) => `topic alter ${quoted(topic.name)}${option("partitions", value("count"))}`}
    >
      {() => (
        <>
          <p>Producers then send most keys to another partition than before. Partitions cannot be removed.</p>
          <Field name="count" label={`Partitions in total (now ${topic.partitions.length})`} min={topic.partitions.length + 1} />
        </>
      )}
    </Action>
  );
}

const confirmation = () => <Field name="name" label="Type the name of the topic" />;

export function EmptyTopic({ topic, onDone }: OfTopic) {
  return (
    <Action
      title="Empty the topic"
      verb="Empty"
      isDangerous
      isPlannedAtOnce
      isReady={(value) => value("name") === topic.name}
      operation={() => ({ kind: "empty", topic: named(topic) })}
      onDone={onDone}
      command={() => `topic empty ${quoted(topic.name)}`}
      children={confirmation}
    />
  );
}

export function DeleteTopic({ topic }: { topic: Described }) {
  return (
    <Action
      title="Delete the topic"
      verb="Delete"
      isDangerous
      isPlannedAtOnce
      isReady={(value) => value("name") === topic.name}
      operation={() => ({ kind: "deleteTopics", topics: [named(topic)] })}
      onDone={() => go("/topics")}
      command={() => `topic delete ${quoted(topic.name)}`}
      children={confirmation}
    />
  );
}
