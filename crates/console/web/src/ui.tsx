// The parts that pages are made of.
import type { ComponentChildren } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { createContext } from "preact";
import type { Session } from "./api";
import { parameter } from "./router";

export { Dialog } from "./dialog";
export { type Column, Table } from "./table";

export const SessionContext = createContext<Session>(null!);

export function useSession(): Session {
  return useContext(SessionContext);
}

/** Without a name, the address tells two clusters apart. */
export function clusterName(session: Session): string {
  return session.clusterName || session.bootstrap;
}

export function Header({ title, up, children }: { title: string; up?: [string, string]; children?: ComponentChildren }) {
  const cluster = clusterName(useSession());
  useEffect(() => {
    document.title = `${title} · ${cluster} · Kalda`;
  }, [title, cluster]);
  return (
    <header class="page">
      <div>
        {up && (
          <a class="up" href={up[1]}>
            {up[0]}
          </a>
        )}
        <h1>{title}</h1>
      </div>
      <div class="actions">{children}</div>
    </header>
  );
}

export function Card({ title, extra, children }: { title?: string; extra?: ComponentChildren; children: ComponentChildren }) {
  return (
    <section class="card">
      {title && (
        <div class="title">
          <h2>{title}</h2>
          {extra}
        </div>
      )}
      {children}
    </section>
  );
}

export type Tone = "good" | "warn" | "bad" | "quiet" | "info";

export function Badge({ tone = "quiet", children }: { tone?: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Problem({ children }: { children: ComponentChildren }) {
  return (
    <p class="problem" role="alert">
      {children}
    </p>
  );
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <div>{children}</div>}
    </div>
  );
}

/** While data loads: grey lines where the text will be. */
export function Waiting({ error }: { error?: string }) {
  if (error) return <Problem>{error}</Problem>;
  return (
    <div class="waiting" role="status" aria-label="loading">
      <i />
      <i />
      <i />
    </div>
  );
}

export function Meter({ name, part, tone }: { name: string; part: number; tone?: Tone }) {
  const percent = Math.max(0, Math.min(100, part * 100));
  const worst = tone ?? (percent > 90 ? "bad" : percent > 75 ? "warn" : "good");
  return (
    <span class={`meter ${worst}`} role="meter" aria-label={name} aria-valuenow={Math.round(percent)} aria-valuemin={0} aria-valuemax={100}>
      <i style={{ width: `${percent}%` }} />
    </span>
  );
}

export function Search({ value, placeholder, onInput }: { value: string; placeholder: string; onInput: (text: string) => void }) {
  return (
    <input
      type="search"
      data-search
      aria-label={placeholder}
      placeholder={placeholder}
      value={value}
      onInput={(event) => onInput(event.currentTarget.value)}
    />
  );
}

/** A filter whose value is a parameter of the address. */
export function Filter({ name, label, all }: { name: string; label: string; all: string[][] }) {
  const [value, setValue] = parameter(name);
  return (
    <select aria-label={label} value={value} onChange={(event) => setValue(event.currentTarget.value)}>
      {all.map(([value, text]) => (
        <option value={value}>{text}</option>
      ))}
    </select>
  );
}

/** Browsers have no clipboard for pages without TLS, except those of the own machine. */
export async function copyText(text: string): Promise<void> {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const area = document.createElement("textarea");
  area.value = text;
  // Within an open dialog, because the rest of the page cannot have the focus.
  (document.querySelector("dialog[open]") ?? document.body).append(area);
  area.select();
  document.execCommand("copy");
  area.remove();
}

/** The same action as a command line. */
export function Command({ of, children }: { of: string; children?: ComponentChildren }) {
  const [isCopied, setCopied] = useState(false);
  const copy = async () => {
    await copyText(of);
    setCopied(true);
    setTimeout(() => setCopied(false), 1500);
  };
  return (
    <div class="command">
      {children && <span>{children}</span>}
      <code>{of}</code>
      <button type="button" class="plain" onClick={copy} aria-label="Copy the command">
        {isCopied ? "Copied" : "Copy"}
      </button>
    </div>
  );
}

/** An argument of a command line. */
export function quoted(text: string): string {
  return /^[\w.,:=@%/+-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

/** An option of a command line, unless its value is empty. */
export function option(name: string, value: string): string {
  return value && ` --${name} ${quoted(value)}`;
}

/** `kalda …` with the address of this cluster. */
export function useCommand(): (command: string) => string {
  const session = useSession();
  const account = session.needsLogin ? " --command-config client.properties" : "";
  return (command) => {
    const [tool] = command.match(/^(?:topic|partition|broker|group|user|acl|schema|backup|mirror|queue) \w+|^\S*/)!;
    return `kalda ${tool} --bootstrap-server ${session.bootstrap}${account}${command.slice(tool.length)}`;
  };
}

export function Tabs({ all, current, onPick }: { all: [string, string][]; current: string; onPick: (id: string) => void }) {
  return (
    <nav class="tabs" aria-label="Views">
      {all.map(([id, name]) => (
        <button type="button" aria-current={id === current ? "page" : undefined} onClick={() => onPick(id)}>
          {name}
        </button>
      ))}
    </nav>
  );
}
