/** Any request to the SCL, in anybody's name, and the same for a shell. */
import { useEffect, useRef, useState } from "preact/hooks";
import type { View } from "../app";
import { type Answer, type Asked, type Refused, scl as send } from "../api";
import { Because, isRefusal, said } from "../asking";
import { Copy, Trouble, pretty } from "../parts";
import { beginnings, curl, local, parse, writable } from "../resource";
import { to } from "../route";
import { Status } from "./recorder";

const methods = { GET: "RETRIEVE", POST: "CREATE", PUT: "UPDATE", DELETE: "DELETE" };
const types = ["application/json", "application/xml", "text/plain"];

interface Sent {
  asked: Asked;
  answer: Answer;
}

/** Of this tab; gone with it. */
const sent: Sent[] = [];

export function Request({ scl, session, route }: View) {
  const given = (name: string) => route.query.get(name) ?? "";
  const [method, setMethod] = useState(given("method") || "GET");
  const [path, setPath] = useState(route.path || scl.base);
  const [as, setAs] = useState(given("from") || given("as") || scl.base);
  const [type, setType] = useState(given("type") || types[0]!);
  const [body, setBody] = useState(given("body"));
  const [result, setResult] = useState<Sent>();
  const [error, setError] = useState<Refused>();
  const [busy, setBusy] = useState(false);
  const form = useRef<HTMLFormElement>(null);
  const hasBody = method === "POST" || method === "PUT";

  // A new one begins as its kind does, a changed one as it is.
  useEffect(() => {
    if (body || !hasBody) return;
    if (method === "POST") {
      const beginning = beginnings[path.slice(path.lastIndexOf("/") + 1)];
      if (beginning) setBody(JSON.stringify(beginning, null, 2));
      return;
    }
    const end = new AbortController();
    send({ method: "GET", path, as }, end.signal).then(
      answer => answer.status === 200 && setBody(JSON.stringify(writable(parse(answer.body)), null, 2)),
      (error: Refused) => end.signal.aborted || setError(error),
    );
    return () => end.abort();
  }, [method]);

  const asked: Asked = { method, path, as, headers: hasBody && body ? { "Content-Type": type } : {}, body: hasBody && body ? body : undefined };
  const barred = session.read_only && method !== "GET";
  const submit = async (event: Event) => {
    event.preventDefault();
    setBusy(true);
    setError(undefined);
    try {
      const answer = await send(asked);
      sent.unshift({ asked, answer });
      sent.length = Math.min(sent.length, 30);
      setResult(sent[0]);
    } catch (error) {
      setResult(undefined);
      setError(error as Refused);
    }
    setBusy(false);
  };
  const again = ({ asked }: Sent) => {
    setMethod(asked.method);
    setPath(asked.path);
    setAs(asked.as);
    setType(asked.headers?.["Content-Type"] ?? type);
    setBody(asked.body ?? "");
  };
  return (
    <>
      <h1>Request</h1>
      <div class="request">
        <form ref={form} class="fields" onSubmit={submit} onKeyDown={event => event.ctrlKey && event.key === "Enter" && form.current?.requestSubmit()}>
          <label class="narrow">
            Method
            <select value={method} onChange={event => setMethod(event.currentTarget.value)}>
              {Object.keys(methods).map(name => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </label>
          <label class="wide">
            Path
            <input required value={path} onInput={event => setPath(event.currentTarget.value)} pattern="/.*" spellcheck={false} autocapitalize="off" />
          </label>
          <label class="all">
            Send as
            <input required value={as} onInput={event => setAs(event.currentTarget.value)} spellcheck={false} autocapitalize="off" />
          </label>
          {hasBody && (
            <>
              <label class="all">
                Body
                <textarea rows={12} value={body} onInput={event => setBody(event.currentTarget.value)} spellcheck={false} />
              </label>
              <label>
                Content-Type
                <input list="types" value={type} onInput={event => setType(event.currentTarget.value)} spellcheck={false} />
                <datalist id="types">
                  {types.map(name => (
                    <option key={name} value={name} />
                  ))}
                </datalist>
              </label>
            </>
          )}
          <button disabled={busy || barred} class={method === "DELETE" ? "danger" : undefined}>
            {method === "DELETE" ? "Delete recursively" : "Send"}
          </button>
          {barred && <small>You have read-only access.</small>}
        </form>
        <section aria-label="curl" class="curl">
          <h2>
            Equivalent curl command <Copy text={curl(asked, scl)} />
          </h2>
          <pre tabIndex={0}>{curl(asked, scl)}</pre>
        </section>
      </div>
      <Trouble error={error} />
      {result && <Answered {...result} scl={scl} />}
      {!!sent.length && (
        <section aria-label="History">
          <h2>Sent from this tab</h2>
          <ul class="sent">
            {sent.map((one, index) => (
              <li key={sent.length - index}>
                <button type="button" class="quiet" onClick={() => again(one)}>
                  <Status of={one.answer.status} /> <b>{one.asked.method}</b> <span class="uri">{one.asked.path}</span>
                </button>
              </li>
            ))}
          </ul>
        </section>
      )}
    </>
  );
}

function Answered({ asked, answer, scl }: Sent & { scl: View["scl"] }) {
  const location = local(answer.headers.find(([name]) => name === "location")?.[1], scl);
  const type = answer.headers.find(([name]) => name === "content-type")?.[1] ?? "";
  return (
    <section aria-label="Response" class="answer">
      <h2>
        <Status of={answer.status} /> {answer.reason} <small>{Math.round(answer.millis)} ms</small>
      </h2>
      {isRefusal(answer.status) && (
        <Because scl={scl} from={asked.as} method={methods[asked.method as keyof typeof methods]} target={asked.path.split("?")[0]!} said={said(answer)} />
      )}
      {location && (
        <p>
          <a href={to("tree", location)}>{location}</a>
        </p>
      )}
      <dl class="attributes">
        {answer.headers.map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      {answer.body && <pre tabIndex={0}>{pretty(answer.body, type)}</pre>}
    </section>
  );
}
