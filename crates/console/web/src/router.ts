// The address bar is the state: a link shows another person the same page.
import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { arrive, leave } from "./scroll";

export interface Place {
  parts: string[];
  query: URLSearchParams;
}

function here(): Place {
  const parts = location.pathname.split("/").filter(Boolean).map(decodeURIComponent);
  return { parts, query: new URLSearchParams(location.search) };
}

const CHANGED = "kalda-place";

export function go(to: string, how: "push" | "replace" = "push"): void {
  const before = location.pathname;
  if (how === "push") {
    leave();
    history.pushState(null, "", to);
  } else {
    history.replaceState(history.state, "", to);
  }
  if (location.pathname !== before) scrollTo(0, 0);
  dispatchEvent(new Event(CHANGED));
}

/** The address of a page. */
export function to(...parts: (string | number)[]): string {
  return "/" + parts.map((part) => encodeURIComponent(part)).join("/");
}

/** Changes parameters of the current address. Empty ones are removed. */
export function setQuery(changes: Record<string, string | undefined>, how: "push" | "replace" = "replace"): void {
  const query = new URLSearchParams(location.search);
  for (const [name, value] of Object.entries(changes)) {
    if (value) query.set(name, value);
    else query.delete(name);
  }
  const text = query.toString();
  go(location.pathname + (text ? "?" + text : ""), how);
}

/** A parameter of the address as the state of a control, so that it survives Back. */
export function parameter(name: string): [string, (value: string) => void] {
  return [here().query.get(name) ?? "", (value) => setQuery({ [name]: value })];
}

export function usePlace(): Place {
  const [place, setPlace] = useState(here);
  useLayoutEffect(arrive, [place]);
  useEffect(() => {
    const update = () => setPlace(here());
    const click = (event: MouseEvent) => {
      const link = (event.target as Element).closest?.("a");
      const isPlain = event.button === 0 && !event.metaKey && !event.ctrlKey && !event.shiftKey && !event.altKey;
      if (!link || !isPlain || link.target || link.hash || link.origin !== location.origin || link.hasAttribute("download")) return;
      event.preventDefault();
      go(link.pathname + link.search);
      scrollTo(0, 0);
    };
    addEventListener("popstate", update);
    addEventListener(CHANGED, update);
    document.addEventListener("click", click);
    return () => {
      removeEventListener("popstate", update);
      removeEventListener(CHANGED, update);
      document.removeEventListener("click", click);
    };
  }, []);
  return place;
}
