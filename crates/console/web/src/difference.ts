// The difference of two texts, line by line.

export type Line = [change: "same" | "added" | "removed", text: string];

/** A larger table would block the page, so that all lines in between count as changed. */
const CELLS_MAX = 16_000_000;

/** Keeps the longest common subsequence. A comma at the end of a line is no change. */
export function difference(before: string[], after: string[]): Line[] {
  const [old, now] = [before, after].map((all) => all.map((line) => line.replace(/,$/, ""))) as [string[], string[]];
  let start = 0;
  let [oldEnd, end] = [old.length, now.length];
  while (start < oldEnd && start < end && old[start] === now[start]) start++;
  while (start < oldEnd && start < end && old[oldEnd - 1] === now[end - 1]) oldEnd--, end--;
  const width = end - start + 1;
  const cells = width * (oldEnd - start + 1);
  const table = new Uint16Array(cells <= CELLS_MAX ? cells : 0);
  const at = (i: number, j: number) => (i - start) * width + j - start;
  const common = (i: number, j: number) => table[at(i, j)] ?? 0;
  for (let i = oldEnd - 1; table.length > 0 && i >= start; i--) {
    for (let j = end - 1; j >= start; j--) {
      table[at(i, j)] = old[i] === now[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  const same = (text: string): Line => ["same", text];
  const lines = after.slice(0, start).map(same);
  for (let i = start, j = start; i < oldEnd || j < end; ) {
    if (i < oldEnd && j < end && old[i] === now[j]) lines.push(same(after[j++]!)), i++;
    else if (j === end || (i < oldEnd && common(i + 1, j) >= common(i, j + 1))) lines.push(["removed", before[i++]!]);
    else lines.push(["added", after[j++]!]);
  }
  return lines.concat(after.slice(end).map(same));
}
