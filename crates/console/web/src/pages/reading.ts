// Reads the records of a search or a live view while its page is open.
import { useEffect, useRef, useState } from "preact/hooks";
import { type Failure, lines } from "../api";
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
  /** Whether another request would have the same error. */
  isFinal?: boolean;
  /** Where a live view continues. */
  position?: string;
  isBusy: boolean;
}

const NOTHING: Found = { records: [], searched: 0, skipped: 0, missing: [], isBusy: true };
const LIVE_MAX = 500;
const RETRY_MS = 3000;

type Update = (change: (found: Found) => Partial<Found>) => void;

/** What a line of the node's response changes. */
function apply(line: any, found: Found, isLive: boolean): Partial<Found> {
  if (line.error) return { error: line.error, isFinal: line.isFinal };
  if (line.skipped) return { skipped: found.skipped + line.skipped };
  if (line.missing) return { missing: [...found.missing, line.missing] };
  if (line.offset === undefined) return { searched: line.records ?? found.searched, end: line.end, position: line.position, error: undefined };
  if (!isLive) return { records: [...found.records, line] };
  // A request continues at a position that can be a moment old.
  const isShown = found.records.some((record) => record.offset === line.offset && record.partition === line.partition);
  return isShown ? {} : { records: [line, ...found.records].slice(0, LIVE_MAX) };
}

async function request(url: string, signal: AbortSignal, update: Update, isLive: boolean): Promise<void> {
  try {
    await lines(url, signal, (line) => update((found) => apply(line, found, isLive)));
  } catch (failure) {
    const { message, status } = failure as Failure;
    if (!signal.aborted) update(() => ({ error: message, isFinal: status === 400 }));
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
    const update: Update = (change) => {
      found = { ...found, ...change(found) };
      if (isFirst) show(found);
    };
    await request(url, signal, update, false);
    show({ ...found, isBusy: false });
    const lacks = found.error || (found.end !== "budget" && found.missing.length > 0) || found.records.some(whyUndecoded);
    if (found.isFinal || !lacks) return;
    await pause(Math.max(RETRY_MS, (Date.now() - begun) / 2));
    while (document.hidden) await visibilityChange(signal);
  }
}

/** Continues at its position after each request. A hidden tab has none, because a browser opens only six connections to a node. */
async function follow(url: string, signal: AbortSignal, show: (found: Found) => void): Promise<void> {
  let found = NOTHING;
  const update: Update = (change) => show((found = { ...found, ...change(found) }));
  while (!signal.aborted && !found.isFinal && found.end !== "incomplete") {
    while (document.hidden && found.position) await visibilityChange(signal);
    const hidden = new AbortController();
    void visibilityChange(hidden.signal).then(() => document.hidden && hidden.abort());
    found = { ...found, end: undefined };
    const both = AbortSignal.any([signal, hidden.signal]);
    await request(`${url}&position=${encodeURIComponent(found.position ?? "")}`, both, update, true);
    const isInterrupted = !both.aborted && !found.end && !found.isFinal;
    hidden.abort();
    if (isInterrupted) await pause(RETRY_MS);
  }
  show({ ...found, isBusy: false });
}

/** Each new `turn` starts again. The records are drawn once in each frame. */
export function useRecords(url: string, isLive: boolean, turn: number): Found & { stop: () => void } {
  const [found, setFound] = useState(NOTHING);
  const abort = useRef<AbortController>(undefined);
  useEffect(() => {
    const own = (abort.current = new AbortController());
    let [latest, frame] = [NOTHING, 0];
    const show = (found: Found) => {
      latest = found;
      frame ||= requestAnimationFrame(() => {
        frame = 0;
        if (!own.signal.aborted) setFound(latest);
      });
    };
    setFound(NOTHING);
    void (isLive ? follow : search)(url, own.signal, show);
    return () => own.abort();
  }, [url, turn]);
  const stop = () => {
    abort.current?.abort();
    setFound((found) => ({ ...found, isBusy: false }));
  };
  return { ...found, stop };
}
