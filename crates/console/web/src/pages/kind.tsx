// What kind a topic is: a view, a mirror's copy, tiered, and so on.
import { createContext } from "preact";
import { to } from "../router";
import { Badge } from "../ui";

export interface Summary {
  /** False if the user may not see the settings. */
  isKnown: boolean;
  labels: string[];
  source: string | null;
}
export type Change = "produce" | "grow" | "empty" | "delete";
export interface Kind extends Summary {
  filter: string | null;
  views: string[];
  /** Its Iceberg table, for users who may read the topic. */
  table?: { name: string; state: string; detail: string } | null;
  /** Why the topic does not take a change. */
  obstacles: Record<Change, string | null>;
}

/** The kind of the topic whose page is open. */
export const KindContext = createContext<Kind | undefined>(undefined);

export function TopicLink({ name }: { name: string }) {
  return (
    <a class="link" href={to("topics", name)}>
      {name}
    </a>
  );
}

export function Labels({ kind }: { kind: Summary }) {
  return (
    <>
      {kind.labels.map((label) => [<Badge tone={label === "internal" ? "quiet" : "info"}>{label}</Badge>, " "])}
    </>
  );
}

/** Where the records of a topic come from, and where else they appear. */
export function Relations({ kind }: { kind: Kind }) {
  return (
    <>
      {kind.source && (
        <p class="facts">
          {kind.filter ? "Shows the records of " : "A second name of "}
          <TopicLink name={kind.source} />
          {kind.filter && [" that match ", <code>{kind.filter}</code>]}
        </p>
      )}
      {kind.views.length > 0 && <p class="facts">Views: {kind.views.map((name, at) => [at > 0 && ", ", <TopicLink name={name} />])}</p>}
      {kind.table && (
        <p class="facts">
          Iceberg table <code>{kind.table.name}</code> {kind.table.state === "failed" && <Badge tone="bad">failed</Badge>} {kind.table.detail}
        </p>
      )}
      {kind.labels.includes("mirrored") && (
        <p class="facts">
          Read-only, because{" "}
          <a class="link" href="/jobs">
            the mirror
          </a>{" "}
          copies its records from another cluster.
        </p>
      )}
    </>
  );
}
