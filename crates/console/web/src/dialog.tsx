// Dialogs. What a user has typed stays until the user sends or discards it.
import { type ComponentChildren, createContext } from "preact";
import { useContext, useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";

type Draw = (close: () => void) => ComponentChildren;

const OPEN = "kalda-dialog";
const IsSuspended = createContext(false);

/** Opens a dialog that outlasts its button: the row may go, the topic may be deleted, or the session may end. */
export function openDialog(draw: Draw): void {
  dispatchEvent(new CustomEvent(OPEN, { detail: draw }));
}

/** The place of that dialog. It steps back while its user logs in again, and is not shown to another user. */
export function Dialogs({ user, isSuspended }: { user: string | null; isSuspended: boolean }) {
  const [open, setOpen] = useState<{ draw: Draw; user: string | null }>();
  useLayoutEffect(() => {
    const show = (event: Event) => setOpen({ draw: (event as CustomEvent<Draw>).detail, user });
    addEventListener(OPEN, show);
    return () => removeEventListener(OPEN, show);
  }, [user]);
  const isOwn = isSuspended || open?.user === user;
  useEffect(() => void (isOwn || setOpen(undefined)), [isOwn]);
  return <IsSuspended.Provider value={isSuspended}>{isOwn && open?.draw(() => setOpen(undefined))}</IsSuspended.Provider>;
}

/** `isDone` says that the text has been sent. */
export function Dialog({ title, isDone, onClose, children }: { title: string; isDone?: boolean; onClose: () => void; children: ComponentChildren }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const isSuspended = useContext(IsSuspended);
  const [hasTyped, beganOutside] = [useRef(false), useRef(false)];
  const [isWarned, setWarned] = useState(false);
  useLayoutEffect(() => {
    if (isSuspended) return;
    const opened = dialog.current!;
    opened.showModal();
    opened.querySelector<HTMLElement>("input, select")?.focus();
    // Closing gives the focus back to the button that opened the dialog.
    return () => opened.close();
  }, [isSuspended]);
  const hasText = () => hasTyped.current && !isDone;
  const onInput = (event: Event) => {
    hasTyped.current ||= !(event.target instanceof HTMLSelectElement);
    setWarned(false);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key !== "Escape" || !hasText() || isWarned) return;
    event.preventDefault();
    setWarned(true);
  };
  const onClick = (event: MouseEvent) => {
    if (event.target !== dialog.current || !beganOutside.current) return;
    if (hasText()) setWarned(true);
    else dialog.current!.close();
  };
  return (
    <dialog
      ref={dialog}
      aria-label={title}
      onClose={() => isSuspended || onClose()}
      onMouseDown={(event) => (beganOutside.current = event.target === dialog.current)}
      {...{ onInput, onKeyDown, onClick }}
    >
      <div class="inside">
        <div class="title">
          <h2>{title}</h2>
          {isWarned && (
            <small class="dim" role="status">
              Esc or ✕ discards your text.
            </small>
          )}
          <button type="button" class="plain" aria-label="Close" onClick={() => dialog.current!.close()}>
            ✕
          </button>
        </div>
        {children}
      </div>
    </dialog>
  );
}
