// Back and Forward return to the same place on a page. Browsers try that before the data has arrived.

history.scrollRestoration = "manual";

let entry = "";
let wanted = 0;

/** A table adds rows when its end is visible, so the page grows step by step. */
const growth = new ResizeObserver(() => {
  scrollTo(0, wanted);
  if (scrollY >= wanted - 1) growth.disconnect();
});

/** Before another entry of the history is shown. */
export function leave(): void {
  growth.disconnect();
  sessionStorage.setItem(entry, String(scrollY));
}

/** After the page of an entry is drawn. */
export function arrive(): void {
  if (!history.state) history.replaceState(`scroll ${Math.random()}`, "");
  if (entry === history.state) return;
  entry = history.state;
  const saved = sessionStorage.getItem(entry);
  wanted = Number(saved);
  if (saved) growth.observe(document.body);
}

addEventListener("popstate", leave);
addEventListener("pagehide", leave);
// From the first input on, the user decides.
for (const input of ["wheel", "pointerdown", "keydown"]) addEventListener(input, () => growth.disconnect(), { passive: true });
