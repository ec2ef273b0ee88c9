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

export async function get<T>(url: string, signal?: AbortSignal): Promise<T> {
  const response = await fetch(url, signal ? { signal } : {});
  return (await checked(response)).json() as Promise<T>;
}

export async function post<T>(url: string, body: unknown = {}): Promise<T> {
  const response = await fetch(url, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  return (await checked(response)).json() as Promise<T>;
}

/** Reads a response line by line. */
export async function lines(url: string, signal: AbortSignal, each: (line: any) => void): Promise<void> {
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
}

/** Why parts of the page show old data, by their address. */
const outdated = new Map<string, string>();
const OUTDATED = "kalda-outdated";

function setOutdated(url: string, why?: string): void {
  if (outdated.get(url) === why) return;
  if (why) outdated.set(url, why);
  else outdated.delete(url);
  dispatchEvent(new Event(OUTDATED));
}

/** Why the page shows old data, if it does. */
export function useOutdated(): string | undefined {
  const [why, setWhy] = useState<string>();
  useEffect(() => {
    const update = () => setWhy(outdated.values().next().value);
    addEventListener(OUTDATED, update);
    return () => removeEventListener(OUTDATED, update);
  }, []);
  return why;
}

export interface Loaded<T> {
  data?: T;
  error?: string;
  reload: () => void;
}

/** Loads data, and again every few seconds while the page is visible. Keeps the last data after an error. */
export function useData<T>(url: string | null, seconds = 5): Loaded<T> {
  const [state, setState] = useState<{ url?: string | null; data?: T; error?: string }>({});
  const [turn, setTurn] = useState(0);
  const reload = useCallback(() => setTurn((turn) => turn + 1), []);
  const latest = useRef(url);
  latest.current = url;
  useEffect(() => {
    if (!url) return;
    const abort = new AbortController();
    let timer: number | undefined;
    let isShown = false;
    const load = async () => {
      const start = Date.now();
      try {
        if (!document.hidden) {
          const data = await get<T>(url, abort.signal);
          isShown = true;
          setState({ url, data });
          setOutdated(url);
        }
      } catch (error) {
        if (abort.signal.aborted) return;
        // Browsers describe a failed connection in words of their own.
        const why = error instanceof Failure ? error.message : "the node does not respond";
        setState((old) => ({ url, data: old.url === url ? old.data : undefined, error: why }));
        if (isShown) setOutdated(url, why);
      }
      // What takes long in a large cluster is loaded less often.
      const pause = Math.max(seconds * 1000, (Date.now() - start) * 20);
      if (!abort.signal.aborted && seconds > 0) timer = setTimeout(load, pause);
    };
    void load();
    return () => {
      abort.abort();
      clearTimeout(timer);
      setOutdated(url);
    };
  }, [url, seconds, turn]);
  const isCurrent = state.url === url;
  return { data: isCurrent ? state.data : undefined, error: isCurrent ? state.error : undefined, reload };
}
