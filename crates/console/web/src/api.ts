// Requests to the node, and the types of its responses.
import { useCallback, useEffect, useRef, useState } from "preact/hooks";

export interface Session {
  user: string | null;
  /** After a single sign-on: what people call the user, and the groups that ACLs can name. */
  name: string | null;
  groups: string[] | null;
  isReady: boolean;
  needsLogin: boolean;
  hasPasswords: boolean;
  hasSignOn: boolean;
  allowsChanges: boolean;
  clusterName: string;
  bootstrap: string;
  version: string;
}

export class Failure extends Error {
  constructor(
    readonly status: number,
    text: string,
  ) {
    super(text);
  }
}

/** The path of an API request. Names are escaped. */
export function path(...parts: (string | number)[]): string {
  return "/api/" + parts.map((part) => encodeURIComponent(part)).join("/");
}

async function checked(response: Response): Promise<Response> {
  if (response.ok) return response;
  const text = await response.text();
  let why = text || response.statusText;
  try {
    why = (JSON.parse(text) as { error: string }).error;
  } catch {
    // The node refused the request before it reached the API.
  }
  if (response.status === 401) dispatchEvent(new Event("kalda-login"));
  throw new Failure(response.status, why);
}

/** Browsers describe a failed connection in words of their own. */
async function reaching<T>(work: () => Promise<T>, why = "The node does not respond."): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw error instanceof Failure ? error : new Failure(0, why);
  }
}

export function get<T>(url: string, signal?: AbortSignal): Promise<T> {
  return reaching(async () => (await checked(await fetch(url, signal ? { signal } : {}))).json());
}

/** The changes that wait for their response, by address and body. */
const pending = new Map<string, Promise<unknown>>();

/** A request that is on its way is not sent again. */
export function post<T>(url: string, data: unknown = {}): Promise<T> {
  const body = JSON.stringify(data);
  const key = `${url} ${body}`;
  const send = async () => (await checked(await fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body }))).json();
  const why = "The node does not respond. It may have received the request, so check the result before you repeat it.";
  if (!pending.has(key)) pending.set(key, reaching(send, why).finally(() => pending.delete(key)));
  return pending.get(key) as Promise<T>;
}

/** Reads a response line by line. */
export function lines(url: string, signal: AbortSignal, each: (line: any) => void): Promise<void> {
  return reaching(async () => {
    const response = await checked(await fetch(url, { signal }));
    const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      const parts = (rest + value).split("\n");
      rest = parts.pop()!;
      for (const part of parts) each(JSON.parse(part));
    }
  });
}

/** A part of the page that is not up to date. */
export interface Outdated {
  why: string;
  /** When its data arrived. None if it has no data yet. */
  at?: number;
}

const outdated = new Map<object, Outdated>();
const OUTDATED = "kalda-outdated";

function setOutdated(part: object, state?: Outdated): void {
  if (state) outdated.set(part, state);
  else if (!outdated.delete(part)) return;
  dispatchEvent(new Event(OUTDATED));
}

/** The oldest part of the page, if any is outdated. It draws again each second, for the age. */
export function useOutdated(): Outdated | undefined {
  const [oldest, setOldest] = useState<Outdated>();
  useEffect(() => {
    const update = () => {
      const [first] = [...outdated.values()].sort((a, b) => (a.at ?? Date.now()) - (b.at ?? Date.now()));
      setOldest(first && { ...first });
    };
    const timer = setInterval(update, 1000);
    addEventListener(OUTDATED, update);
    return () => {
      clearInterval(timer);
      removeEventListener(OUTDATED, update);
    };
  }, []);
  return oldest;
}

export interface Loaded<T> {
  data?: T;
  /** When the data arrived. */
  at?: number;
  error?: string;
  reload: () => void;
}

/** Longer than a node waits for another one. */
const LATE_MS = 7000;
/** A connection can die in silence. */
const GIVE_UP_MS = 120_000;
export const RETRY_MS = 2000;
/** What takes long in a large cluster is loaded less often, but the page must notice a repair. */
const SLOW_PAUSE_MS_MAX = 5000;

/**
 * Loads data, and again every few seconds while the page is visible; with 0 seconds, only until it succeeds. After an error it keeps
 * the last data, unless the thing is gone or forbidden.
 */
export function useData<T>(url: string | null, seconds: number | ((data: T) => number) = 5): Loaded<T> {
  const [state, setState] = useState<{ url?: string | null; data?: T; at?: number; error?: string }>({});
  const [turn, setTurn] = useState(0);
  const reload = useCallback(() => setTurn((turn) => turn + 1), []);
  const shown = useRef(state);
  useEffect(() => {
    if (!url) return;
    const abort = new AbortController();
    const show = (next: typeof state) => setState((shown.current = { ...next, url }));
    const old = () => (shown.current.url === url ? shown.current : {});
    let timer: number | undefined;
    const load = async () => {
      if (document.hidden) return document.addEventListener("visibilitychange", load, { once: true, signal: abort.signal });
      const [start, { at, error }] = [Date.now(), old()];
      if (!error) timer = setTimeout(() => setOutdated(abort, { why: "The node takes long to respond.", at }), LATE_MS);
      let pause = RETRY_MS;
      try {
        const data = await get<T>(url, AbortSignal.any([abort.signal, AbortSignal.timeout(GIVE_UP_MS)]));
        if (abort.signal.aborted) return;
        show({ data, at: Date.now() });
        setOutdated(abort);
        const wanted = 1000 * (typeof seconds === "number" ? seconds : seconds(data));
        pause = wanted && Math.max(wanted, Math.min(Date.now() - start, SLOW_PAUSE_MS_MAX));
      } catch (failure) {
        if (abort.signal.aborted) return;
        const { status, message: why } = failure as Failure;
        const isFinal = status === 403 || status === 404;
        const kept = isFinal ? {} : old();
        show({ ...kept, error: why });
        setOutdated(abort, kept.at ? { why, at: kept.at } : undefined);
        // Each refusal is a line in the audit log.
        if (status === 403) pause = 15 * RETRY_MS;
      }
      clearTimeout(timer);
      if (pause) timer = setTimeout(load, pause);
    };
    void load();
    return () => {
      abort.abort();
      clearTimeout(timer);
      setOutdated(abort);
    };
  }, [url, typeof seconds === "number" && seconds, turn]);
  const { data, at, error } = state.url === url ? state : ({} as typeof state);
  return { data, at, error, reload };
}
