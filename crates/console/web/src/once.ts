// A change happens once, however often it is clicked.
import { useRef, useState } from "preact/hooks";

/** Buttons that only switch something on the page. */
const SWITCHES = "th button, [aria-pressed], [aria-expanded]";

/** Drops the second half of a double click, and a held Enter. By then, another row or a dialog may be in that place. */
export function ignoreRepeats(): void {
  const drop = (event: Event) => {
    event.preventDefault();
    event.stopPropagation();
  };
  const click = (event: MouseEvent) => {
    const target = event.target as Element;
    const acts = target.matches("dialog") || (target.closest("button") && !target.closest(SWITCHES));
    if (event.detail > 1 && acts) drop(event);
  };
  const press = (event: KeyboardEvent) => {
    if (event.repeat && event.key === "Enter" && !(event.target instanceof HTMLTextAreaElement)) drop(event);
  };
  addEventListener("click", click, { capture: true });
  addEventListener("keydown", press, { capture: true });
}

/** Sends the change of a form, and keeps its outcome. After a success it sends nothing until `reset` is called. */
export function useChange<T>(send: () => Promise<T>) {
  const [state, setState] = useState<{ isBusy?: boolean; done?: T; error?: string }>({});
  const phase = useRef<"ready" | "busy" | "done">("ready");
  const outcome = useRef<T>(undefined);
  const submit = async (event?: Event) => {
    event?.preventDefault();
    if (phase.current !== "ready") return;
    phase.current = "busy";
    setState({ isBusy: true });
    try {
      const done = await send();
      [phase.current, outcome.current] = ["done", done];
      setState({ done });
    } catch (failure) {
      phase.current = "ready";
      setState({ error: (failure as Error).message });
    }
  };
  const reset = (applies: (done?: T) => boolean = () => true) => {
    if (phase.current !== "done" || !applies(outcome.current)) return;
    phase.current = "ready";
    setState({});
  };
  return { ...state, submit, reset };
}
