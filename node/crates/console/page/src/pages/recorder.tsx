/** Requests as they come in through this edge, for as long as somebody looks. */
import { useRef, useState } from "preact/hooks";
import type { View } from "../app";
import { type Recorded, ask } from "../api";
import { Because, isRefusal } from "../asking";
import { useLive } from "../live";
import { Breaking, Trouble, clock, pretty } from "../parts";
import { go, to } from "../route";

const KEPT = 500;

export function Recorder({ scl, route }: View) {
  const filters = Object.fromEntries(["below", "entity", "failed"].map(name => [name, route.query.get(name) ?? ""]));
  const query = new URLSearchParams(Object.entries(filters).filter(([, value]) => value)).toString();
  const known = useRef<{ query: string; found: Recorded[] }>({ query, found: [] });
  if (known.current.query !== query) known.current = { query, found: [] };
  const [chosen, choose] = useState<number>();
  const { data, error } = useLive(
    async signal => {
      const memory = known.current;
      const after = memory.found.at(-1)?.number ?? 0;
      const fresh = await ask<Recorded[]>(`requests?${new URLSearchParams(query)}&after=${after}`, { signal });
      memory.found = [...memory.found, ...fresh].slice(-KEPT);
      return memory.found;
    },
    1000,
    query,
  );
  const submit = (event: Event) => {
    event.preventDefault();
    const entered = new FormData(event.currentTarget as HTMLFormElement);
    go(to("recorder", "", Object.fromEntries([...entered].map(([name, value]) => [name, String(value).trim()]))));
  };
  const shown = data?.find(({ number }) => number === chosen);
  return (
    <>
      <h1>Recorder</h1>
      <form class="fields" onSubmit={submit} onChange={submit}>
        <label>
          Path prefix
          <input type="search" name="below" defaultValue={filters.below} placeholder={scl.base} spellcheck={false} autocapitalize="off" />
        </label>
        <label>
          Requesting entity
          <input name="entity" defaultValue={filters.entity} placeholder="any" spellcheck={false} autocapitalize="off" />
        </label>
        <label class="check">
          <input type="checkbox" name="failed" value="1" defaultChecked={!!filters.failed} /> Only rejected and failed
        </label>
      </form>
      <Trouble error={error} stale={!!data} />
      <div class={shown ? "recorded chosen" : "recorded"}>
        <ol aria-label="Requests" reversed>
          {[...(data ?? [])].reverse().map(one => (
            <li key={one.number}>
              <button type="button" aria-pressed={one.number === chosen} onClick={() => choose(one.number === chosen ? undefined : one.number)}>
                <time dateTime={one.at}>{clock(one.at).slice(-8)}</time>
                <Status of={one.status} />
                <b>{one.method}</b>
                <span class="uri">
                  <Breaking text={one.uri} />
                </span>
                <span class="by">
                  <Breaking text={one.entity || "anonymous"} />
                </span>
                <span class="figure">{Math.round(one.millis)} ms</span>
              </button>
            </li>
          ))}
        </ol>
        {shown && <Detail key={shown.number} one={shown} scl={scl} />}
      </div>
      {data && !data.length && <p class="none">No requests yet. This edge records its requests only while this view is open. Each edge has its own recorder. <a href={to("request", scl.base)}>Send a request</a></p>}
    </>
  );
}

export function Status({ of }: { of: number }) {
  return <span class={`status ${of >= 500 ? "failed" : of >= 400 ? "refused" : "done"}`}>{of}</span>;
}

const methods: Record<string, string> = { GET: "RETRIEVE", POST: "CREATE", PUT: "UPDATE", DELETE: "DELETE" };

function Detail({ one, scl }: { one: Recorded; scl: View["scl"] }) {
  const path = one.uri.replace(/^https?:\/\/[^/]+/, "");
  const target = path.split("?")[0]!;
  const refused = isRefusal(one.status) && one.entity && methods[one.method];
  return (
    <section aria-label="Request">
      <h2>
        {one.method} <Breaking text={path} />
      </h2>
      <p class="bar">
        <Status of={one.status} />
        <span>
          {one.entity || "anonymous"} from {one.source}
        </span>
        <span class="actions">
          <a href={to("tree", target)}>Resource</a>
          <a href={to("request", path, { method: one.method, from: one.entity, type: one.content_type, body: one.body })}>Resend</a>
        </span>
      </p>
      {refused && <Because scl={scl} from={one.entity} method={refused} target={target} />}
      {one.body && (
        <>
          <h3>Request body {one.content_type}</h3>
          <pre tabIndex={0}>{pretty(one.body, one.content_type)}</pre>
        </>
      )}
      {one.answer && (
        <>
          <h3>Response body</h3>
          <pre tabIndex={0}>{pretty(one.answer)}</pre>
        </>
      )}
      {!scl.open && one.status === 401 && !one.entity && <p class="none">The client did not authenticate.</p>}
    </section>
  );
}
