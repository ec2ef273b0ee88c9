// Reads the records of a search or a live view while its page is open.
import { useEffect, useRef, useState } from "preact/hooks";
import { Failure, lines, path } from "../api";
import { type Record, whyUndecoded } from "./record";

export type Search = { q: string; key: string; from: string; at: string; partition: string; limit: string; live: string };

export interface Found {
  records: Record[];
  searched: number;
  /** None if the user or a lost connection has stopped the search. */
  end?: "complete" | "incomplete" | "limit" | "budget";
  skipped: number;
  missing: string[];
  error?: string;
  isBusy: boolean;
}

const NOTHING: Found = { records: [], searched: 0, skipped: 0, missing: [], isBusy: true };
const LIVE_MAX = 500;
const RETRY_MS = 3000;

/** What one request has found so far. Resolves to whether another request may succeed. */
async function request(url: string, signal: AbortSignal, update: (change: (found: Found) => Partial<Found>, line?: any) => void, isLive: boolean) {
  const each = (line: any) =>
    update((found) => {
      if (line.error) return { error: line.error };
      if (line.skipped) return { skipped: found.skipped + line.skipped };
      if (line.missing) return { missing: [...found.missing, line.missing] };
      if (line.offset === undefined) return { searched: line.records ?? found.searched, end: line.end, error: undefined };
      if (!isLive) return { records: [...found.records, line] };
      // A request continues at a position that can be a moment old.
      const isShown = found.records.some((record) => record.offset === line.offset && record.partition === line.partition);
      return isShown ? {} : { records: [line, ...found.records].slice(0, LIVE_MAX) };
    }, line);
  try {
    await lines(url, signal, each);
    return true;
  } catch (failure) {
    if (!signal.aborted) update(() => ({ error: (failure as Error).message }));
    return !(failure instanceof Failure && failure.status === 400);
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function visibilityChange(signal: AbortSignal): Promise<unknown> {
  return new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true, signal }));
}

/** Repeats a search that lacks something because of the cluster or the registry. The old result stays until the new one is whole. */
async function search(url: string, signal: AbortSignal, show: (found: Found) => void): Promise<void> {
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    let found = NOTHING;
    const begun = Date.now();
    const update = (change: (found: Found) => Partial<Found>) => {
      found = { ...found, ...change(found) };
      if (isFirst) show(found);
    };
    const mayRetry = await request(url, signal, update, false);
    if (isFirst || !signal.aborted) show({ ...found, isBusy: false });
    const lacks = found.error || (found.end !== "budget" && found.missing.length > 0) || found.records.some(whyUndecoded);
    if (!mayRetry || !lacks) return;
    await pause(Math.max(RETRY_MS, (Date.now() - begun) / 2));
    while (document.hidden) await visibilityChange(signal);
  }
}

/** Continues at its position after each request. A hidden tab has none, because a browser opens only six connections to a node. */
async function follow(url: string, signal: AbortSignal, show: (found: Found) => void): Promise<void> {
  let [found, position] = [NOTHING, ""];
  const update = (change: (found: Found) => Partial<Found>, line?: any) => {
    position = line?.position ?? position;
    show((found = { ...found, ...change(found) }));
  };
  while (!signal.aborted && found.end !== "incomplete") {
    while (document.hidden && position) await visibilityChange(signal);
    const hidden = new AbortController();
    void visibilityChange(hidden.signal).then(() => document.hidden && hidden.abort());
    const mayRetry = await request(`${url}&position=${encodeURIComponent(position)}`, AbortSignal.any([signal, hidden.signal]), update, true);
    const isInterrupted = !hidden.signal.aborted && !signal.aborted && (found.error || !found.end);
    hidden.abort();
    if (!mayRetry) break;
    if (isInterrupted) await pause(RETRY_MS);
  }
  show({ ...found, isBusy: false });
}

/** Each new `turn` starts again. The records are drawn once in each frame. */
export function useRecords(topic: string, wanted: Search, turn: number): Found & { stop: () => void } {
  const [found, setFound] = useState(NOTHING);
  const abort = useRef<AbortController>(undefined);
  const url = `${path("topics", topic, "records")}?${new URLSearchParams(wanted)}`;
  useEffect(() => {
    const own = (abort.current = new AbortController());
    let [latest, frame] = [NOTHING, 0];
    const show = (found: Found) => {
      latest = found;
      frame ||= requestAnimationFrame(() => {
        frame = 0;
        if (abort.current === own) setFound(latest);
      });
    };
    setFound(NOTHING);
    void (wanted.live ? follow : search)(url, own.signal, show);
    return () => own.abort();
  }, [url, turn]);
  return { ...found, stop: () => abort.current?.abort() };
}
