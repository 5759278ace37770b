/** Who is signed in, the frame around the views, and the keys that work everywhere. */
import { useEffect, useRef, useState } from "preact/hooks";
import { type Refused, type Session, ask, signedOut } from "./api";
import { pause, usePaused } from "./live";
import { Applications } from "./pages/applications";
import { Cluster } from "./pages/cluster";
import { Devices } from "./pages/devices";
import { Recorder } from "./pages/recorder";
import { Request } from "./pages/request";
import { Search } from "./pages/search";
import { SignIn } from "./pages/sign-in";
import { Storage } from "./pages/storage";
import { Stored } from "./pages/stored";
import { Subscriptions } from "./pages/subscriptions";
import { Tree } from "./pages/tree";
import { Why } from "./pages/why";
import { Trouble } from "./parts";
import { type Route, go, here, to, useRoute } from "./route";

export interface View {
  scl: NonNullable<Session["scl"]>;
  session: Session;
  route: Route;
}

/** Page, name, the key after `g`, and what shows it. */
const views = [
  ["cluster", "Cluster", "c", Cluster],
  ["tree", "Tree", "t", Tree],
  ["applications", "Applications", "a", Applications],
  ["search", "Search", "s", Search],
  ["devices", "Devices", "d", Devices],
  ["subscriptions", "Subscriptions", "n", Subscriptions],
  ["stored", "Store and forward", "f", Stored],
  ["storage", "Storage", "u", Storage],
  ["recorder", "Recorder", "r", Recorder],
  ["why", "Why denied", "w", Why],
  ["request", "Request", "e", Request],
] as const;

export function App() {
  const [session, setSession] = useState<Session | null>();
  const [error, setError] = useState<Refused>();
  const route = useRoute();
  const begin = () =>
    ask<Session>("session").then(
      session => (setSession(session), setError(undefined)),
      (error: Refused) => (error.status === 401 ? setSession(null) : setError(error)),
    );
  useEffect(() => {
    begin();
    const out = () => setSession(null);
    signedOut.addEventListener("signed-out", out);
    return () => signedOut.removeEventListener("signed-out", out);
  }, []);
  const waits = !!error || (!!session && !session.scl);
  useEffect(() => {
    if (!waits) return;
    const timer = setInterval(begin, 2000);
    return () => clearInterval(timer);
  }, [waits]);

  if (session === null) return <SignIn done={setSession} />;
  if (!session?.scl) {
    return (
      <main class="alone">
        <Trouble error={error} />
        {session && <p class="notice">This edge is not connected to its cluster yet.</p>}
      </main>
    );
  }
  return <Frame session={session} scl={session.scl} route={route} out={() => setSession(null)} />;
}

function Frame({ session, scl, route, out }: View & { out: () => void }) {
  const help = useRef<HTMLDialogElement>(null);
  const paused = usePaused();
  useKeys(help);
  const [, name, , Shown] = views.find(([page]) => page === route.page) ?? views[0];
  useEffect(() => {
    document.title = `${route.path && ["tree", "devices"].includes(route.page) ? route.path.slice(route.path.lastIndexOf("/") + 1) : name} · ${scl.id}`;
  }, [route, name]);
  const end = () => ask("session", { method: "DELETE" }).then(out, out);
  return (
    <>
      <header>
        <a class="brand" href={to("cluster")}>
          Banyan <span>{scl.id}</span>
        </a>
        <nav aria-label="Views">
          {views.map(([page, name]) => (
            <a key={page} href={to(page, page === "tree" ? scl.base : "")} aria-current={page === route.page ? "page" : undefined}>
              {name}
            </a>
          ))}
        </nav>
        <div class="who">
          <button type="button" class="quiet" onClick={() => pause.turn()} aria-pressed={paused} title="p">
            {paused ? "Paused" : "Live"}
          </button>
          <Theme />
          <button type="button" class="quiet" onClick={() => help.current?.showModal()} title="?">
            Shortcuts
          </button>
          <span class="person">
            {session.name}
            {session.read_only && <small>read-only</small>}
          </span>
          <button type="button" class="quiet" onClick={end}>
            Sign out
          </button>
        </div>
      </header>
      <main>
        {/* What is entered into a request stays until another one is opened. */}
        <Shown key={route.page === "request" ? location.hash : route.page} session={session} scl={scl} route={route} />
      </main>
      <dialog ref={help} aria-label="Keyboard shortcuts" onClick={event => event.target === event.currentTarget && event.currentTarget.close()}>
        <form method="dialog">
          <h2>Keyboard shortcuts</h2>
          <dl class="keys">
            {views.map(([page, name, key]) => (
              <div key={page}>
                <dt>
                  <kbd>g</kbd> <kbd>{key}</kbd>
                </dt>
                <dd>{name}</dd>
              </div>
            ))}
            {[
              ["/", "Focus the filter or search field"],
              ["p", "Pause or resume updates"],
              ["↑ ↓ ← →", "Navigate the tree, expand or collapse"],
              ["Ctrl Enter", "Send the request"],
              ["?", "Show this list"],
            ].map(([key, name]) => (
              <div key={key}>
                <dt>
                  <kbd>{key}</kbd>
                </dt>
                <dd>{name}</dd>
              </div>
            ))}
          </dl>
          <button>Close</button>
        </form>
      </dialog>
    </>
  );
}

/** `g` and a letter goes to a view; the others do something where one is. */
function useKeys(help: { current: HTMLDialogElement | null }) {
  useEffect(() => {
    let going = 0;
    const pressed = (event: KeyboardEvent) => {
      const typing = (event.target as HTMLElement).closest("input, textarea, select, dialog");
      if (typing || event.ctrlKey || event.metaKey || event.altKey) return;
      const view = Date.now() - going < 1500 && views.find(([, , key]) => key === event.key);
      going = event.key === "g" ? Date.now() : 0;
      if (view) go(to(view[0], view[0] === "tree" ? here().path : ""));
      else if (event.key === "?") help.current?.showModal();
      else if (event.key === "p") pause.turn();
      else if (event.key === "/") document.querySelector<HTMLInputElement>("input[type=search]")?.focus();
      else return;
      event.preventDefault();
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);
}

const themes = ["", "light", "dark"];

/** As the system has it, until somebody chooses. */
function Theme() {
  const [theme, setTheme] = useState(localStorage.getItem("theme") ?? "");
  useEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem("theme", theme);
  }, [theme]);
  const next = themes[(themes.indexOf(theme) + 1) % themes.length]!;
  return (
    <button type="button" class="quiet" onClick={() => setTheme(next)} title="Theme: light, dark or system default">
      {{ light: "Light", dark: "Dark" }[theme] ?? "Auto"}
    </button>
  );
}
