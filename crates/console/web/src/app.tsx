// The frame around every page: login, navigation and shortcuts.
import { useCallback, useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Session, get, post, useData, useOutdated } from "./api";
import { Dialogs } from "./dialog";
import { duration } from "./format";
import { Access } from "./pages/access";
import { Changes } from "./pages/changes";
import { Clients } from "./pages/clients";
import { Cluster } from "./pages/cluster";
import { Group } from "./pages/group";
import { Groups } from "./pages/groups";
import { Identity } from "./pages/identity";
import { Jobs } from "./pages/jobs";
import { Login } from "./pages/login";
import { Moves } from "./pages/moves";
import { Queues } from "./pages/queues";
import { Schemas } from "./pages/schemas";
import { SearchTopics } from "./pages/search";
import { Settings } from "./pages/settings";
import { Topic } from "./pages/topic";
import { Topics } from "./pages/topics";
import { Transactions } from "./pages/transactions";
import { type Place, go, usePlace } from "./router";
import { Dialog, Empty, Problem, SessionContext, clusterName } from "./ui";
import { ZONES, chooseZone, chosenZone, zoneName } from "./zone";

// The path, the name, the second key of the shortcut, and the icon.
const PAGES = [
  ["", "Cluster", "c", "M4 5h16v5H4zM4 14h16v5H4zM8 7.5h.01M8 16.5h.01"],
  ["topics", "Topics", "t", "M4 6h16M4 12h16M4 18h10"],
  ["groups", "Groups", "g", "M9 11a3 3 0 1 0 0-6 3 3 0 0 0 0 6ZM3 19c0-3 2.7-5 6-5s6 2 6 5M16 11a2.5 2.5 0 1 0 0-5M17 14c2.400 .5 4 2.200 4 5"],
  ["queues", "Queues", "q", "M4 8h4v8H4zM10 8h4v8h-4zM17 12h4l-2-2M21 12l-2 2"],
  ["schemas", "Schemas", "h", "M9 4H7v6l-3 2 3 2v6h2M15 4h2v6l3 2-3 2v6h-2"],
  ["clients", "Clients", "l", "M4 5h16v11H4zM9 20h6M12 16v4"],
  ["moves", "Moves", "m", "M4 8h14l-3-3M20 16H6l3 3"],
  ["jobs", "Jobs", "j", "M12 4a8 8 0 1 0 0 16 8 8 0 0 0 0-16ZM12 8v4l3 2"],
  ["transactions", "Transactions", "x", "M5 12l4 4L19 6"],
  ["changes", "Changes", "n", "M8 5 4 9l4 4M4 9h10a5 5 0 0 1 0 10h-3"],
  ["access", "Access", "a", "M6 11h12v9H6zM9 11V8a3 3 0 0 1 6 0v3"],
  ["settings", "Settings", "s", "M4 7h9M17 7h3M4 17h3M11 17h9M15 5v4M9 15v4"],
] as const;

function page({ parts, query }: Place) {
  const [kind, name] = parts;
  if (!kind) return <Cluster />;
  if (kind === "topics") return name ? <Topic key={name} name={name} query={query} /> : <Topics />;
  if (kind === "search") return <SearchTopics query={query} />;
  if (kind === "groups") return name ? <Group key={name} name={name} /> : <Groups />;
  if (kind === "queues") return <Queues />;
  if (kind === "schemas") return <Schemas query={query} />;
  if (kind === "clients") return <Clients />;
  if (kind === "moves") return <Moves />;
  if (kind === "jobs") return <Jobs />;
  if (kind === "transactions") return <Transactions />;
  if (kind === "changes") return <Changes />;
  if (kind === "access") return <Access />;
  if (kind === "settings") return <Settings />;
  return <Empty title="There is no such page" />;
}

export function App() {
  const [session, setSession] = useState<Session>();
  const [error, setError] = useState<string>();
  const load = useCallback(() => {
    get<Session>("/api/session").then(setSession, (failure: Error) => {
      setError(failure.message);
      setTimeout(load, 2000);
    });
  }, []);
  useEffect(() => {
    load();
    addEventListener("kalda-login", load);
    return () => removeEventListener("kalda-login", load);
  }, []);
  if (!session) return error ? <Problem>{error}</Problem> : null;
  return (
    <SessionContext.Provider value={session}>
      {session.isReady ? (
        <Frame session={session} onChange={setSession} />
      ) : (
        <main class="alone">
          <Login session={session} onLogin={setSession} />
        </main>
      )}
      <Dialogs user={session.user} isSuspended={!session.isReady} />
    </SessionContext.Provider>
  );
}

function Frame({ session, onChange }: { session: Session; onChange: (session: Session) => void }) {
  const place = usePlace();
  const [showsKeys, setShowsKeys] = useState(false);
  useShortcuts(() => setShowsKeys(true));
  // Screen readers and the keyboard go on at the new page.
  const shown = place.parts.join("/");
  const last = useRef(shown);
  useLayoutEffect(() => {
    if (last.current !== shown) document.getElementById("main")?.focus({ preventScroll: true });
    last.current = shown;
  }, [shown]);
  return (
    <>
      <a class="skip" href="#main">
        Skip to the page
      </a>
      <aside>
        <a class="brand" href="/">
          <img src="/assets/icon.svg" alt="" width="26" height="26" />
          <span>
            Kalda <small>{clusterName(session)}</small>
          </span>
        </a>
        <nav aria-label="Pages">
          {PAGES.map(([path, name, , icon]) => (
            <a href={`/${path}`} aria-current={(place.parts[0] ?? "") === path ? "page" : undefined}>
              <svg viewBox="0 0 24 24" aria-hidden="true">
                <path d={icon} />
              </svg>
              <span>{name}</span>
            </a>
          ))}
        </nav>
        <Account session={session} onChange={onChange} onKeys={() => setShowsKeys(true)} />
      </aside>
      <main id="main" tabIndex={-1}>
        <Outdated />
        {place.parts.length > 0 && <AbsentBrokers />}
        {page(place)}
      </main>
      {showsKeys && <Keys onClose={() => setShowsKeys(false)} />}
    </>
  );
}

function Outdated() {
  const part = useOutdated();
  if (!part) return null;
  return (
    <p class="problem outdated">
      {part.at && `This page shows old data, from ${duration(Date.now() - part.at)} ago. `}
      <span role="alert">{part.why}</span>
    </p>
  );
}

/** The cluster's page says more. */
function AbsentBrokers() {
  const absent = useData<{ absent: number[] }>("/api/brokers").data?.absent.map(String);
  if (!absent?.length) return null;
  const who = absent.length === 1 ? `Broker ${absent[0]} does` : `Brokers ${new Intl.ListFormat("en").format(absent)} do`;
  return (
    <Problem>
      {who} not respond, so this page may be incomplete. <a href="/">See the cluster</a>
    </Problem>
  );
}

function Account({ session, onChange, onKeys }: { session: Session; onChange: (session: Session) => void; onKeys: () => void }) {
  const [scheme, setScheme] = useState(localStorage.getItem("scheme") ?? "");
  useEffect(() => {
    document.documentElement.style.colorScheme = scheme || "light dark";
    localStorage.setItem("scheme", scheme);
  }, [scheme]);
  const isDark = scheme ? scheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  return (
    <footer>
      <span class="who" title={session.allowsChanges ? undefined : "console.write.enable=true allows changes"}>
        {session.name ?? session.user ?? "Anonymous user"}
        <small>{!session.allowsChanges ? "Read-only console" : session.needsLogin ? "Changes as your ACLs allow" : "Changes are allowed"}</small>
      </span>
      <Zone />
      <button type="button" class="plain" aria-label="Keyboard shortcuts" title="Keyboard shortcuts" onClick={onKeys}>
        ?
      </button>
      <button type="button" class="plain" aria-label="Light or dark" title="Light or dark" onClick={() => setScheme(isDark ? "light" : "dark")}>
        {isDark ? "☀" : "☾"}
      </button>
      {session.user && <Identity />}
      {session.user && (
        <button type="button" class="plain" onClick={() => post<Session>("/api/logout").then(onChange)}>
          Log out
        </button>
      )}
    </footer>
  );
}

function Zone() {
  const [isOpen, setOpen] = useState(false);
  const choose = (zone: string) => {
    chooseZone(zone);
    // Draws the page again.
    go(location.href, "replace");
  };
  return (
    <>
      <button type="button" class="plain" aria-label={`Time zone: ${zoneName()}`} title="Time zone" onClick={() => setOpen(true)}>
        {zoneName().split("/").at(-1)}
      </button>
      {isOpen && (
        <Dialog title="Time zone" onClose={() => setOpen(false)}>
          <div class="fields">
            <label>
              Show and enter times in
              <select value={chosenZone()} onChange={(event) => choose(event.currentTarget.value)}>
                <option value="">the zone of this browser</option>
                {ZONES.map((zone) => (
                  <option>{zone}</option>
                ))}
              </select>
            </label>
          </div>
        </Dialog>
      )}
    </>
  );
}

/** `g t` goes to the topics, `/` to the search field, `?` shows the keys. */
function useShortcuts(showKeys: () => void) {
  useEffect(() => {
    let isGoing = false;
    const press = (event: KeyboardEvent) => {
      const isText = (event.target as Element).matches("input, textarea, select, dialog *");
      if (isText || event.ctrlKey || event.metaKey || event.altKey) return;
      const wasGoing = isGoing;
      isGoing = event.key === "g";
      const page = PAGES.find(([, , key]) => key === event.key);
      if (wasGoing && page) {
        go(`/${page[0]}`);
      } else if (event.key === "/") {
        event.preventDefault();
        document.querySelector<HTMLInputElement>("[data-search]")?.focus();
      } else if (event.key === "?") {
        showKeys();
      }
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
}

function Keys({ onClose }: { onClose: () => void }) {
  return (
    <Dialog title="Keyboard shortcuts" onClose={onClose}>
      <dl class="keys">
        {PAGES.map(([, name, key]) => (
          <div>
            <dt>
              <kbd>g</kbd> <kbd>{key}</kbd>
            </dt>
            <dd>{name}</dd>
          </div>
        ))}
        <div>
          <dt>
            <kbd>/</kbd>
          </dt>
          <dd>Search</dd>
        </div>
        <div>
          <dt>
            <kbd>Esc</kbd>
          </dt>
          <dd>Close</dd>
        </div>
      </dl>
    </Dialog>
  );
}
