// A value over time.
import { useState } from "preact/hooks";
import { useData } from "./api";
import { wallClock } from "./zone";

export type Points = [number, number][];

const RANGES: [string, number][] = [
  ["1 h", 1],
  ["6 h", 6],
  ["1 day", 24],
  ["7 days", 168],
  ["30 days", 720],
];

const WIDTH = 600;
const HEIGHT = 100;

/** Lines with a gap where the node measured nothing. */
function paths(points: Points, from: number, to: number, most: number): { line: string; area: string } {
  const x = (at: number) => (((at - from) / (to - from)) * WIDTH).toFixed(1);
  const y = (value: number) => (HEIGHT - (value / most) * (HEIGHT - 4)).toFixed(1);
  const steps = points.slice(1).map(([at], index) => at - points[index]![0]);
  const usual = [...steps].sort((a, b) => a - b)[steps.length >> 1] ?? 0;
  const parts: Points[] = [];
  points.forEach((point, index) => {
    if (index === 0 || point[0] - points[index - 1]![0] > usual * 5) parts.push([]);
    parts.at(-1)!.push(point);
  });
  const line = (part: Points) => {
    const all = part.map(([at, value]) => `${x(at)},${y(value)}`);
    // A single point needs a length to be visible.
    return all.join("L") + (part.length === 1 ? "h3" : "");
  };
  return {
    line: parts.map((part) => "M" + line(part)).join(""),
    area: parts.map((part) => `M${x(part[0]![0])},${HEIGHT}L${line(part)}L${x(part.at(-1)![0])},${HEIGHT}Z`).join(""),
  };
}

/** With the date if the chart is longer than a day. */
function clock(at: number, span: number): string {
  const text = wallClock(at).slice(0, 16);
  return span > 90_000_000 ? text.slice(5, 10) : text.slice(-5);
}

export function Chart({ name, points, format, hours }: { name: string; points: Points; format: (value: number) => string; hours: number }) {
  const [hovered, setHovered] = useState<number>();
  const to = Date.now();
  // A young node has measured only the end of the time.
  const from = Math.max(to - hours * 3_600_000, Math.min(points[0]?.[0] ?? 0, to - 600_000));
  const most = Math.max(...points.map(([, value]) => value), 1e-9);
  const { line, area } = paths(points, from, to, most);
  const find = (event: PointerEvent) => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    const at = from + ((event.clientX - box.left) / box.width) * (to - from);
    let best = 0;
    points.forEach(([time], index) => {
      if (Math.abs(time - at) < Math.abs(points[best]![0] - at)) best = index;
    });
    setHovered(best);
  };
  const shown = points[hovered ?? points.length - 1];
  const when = hovered !== undefined && shown ? wallClock(shown[0]).slice(0, 16) : undefined;
  return (
    <figure class="chart">
      <figcaption>
        <span>{name}</span>
        <strong>{shown ? format(shown[1]) : "–"}</strong>
        <small>{when ?? (points.length ? `up to ${format(most)}` : "measured every 10 s")}</small>
      </figcaption>
      <svg
        viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${name} over time`}
        onPointerMove={points.length ? find : undefined}
        onPointerLeave={() => setHovered(undefined)}
      >
        <path class="area" d={area} />
        <path class="line" d={line} />
        {hovered !== undefined && shown && <path class="cursor" d={`M${((shown[0] - from) / (to - from)) * WIDTH},0V${HEIGHT}`} />}
      </svg>
      <div class="axis" aria-hidden="true">
        <time>{clock(from, to - from)}</time>
        <time>now</time>
      </div>
    </figure>
  );
}

/** Charts of the history of the cluster, a topic or a group, and the choice of the time. */
export function History({ of, charts }: { of: string; charts: (data: Record<string, Points>) => [string, Points | undefined, (value: number) => string][] }) {
  const [hours, setHours] = useState(Number(localStorage.getItem("hours")) || 6);
  const { data, error } = useData<Record<string, Points>>(`/api/history?${of}${of && "&"}hours=${hours}`, 10);
  const pick = (hours: number) => {
    localStorage.setItem("hours", String(hours));
    setHours(hours);
  };
  const all = data ? charts(data) : [];
  // The user may not see it.
  if (error && !data) return null;
  return (
    <section class="history" aria-label="History">
      <div class="ranges" role="group" aria-label="Time">
        {RANGES.map(([name, value]) => (
          <button type="button" class="plain" aria-pressed={hours === value} onClick={() => pick(value)}>
            {name}
          </button>
        ))}
      </div>
      <div class="charts">
        {all.map(([name, points, format]) => (
          <Chart key={name} name={name} points={points ?? []} format={format} hours={hours} />
        ))}
      </div>
    </section>
  );
}
