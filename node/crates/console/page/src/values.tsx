/** What a container got lately: a plot of the numbers in it, and the newest instances. */
import { useState } from "preact/hooks";
import { Refused, arrivals, scl as send } from "./api";
import { said } from "./asking";
import { useStream } from "./live";
import { Table, Trouble, When, bytes, clock } from "./parts";
import { Plot, type Points } from "./plot";
import { type Instance, instance, numbers, parse } from "./resource";

/** Instances that are kept in the page. */
const KEPT = 5000;
const LISTED = 12;
const PLOTS = 6;

const ranges = { "10 min": 600_000, "1 h": 3_600_000, "6 h": 21_600_000, "1 d": 86_400_000, "7 d": 604_800_000 };

export function Values({ path, as }: { path: string; as: string }) {
  const [range, setRange] = useState(ranges["1 h"]);
  const { data, error } = useStream<Instance>(
    async function* (last, signal) {
      const after = last ?? (await beginning(path, as, range, signal));
      for await (const events of arrivals(`${path}?lastEventId=${after}`, as, signal)) {
        const items = events.filter(({ data }) => data).map(({ data }) => instance(parse(data).attributes));
        yield { last: events.at(-1)?.id, items };
      }
    },
    KEPT,
    `${path} ${as} ${range}`,
  );
  if (!data) return <Trouble error={error} />;
  const newest = data.at(-1);
  const from = (newest?.at ?? 0) - range;
  const within = data.filter(({ at }) => at >= from);
  const series = drawn(within);
  return (
    <section aria-label="Values">
      <Trouble error={error} stale />
      {!newest && <p class="none">No values yet.</p>}
      {newest && (
        <div class="newest">
          <output class={(newest.text?.length ?? 0) > 24 ? "longer" : undefined}>
            {newest.text === undefined ? `${bytes(newest.size)} of ${newest.type}` : newest.text.slice(0, 400)}
          </output>
          <span class="quiet">
            <When at={newest.at} />
          </span>
          <label>
            Range
            <select value={range} onChange={event => setRange(Number(event.currentTarget.value))}>
              {Object.entries(ranges).map(([name, ms]) => (
                <option key={ms} value={ms}>
                  {name}
                </option>
              ))}
            </select>
          </label>
        </div>
      )}
      <div class="plots">
        {series.map(([name, points]) => points.length > 1 && <Plot key={name} name={name} points={points} label={`${name || "Values"} of ${path}`} />)}
      </div>
      {newest && (
        <Table
          label="Latest instances"
          plain
          id={({ id }) => id}
          rows={within.slice(-LISTED).reverse()}
          columns={[
            { name: "Created", of: ({ at }) => <time>{clock(at)}</time> },
            { name: "Content", of: ({ text }) => <code>{text?.slice(0, 200) ?? "(binary)"}</code>, long: true },
            { name: "Type", of: ({ type }) => type, extra: true },
            { name: "Size", of: ({ size }) => bytes(size), figure: true, extra: true },
            { name: "Instance", of: ({ id }) => <code>{id}</code>, extra: true },
          ]}
        />
      )}
    </section>
  );
}

/** The place before the values of a range, which ends with the newest one. An id begins with a time. */
async function beginning(path: string, as: string, range: number, signal: AbortSignal): Promise<string> {
  const answer = await send({ method: "GET", path: `${path}/latest`, as }, signal);
  if (answer.status !== 200 && answer.status !== 404) throw new Refused(answer.status, said(answer));
  const from = answer.status === 200 ? instance(parse(answer.body).attributes).at - range : 0;
  return `${Math.max(0, from).toString(16)}-0`;
}

/** The numbers of the instances, by their names. */
function drawn(found: Instance[]): [string, Points][] {
  const series = new Map<string, Points>();
  for (const { at, text } of found) {
    for (const [name, value] of numbers(text)) {
      const points = series.get(name) ?? [];
      series.set(name, points);
      points.push([at, value]);
    }
  }
  return [...series].slice(0, PLOTS);
}
