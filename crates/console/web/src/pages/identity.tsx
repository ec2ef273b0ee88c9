// Who the brokers take the user for, in the words that an ACL needs.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Session, useData } from "../api";
import { Dialog, Empty, useSession } from "../ui";

function Principals() {
  const first = useSession();
  // A renewed token can have other groups.
  const { user, groups } = useData<Session>("/api/session", 60).data ?? first;
  return (
    <p class="principals">
      ACLs know you as <code>User:{user}</code>
      {groups?.map((group) => (
        <>
          , <code>Group:{group}</code>
        </>
      ))}
      .{groups?.length === 0 && " Your token has no groups."}
    </p>
  );
}

export function Identity() {
  const [isOpen, setOpen] = useState(false);
  const { name, user } = useSession();
  return (
    <>
      <button type="button" class="plain" onClick={() => setOpen(true)}>
        Account
      </button>
      {isOpen && (
        <Dialog title={name ?? user!} onClose={() => setOpen(false)}>
          <div class="fields">
            <Principals />
          </div>
        </Dialog>
      )}
    </>
  );
}

/** An empty list. The brokers do not tell whether it hides something. */
export function NoneVisible({ what, children }: { what: string; children: ComponentChildren }) {
  const { user } = useSession();
  return (
    <Empty title={user ? `There are no ${what} that you may see` : `There are no ${what} yet`}>
      {user && <Principals />}
      {children}
    </Empty>
  );
}
