/** Loads the data for a selection. Every query has a bounded number of rows, however many readings the range contains. */
import { DAY, type Interval, MINUTE, ONE_MINUTE, SECOND, intervals, localZone, startOf } from "../calendar";
import { count } from "../parts";
import { type Row, type Series, type Source, fetchRows, numberOf, seriesKey } from "./client";
import { headline } from "./headline";
import { type Selection, boundsOf } from "./selection";

/** Number of newest readings in which series outside the range are found. */
const RECENT_ROWS = 200;
const SERIES_MAX = 1000;
const PLOTS_MAX = 6;
/** A series with more readings is summarized. */
const RAW_POINTS_MAX = 1500;
/** Maximum number of points or bars with an automatic interval. */
const POINTS_MAX = 750;
const BARS_MAX = 100;
/** Maximum number of summaries in all plots, with an interval that the user has chosen. */
const SUMMARIES_MAX = 20_000;
/** A century, which gives one summary per series. */
const WHOLE_RANGE = "P1200M";

const AUTOMATIC: Interval[] = [
  { name: "100 ms", every: "100ms", ms: 100 },
  { name: "second", every: "1s", ms: SECOND },
  { name: "10 seconds", every: "10s", ms: 10 * SECOND },
  ONE_MINUTE,
  { name: "5 minutes", every: "5m", ms: 5 * MINUTE },
  { name: "15 minutes", every: "15m", ms: 15 * MINUTE },
  ...Object.values(intervals),
];

export interface ReadingsData {
  selection: Selection;
  /** The newest selected reading, regardless of the range. */
  newest?: Row;
  /** The series to choose from. */
  series: Series[];
  /** Absent if no selected reading is in the range. */
  range?: RangeData;
}

export interface RangeData {
  loadedAt: number;
  since: number;
  until: number;
  /** The query for the selected readings. */
  rawQuery: string;
  readingsCount: number;
  numericCount: number;
  /** True if the range has further series, which neither count includes. */
  hasMoreSeries: boolean;
  plotted: Series[];
  /** The readings of the plotted series, or their summaries if there is an `interval`. */
  rows: Row[];
  interval?: Interval;
  summaryQuery?: string;
  /** Why nothing is plotted. */
  notice?: string;
}

export async function load(source: Source, selection: Selection, signal: AbortSignal): Promise<ReadingsData> {
  const rowsOf = async (query: URLSearchParams) => (await fetchRows(source, query, signal)).rows;
  const names = selection.name === undefined ? [] : [selection.name];
  const isSelected = ({ name, unit }: Series) => name === (selection.name ?? name) && unit === (selection.unit ?? unit);

  const recent = await rowsOf(queryOf([], { newest: `${RECENT_ROWS}` }));
  const mayBeOlder = recent.length === RECENT_ROWS;
  const newest = headline(recent.filter(isSelected)) ?? (mayBeOlder ? (await rowsOf(queryOf(names, { newest: "1" })))[0] : undefined);
  if (!newest) return { selection, series: distinct(recent) };

  const bounds = boundsOf(selection, newest.time);
  const until = new Date(bounds.until).toISOString();
  const [first] = await rowsOf(queryOf(names, { ...(bounds.since !== undefined && { since: new Date(bounds.since).toISOString() }), until, limit: "1" }));
  if (!first) return { selection, newest, series: distinct([...recent, newest]) };

  const last = Math.min(newest.time, bounds.until);
  const suitable = (countMax: number) => AUTOMATIC.find(({ ms }) => (last - first.time) / ms <= countMax) ?? intervals.month;
  const barInterval = selection.summary === "mean" ? undefined : (selection.interval ?? suitable(BARS_MAX));
  const start = bounds.since ?? first.time;
  // A preset must not cut off the first bar, which would understate its sum.
  const since = barInterval && selection.range !== "custom" ? startOf(barInterval, first.time) : start;
  const period = { since: new Date(since).toISOString(), until };

  const { rows: totals, next: moreSeries } = await fetchRows(source, queryOf(names, { ...period, every: WHOLE_RANGE, limit: `${SERIES_MAX}` }), signal);
  const numeric = distinct(totals.filter(row => row.mean && isSelected(row)));
  // A constant series, such as the number of a meter, is plotted last.
  const changing = new Set(totals.filter(({ min, max }) => numberOf(min) !== numberOf(max)).map(seriesKey));
  const rank = (series: Series) => (changing.has(seriesKey(series)) ? 0 : 1);
  const plotted = [...numeric].sort((one, other) => rank(one) - rank(other)).slice(0, PLOTS_MAX);
  const plottedNames = [...new Set(plotted.map(({ name }) => name))];
  const keys = new Set(plotted.map(seriesKey));
  const result = (part: Partial<RangeData>): ReadingsData => ({
    selection,
    newest,
    series: distinct([...recent, newest, ...totals]),
    range: {
      loadedAt: performance.now(),
      since,
      until: bounds.until,
      rawQuery: queryOf(names, period).toString(),
      readingsCount: readingsIn(totals),
      numericCount: numeric.length,
      hasMoreSeries: !!moreSeries,
      plotted,
      ...part,
      rows: (part.rows ?? []).filter(row => keys.has(seriesKey(row))),
    },
  });
  if (!plotted.length) return result({ notice: "These readings are not numbers, so they have no plot." });

  const chosen = barInterval ?? selection.interval;
  if (!chosen && plottedNames.every(name => readingsIn(totals.filter(row => row.name === name)) <= RAW_POINTS_MAX)) {
    const { rows, next } = await fetchRows(source, queryOf(plottedNames, { ...period, limit: `${RAW_POINTS_MAX * PLOTS_MAX}` }), signal);
    // A next page means that many readings have arrived since they were counted.
    if (!next) return result({ rows });
  }

  const interval = chosen ?? suitable(POINTS_MAX);
  const seriesCount = distinct(totals.filter(({ name }) => plottedNames.includes(name))).length;
  if (((last - first.time) / interval.ms) * seriesCount > SUMMARIES_MAX) {
    return result({ notice: `This range has more than ${count(SUMMARIES_MAX)} summaries. Choose a longer interval, a shorter range or one series.` });
  }
  const query = queryOf(plottedNames, { ...period, every: interval.every });
  // A range that ends just after the newest reading would add a bar for one millisecond.
  if (selection.summary === "consumption" && selection.until === undefined) query.delete("until");
  if (interval.ms >= DAY) query.set("zone", localZone());
  if (selection.summary !== "mean") query.set("columns", selection.summary);
  return result({ rows: await rowsOf(query), interval, summaryQuery: query.toString() });
}

function queryOf(names: string[], parameters: Record<string, string>): URLSearchParams {
  return new URLSearchParams([...names.map(name => ["name", name]), ...Object.entries(parameters)]);
}

const readingsIn = (summaries: Row[]) => summaries.reduce((sum, row) => sum + (numberOf(row.count) ?? 0), 0);

/** Returns each series once, sorted by name and unit. */
function distinct(rows: Series[]): Series[] {
  const series = new Map(rows.map(({ name, unit }) => [seriesKey({ name, unit }), { name, unit }]));
  return [...series.values()].sort((one, other) => one.name.localeCompare(other.name, "en", { numeric: true }) || one.unit.localeCompare(other.unit));
}
