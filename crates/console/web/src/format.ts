// Numbers and times for people.
import { wallClock } from "./zone";

const whole = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

export function count(value: number | null | undefined): string {
  return value == null ? "–" : whole.format(value);
}

export function brief(value: number): string {
  return Math.abs(value) < 10_000 ? whole.format(Math.round(value * 10) / 10) : short.format(value);
}

export function bytes(value: number | null | undefined): string {
  if (value == null) return "–";
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let unit = 0;
  while (value >= 1000 && unit < units.length - 1) {
    value /= 1000;
    unit++;
  }
  return `${value < 10 && unit > 0 ? value.toFixed(1) : Math.round(value)} ${units[unit]}`;
}

export function duration(ms: number | null | undefined): string {
  if (ms == null) return "–";
  if (ms < 1000) return `${Math.round(ms)} ms`;
  const seconds = ms / 1000;
  if (seconds < 100) return `${seconds < 10 ? seconds.toFixed(1) : Math.round(seconds)} s`;
  if (seconds < 6000) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
}

export function time(ms: number): string {
  if (ms < 0) return "no time";
  const text = `${wallClock(ms)}.${String(ms % 1000).padStart(3, "0")}`;
  return text.startsWith(wallClock(Date.now()).slice(0, 11)) ? text.slice(11) : text;
}

/** A time to the second. */
export function moment(ms: number): string {
  return time(ms).replace(/\.\d+$/, "");
}

export function ago(ms: number): string {
  const age = Date.now() - ms;
  return age < 10_000 ? "just now" : `${duration(age)} ago`;
}

/** "1 topic", "2 topics" */
export function many(value: number, one: string, more = one + "s"): string {
  return `${count(value)} ${value === 1 ? one : more}`;
}

/** Whether a text has all words of a search, in any order and case. */
export function matches(search: string, text: string): boolean {
  const lower = text.toLowerCase();
  return search.toLowerCase().split(/\s+/).every((word) => lower.includes(word));
}
