/** What the user has selected in the view of a container's readings. The URL holds all of it. */
import { DAY, HOUR, type Interval, MINUTE, intervals, startOf } from "../calendar";
import { go, here, to } from "../route";

/** Preset ranges, which end with the newest reading so that they are never empty. */
export const ranges = {
  "10m": { label: "Newest 10 minutes", ms: 10 * MINUTE },
  "1h": { label: "Newest hour", ms: HOUR },
  "1d": { label: "Newest day", ms: DAY },
  "7d": { label: "Newest 7 days", ms: 7 * DAY },
  "30d": { label: "Newest 30 days", ms: 30 * DAY },
  "1y": { label: "Newest year", ms: 365 * DAY },
  all: { label: "All", ms: Infinity },
};

export const summaries = { mean: "Mean", sum: "Sum", consumption: "Consumption", increase: "Increase" };
export type Summary = keyof typeof summaries;

const defaultRanges = { hour: "7d", day: "30d", week: "1y", month: "1y" } as const;

export interface Selection {
  /** `undefined` selects all series, and an empty name selects the readings without a name. */
  name?: string;
  /** `undefined` selects every unit of the name. */
  unit?: string;
  range: keyof typeof ranges | "custom";
  /** The bounds of a custom range. An invalid bound is NaN. */
  since?: number;
  until?: number;
  /** `undefined` chooses the interval automatically. */
  interval?: Interval;
  summary: Summary;
}

export function parseSelection(query: URLSearchParams): Selection {
  const interval = keyIn(intervals, query.get("interval"));
  const since = parseTime(query.get("since"));
  const until = parseTime(query.get("until"));
  const preset = keyIn(ranges, query.get("range")) ?? defaultRanges[interval ?? "hour"];
  return {
    name: query.has("unnamed") ? "" : query.get("name") || undefined,
    unit: query.get("unit") || undefined,
    range: since === undefined && until === undefined ? preset : "custom",
    since,
    until,
    interval: interval && intervals[interval],
    summary: keyIn(summaries, query.get("summary")) ?? "mean",
  };
}

/** Changes parameters in the URL. An empty value removes a parameter. */
export function select(changes: Record<string, string>): void {
  const { page, path, query } = here();
  go(to(page, path, { ...Object.fromEntries(query), ...changes }));
}

/** Returns the bounds of the selected range. With an interval, a preset starts at the start of an interval. */
export function boundsOf({ range, since, until, interval }: Selection, newest: number): { since?: number; until: number } {
  if (range === "custom") return { since, until: until ?? Math.max(newest, since ?? newest) + 1 };
  if (range === "all") return { until: newest + 1 };
  const { ms } = ranges[range];
  return { since: interval ? startOf(interval, newest, 1 - Math.max(1, Math.round(ms / interval.ms))) : newest + 1 - ms, until: newest + 1 };
}

function keyIn<T extends object>(options: T, key: string | null): keyof T | undefined {
  return key !== null && Object.hasOwn(options, key) ? (key as keyof T) : undefined;
}

/** Parses a date or time, by default in the local zone. `Date.parse` alone would read a date as UTC. */
function parseTime(text: string | null): number | undefined {
  if (!text) return undefined;
  if (!/^\d{4}-\d\d-\d\d(T|$)/.test(text)) return Number.NaN;
  return Date.parse(text.includes("T") ? text : `${text}T00:00`);
}
