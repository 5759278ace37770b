/** Traffic plots for the last hour across all edges, and the table of edges. */
import { type Edge, type Minute, ask } from "./api";
import { ONE_MINUTE } from "./calendar";
import { useLive } from "./live";
import { Table, count, span } from "./parts";
import { Plot } from "./plot/plot";
import type { Point } from "./plot/points";

/** Edges report every ten seconds. */
const EVERY = 5000;
/** Number of recent minutes over which the failure rate is computed. */
const RECENT = 5;

export const useEdges = () => useLive(async signal => (await ask<{ edges: Edge[] }>("edges", { signal })).edges, EVERY, "edges");

/** Requests of all edges in one minute. */
interface Sum {
  at: number;
  perSecond: number;
  requests: number;
  failed: number;
  /** Latency of the slowest edge, in milliseconds; `undefined` if there were no responses. */
  median?: number;
  p99?: number;
}

/** Aggregates the per-minute statistics of all edges, in chronological order. */
export function sums(edges: Edge[]): Sum[] {
  const found = new Map<number, Sum>();
  for (const minute of edges.flatMap(edge => edge.minutes)) {
    const sum = found.get(minute.at_ms) ?? { at: minute.at_ms, perSecond: 0, requests: 0, failed: 0 };
    found.set(sum.at, sum);
    sum.perSecond += perSecond(minute);
    sum.requests += minute.requests;
    sum.failed += minute.failed;
    sum.median = slower(sum.median, minute.median_us);
    sum.p99 = slower(sum.p99, minute.p99_us);
  }
  return [...found.values()].sort((one, other) => one.at - other.at);
}

const perSecond = (minute?: Minute) => (minute?.counted_ms ? (minute.requests * 1000) / minute.counted_ms : 0);
const slower = (known: number | undefined, us: number | null) => (us === null ? known : Math.max(known ?? 0, us / 1000));

/** Returns the percentage of recent requests that failed. */
export function failing(all: Sum[]): number {
  const recent = all.slice(-RECENT);
  const requests = recent.reduce((sum, minute) => sum + minute.requests, 0);
  return requests ? (100 * recent.reduce((sum, minute) => sum + minute.failed, 0)) / requests : 0;
}

export function Traffic({ all }: { all: Sum[] }) {
  const plots: [string, Point[]][] = [
    ["Requests per second", all.map(({ at, perSecond }) => ({ time: at, value: perSecond }))],
    ["p99 latency (ms)", all.flatMap(({ at, p99 }) => (p99 === undefined ? [] : [{ time: at, value: p99 }]))],
    ["Failed requests per minute", all.map(({ at, failed }) => ({ time: at, value: failed }))],
  ];
  return (
    <div class="plots">
      {plots.map(([name, points]) => points.length > 1 && <Plot key={name} name={name} points={points} interval={ONE_MINUTE} includesZero label={`${name} in the last hour`} />)}
    </div>
  );
}

/** The table of edges. `answering` is the number of responsive nodes, and `nodes` the total. */
export function Edges({ edges, nodes, answering }: { edges: Edge[]; nodes: number; answering: number }) {
  const newest = ({ minutes }: Edge) => minutes.at(-1);
  return (
    <Table
      label="Edges"
      id={({ edge }) => edge}
      rows={edges}
      none="No edges are reporting. Edges of older releases and edges with egress.slots = 0 do not report."
      mark={edge => (edge.members < answering ? "bad" : undefined)}
      columns={[
        { name: "Host", of: ({ host, edge }) => <code>{host || edge}</code> },
        { name: "Address", of: ({ listen }) => <code>{listen || "–"}</code>, long: true },
        { name: "Nodes", of: ({ members }) => `${members} of ${nodes}`, figure: true },
        { name: "Connections", of: ({ connections }) => count(connections), figure: true },
        { name: "Requests/s", of: edge => rate(perSecond(newest(edge))), figure: true },
        { name: "Failed", of: edge => count(newest(edge)?.failed ?? 0), figure: true, extra: true },
        { name: "Median", of: edge => milliseconds(newest(edge)?.median_us), figure: true, extra: true },
        { name: "p99", of: edge => milliseconds(newest(edge)?.p99_us), figure: true },
        { name: "Uptime", of: ({ up_ms }) => span(up_ms), figure: true, extra: true },
        { name: "Release", of: ({ release }) => release || "–", extra: true },
      ]}
    />
  );
}

/** Formats a latency with two significant digits, or as a whole number from 100 ms. */
function milliseconds(us: number | null | undefined): string {
  if (us == null) return "–";
  const ms = us / 1000;
  return `${ms < 100 ? Number(ms.toPrecision(2)) : count(Math.round(ms))} ms`;
}

export const rate = (value: number) => (value === 0 ? "0" : value < 10 ? value.toFixed(1) : count(Math.round(value)));
