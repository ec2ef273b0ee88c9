// The forms that create, change and delete a topic.
import { path, post } from "../api";
import { Action, Field, type Values } from "../form";
import { go, to } from "../router";
import { option, quoted } from "../ui";
import type { Kind } from "./kind";
import type { Described } from "./topic";

type OfTopic = { topic: Described; onDone: () => void };

/** Lines with `name=value`. */
function pairs(value: Values): [string, string][] {
  const lines = value("settings").split("\n").filter((line) => line.trim());
  return lines.map((line) => line.split("=")).map(([name, ...rest]) => [name!.trim(), rest.join("=").trim()]);
}

export function CreateTopic() {
  const send = async (value: Values) => {
    const [partitions, replicas] = ["partitions", "replicas"].map((name) => Number(value(name)) || null);
    await post(path("topics"), { name: value("name"), partitions, replicas, settings: Object.fromEntries(pairs(value)) });
    go(to("topics", value("name")));
  };
  const command = (value: Values) =>
    `topic create ${quoted(value("name"))}${option("partitions", value("partitions"))}${option("replicas", value("replicas"))}` +
    pairs(value).map((pair) => option("config", pair.join("="))).join("");
  return (
    <Action title="Create a topic" verb="Create" kind="main" send={send} command={command}>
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
      send={(value) => post(path("topics", topic.name, "settings"), { id: topic.id, values: { [value("name")]: value("value") || null } }).then(onDone)}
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
      send={(value) => post(path("topics", topic.name, "partitions"), { id: topic.id, partitions: Number(value("count")) }).then(onDone)}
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

export function EmptyTopic({ topic, kind, onDone }: OfTopic & { kind: Kind }) {
  return (
    <Action
      title="Empty the topic"
      verb="Empty"
      isDangerous
      isReady={(value) => value("name") === topic.name}
      send={() => post(path("topics", topic.name, "empty"), { id: topic.id }).then(onDone)}
      command={() => `topic empty ${quoted(topic.name)}`}
    >
      {() => (
        <>
          <p>
            This deletes all records of <strong>{topic.name}</strong>, also those that no group has read. It cannot be undone. The settings and the
            offsets stay.
          </p>
          {kind.views.length > 0 && <p>Its views lose the records, too: {kind.views.join(", ")}.</p>}
          {kind.labels.includes("iceberg") && <p>Its Iceberg table keeps its rows.</p>}
          <Field name="name" label="Type the name of the topic" />
        </>
      )}
    </Action>
  );
}

export function DeleteTopic({ topic, kind }: { topic: Described; kind: Kind }) {
  return (
    <Action
      title="Delete the topic"
      verb="Delete"
      isDangerous
      isReady={(value) => value("name") === topic.name}
      send={() => post(path("topics", topic.name, "delete"), { id: topic.id }).then(() => go("/topics"))}
      command={() => `topic delete ${quoted(topic.name)}`}
    >
      {() => (
        <>
          <p>
            This deletes {kind.source ? "the view" : "all records of"} <strong>{topic.name}</strong> and the offsets of its groups. It cannot be undone.
          </p>
          {kind.source ? <p>The records stay in {kind.source}.</p> : kind.labels.includes("mirrored") && <p>The mirror copies the topic again, if its source still has it.</p>}
          {kind.labels.includes("iceberg") && <p>Its Iceberg table keeps its rows.</p>}
          <Field name="name" label="Type the name of the topic" />
        </>
      )}
    </Action>
  );
}
