// A record in full. Lists only have the beginning of large values.
import { lines, path } from "../api";
import type { Row } from "../download";
import type { Data } from "./data";

export interface Record {
  topic: string;
  partition: number;
  offset: number;
  timestamp: number;
  key: Data | null;
  value: Data | null;
  headers: [string, Data | null][];
  /** In a dead letter: the record for which it stands. */
  origin: { topic: string; partition: number; offset: number; hasCopy: boolean } | null;
}

export function whyUndecoded(record: Record): string | undefined {
  return record.value?.undecoded ?? record.key?.undecoded;
}

export function isCut(record: Record): boolean {
  return [record.key, record.value, ...record.headers.map(([, value]) => value)].some((data) => data?.isCut);
}

export async function loadWhole(topic: string, { partition, offset }: Record): Promise<Record> {
  const url = `${path("topics", topic, "records")}?partition=${partition}&from=offset&at=${offset}&whole=1`;
  const all: (Record & { error?: string })[] = [];
  await lines(url, new AbortController().signal, (line) => all.push(line));
  const found = all.find((line) => line.offset === offset);
  if (!found) throw new Error(all.find((line) => line.error)?.error ?? `The record ${partition}:${offset} no longer exists.`);
  return found;
}

/** All records of a search, in the order of their time. Fails unless the node has found them all. */
export async function allOf(topic: string, search: URLSearchParams): Promise<Record[]> {
  const all: Record[] = [];
  let problem: string | undefined = "Nothing was saved: the connection has ended early.";
  await lines(`${path("topics", topic, "records")}?${search}&all=1`, new AbortController().signal, (line) => {
    if (line.offset !== undefined) all.push(line);
    else if (line.error || line.end) problem = line.error;
  });
  if (problem) throw new Error(problem);
  all.sort((a, b) => a.timestamp - b.timestamp || a.offset - b.offset);
  return search.get("from") === "newest" ? all.reverse() : all;
}

/** Whole records for a download. */
export async function rowsOf(topic: string, records: Record[]): Promise<Row[]> {
  const plain = (data: Data | null) => data && (data.undecoded ? { text: data.text, hex: data.hex, reason: data.undecoded } : (data.text ?? { hex: data.hex }));
  const rows = [];
  for (const listed of records) {
    const { partition, offset, timestamp, key, value, headers } = isCut(listed) ? await loadWhole(topic, listed) : listed;
    const time = timestamp < 0 ? null : new Date(timestamp).toJSON();
    rows.push({ partition, offset, time, key: plain(key), value: plain(value), headers: headers.map(([name, it]) => [name, plain(it)]) });
  }
  return rows;
}
