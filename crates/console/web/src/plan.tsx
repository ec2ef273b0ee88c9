// The plan of a change, as the node makes it for the commands too. A page only shows it, and applies exactly that.

import { post } from "./api";
import { Problem } from "./ui";

/** What a user wants. The kinds are those of the crate `operations`. */
export type Operation = { kind: string } & Record<string, unknown>;

interface Effect {
  verbs: [done: string, planned: string];
  what: string;
}

export interface Plan {
  id: string;
  operation: Operation;
  verdict: "safe" | "destructive" | "needsConsent" | "forbidden";
  effects: Effect[];
  losses: string[];
  unseen: string[];
  missingRights: string[];
  notes: string[];
  undo: string[][];
}

export interface Done {
  effects: Effect[];
  notes: string[];
  lacks: string[];
}

export function planOf(operation: Operation): Promise<Plan> {
  return post<Plan>("/api/plan", operation);
}

export function apply({ operation, id }: Plan): Promise<Done> {
  return post<Done>("/api/apply", { operation, id });
}

export function Planned({ plan }: { plan: Plan }) {
  return (
    <div class="plan" role="status">
      {plan.effects.slice(0, 10).map(({ verbs, what }) => (
        <p>
          <strong>
            This will {verbs[1]} {what}.
          </strong>
        </p>
      ))}
      {plan.losses.map((loss) => (plan.verdict === "needsConsent" ? <Problem>{loss}</Problem> : <p>{loss}</p>))}
      {plan.notes.map((note) => (
        <p>{note}</p>
      ))}
      {plan.unseen.map((gap) => (
        <Problem>Incomplete: {gap}.</Problem>
      ))}
      {plan.missingRights.map((right) => (
        <Problem>{right}</Problem>
      ))}
      {plan.undo.length > 0 && plan.verdict !== "needsConsent" && <p class="dim">You can undo it on the page Changes.</p>}
    </div>
  );
}

export function Applied({ done }: { done: Done }) {
  return (
    <>
      <p class="done" role="status">
        {[...done.effects.map(({ verbs, what }) => `${verbs[0]} ${what}.`), ...done.notes].join(" ")}
      </p>
      {done.lacks.map((lack) => (
        <Problem>Incomplete: {lack}.</Problem>
      ))}
    </>
  );
}
