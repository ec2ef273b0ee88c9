// Tables with thousands of rows.
import { type ComponentChildren, render } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { Download } from "./download";
import { many } from "./format";
import { parameter } from "./router";

export interface Column<T> {
  name: string;
  /** Numbers are aligned at the right. */
  right?: boolean;
  /** Left out on phones. */
  wide?: boolean;
  cell: (row: T) => ComponentChildren;
  sort?: (row: T) => string | number;
  /** For downloads, if the cell is rounded. */
  value?: (row: T) => string | number | null;
}

interface Contents<T> {
  columns: Column<T>[];
  rows: T[];
  id: (row: T) => string;
  /** The column that sorts the table at first. */
  first?: string;
  /** Buttons at the end of a row. */
  actions?: (row: T) => ComponentChildren;
}

const names = new Intl.Collator("en", { numeric: true });

/** A cell as data. */
function valueOf<T>(column: Column<T>, row: T): string | number | null {
  if (column.value) return column.value(row);
  const box = document.createElement("div");
  render(<>{column.cell(row)}</>, box);
  const text = box.textContent;
  render(null, box);
  return text === "–" ? null : column.right && /^-?[\d,]+$/.test(text) ? Number(text.replaceAll(",", "")) : text;
}

/** A table that is sorted by a click on a header. Rows are added as the user scrolls. */
export function Table<T>({ columns, rows, id, first, actions }: Contents<T>) {
  // A page can have several tables.
  const title = columns[0]!.name;
  const [sort, setSort] = parameter(`sort.${title}`);
  const order = sort ? { name: sort.replace(/^-/, ""), down: sort.startsWith("-") } : { name: first, down: true };
  const [shown, setShown] = useState(100);
  const end = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const observer = new IntersectionObserver((seen) => {
      if (seen.some((entry) => entry.isIntersecting)) setShown((shown) => shown + 200);
    });
    if (end.current) observer.observe(end.current);
    return () => observer.disconnect();
  }, [shown, shown < rows.length]);
  const by = columns.find((column) => column.name === order.name)?.sort;
  const sorted = by
    ? [...rows].sort((a, b) => {
        const [x, y] = order.down ? [by(b), by(a)] : [by(a), by(b)];
        return typeof x === "string" ? names.compare(x, String(y)) : x - Number(y);
      })
    : rows;
  const side = (column: Column<T>) => `${column.right ? "right" : ""} ${column.wide ? "wide" : ""}`;
  const data = () => sorted.map((row) => Object.fromEntries(columns.map((column) => [column.name, valueOf(column, row)])));
  return (
    <div class="scroll">
      <div class="above">
        <small class="dim">{many(rows.length, "row")}</small>
        {rows.length > 0 && <Download name={`${title.toLowerCase()}-table`} rows={data} />}
      </div>
      <table>
        <thead>
          <tr>
            {columns.map((column) => {
              const isBy = order.name === column.name;
              return (
                <th class={side(column)} aria-sort={isBy ? (order.down ? "descending" : "ascending") : undefined}>
                  {column.sort ? (
                    <button type="button" onClick={() => setSort(((isBy ? !order.down : column.right) ? "-" : "") + column.name)}>
                      {column.name}
                      {isBy && <span aria-hidden="true">{order.down ? " ↓" : " ↑"}</span>}
                    </button>
                  ) : (
                    column.name
                  )}
                </th>
              );
            })}
            {actions && <th class="right">Actions</th>}
          </tr>
        </thead>
        <tbody>
          {sorted.slice(0, shown).map((row) => (
            <tr key={id(row)}>
              {columns.map((column) => (
                <td class={side(column)}>{column.cell(row)}</td>
              ))}
              {actions && <td class="right row-actions">{actions(row)}</td>}
            </tr>
          ))}
        </tbody>
      </table>
      {shown < rows.length && <div ref={end} class="more" />}
    </div>
  );
}
