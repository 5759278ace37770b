/** In whose name something is asked, and why it was refused. */
import { useState } from "preact/hooks";
import type { View } from "./app";
import { type Answer, type Asked, type Explanation, Refused, ask, scl as send } from "./api";
import { useLive } from "./live";
import { Trouble } from "./parts";
import { Remedy } from "./remedy";
import { type Resource, parse } from "./resource";
import { go, here, to, useRoute } from "./route";

/** The requestingEntity of what the views read. Unless somebody says otherwise it is the SCL itself, which may do everything. */
export function useAs(scl: View["scl"]): string {
  return useRoute().query.get("as") ?? scl.base;
}

export function As({ scl }: { scl: View["scl"] }) {
  const as = useAs(scl);
  const choose = (text: string) => {
    const { page, path, query } = here();
    const entity = text.trim();
    go(to(page, path, { ...Object.fromEntries(query), as: entity === scl.base ? "" : entity }));
  };
  return (
    <form class="as" onSubmit={event => (event.preventDefault(), choose(String(new FormData(event.currentTarget).get("as"))))}>
      <label>
        Read as
        <input key={as} name="as" defaultValue={as} spellcheck={false} autocapitalize="off" onChange={event => choose(event.currentTarget.value)} />
      </label>
      {as === scl.base ? (
        <small>this SCL, which has full access</small>
      ) : (
        <button type="button" class="quiet" onClick={() => choose(scl.base)}>
          Reset to this SCL
        </button>
      )}
    </form>
  );
}

/** Whether access rights may be behind a status: what one must not know of is not found. */
export const isRefusal = (status: number) => [401, 403, 404].includes(status);

/** What the SCL says about a refusal. */
export function said({ body, reason }: Pick<Answer, "body" | "reason">): string {
  try {
    const { statusCode, additionalInfo } = JSON.parse(body).errorInfo;
    return [statusCode, additionalInfo].filter(Boolean).join(": ");
  } catch {
    return reason;
  }
}

/** A resource as this entity may read it. */
export async function read(path: string, as: string, signal?: AbortSignal): Promise<Resource> {
  const answer = await send({ method: "GET", path, as }, signal);
  if (answer.status !== 200) throw new Refused(answer.status, said(answer));
  return parse(answer.body);
}

/** The same, or undefined if there is none that this entity may read. */
export const find = (path: string, as: string, signal?: AbortSignal) =>
  read(path, as, signal).catch((error: Refused) => {
    if (isRefusal(error.status)) return undefined;
    throw error;
  });

/** Sends what a button changes, and calls `done` if it was accepted. */
export function useChange(as: string, done: () => void) {
  const [{ busy, error }, setState] = useState<{ busy: boolean; error?: Refused }>({ busy: false });
  const change = async (asked: Omit<Asked, "as">) => {
    setState({ busy: true });
    try {
      const answer = await send({ ...asked, as });
      if (answer.status >= 300) throw new Refused(answer.status, said(answer));
      setState({ busy: false });
      done();
    } catch (error) {
      setState({ busy: false, error: error as Refused });
    }
  };
  return { busy, error, change };
}

/** The rule that decides about a request, and what in it did. `said`: the answer that somebody wonders about. */
export function Because({ said, scl, ...request }: { from: string; method: string; target: string; scl: View["scl"]; said?: string }) {
  const question = new URLSearchParams(request).toString();
  const { data, error } = useLive(signal => ask<Explanation>(`explain?${question}`, { signal }), 0, question);
  if (!data) {
    return (
      <>
        {said && <p class="notice bad">{said}</p>}
        <Trouble error={error} />
      </>
    );
  }
  return (
    <section class={`verdict ${data.allowed ? "good" : "bad"}`} aria-label="Explanation">
      <h2>{said ?? (data.allowed ? "Allowed" : `Denied: ${data.refused}`)}</h2>
      <ol>
        {data.because.map(line => (
          <li key={line}>{line}</li>
        ))}
      </ol>
      {!data.allowed && <Remedy from={request.from} target={request.target} because={data.because} scl={scl} />}
    </section>
  );
}
