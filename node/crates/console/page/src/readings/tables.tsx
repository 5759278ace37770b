/** Paged tables of readings and of summaries, newest first. */
import { useContext, useRef, useState } from "preact/hooks";
import { type Interval, intervalLabel, localTime } from "../calendar";
import { ReadingLabel } from "../definitions";
import { Pager } from "../pager";
import { type Column, Table, Trouble } from "../parts";
import { rounded, withoutNoise } from "../rounding";
import { type Row, type RowPage, type Source, fetchRows, numberOf, seriesKey, textOf } from "./client";
import type { RangeData } from "./load";
import { useRefreshed } from "./refresh";
import { type Summary, summaries } from "./selection";

const PAGE_ROWS = 15;
/** A value of `newest` that only reverses the order. */
const ALL_ROWS = 2 ** 32 - 1;

const rowKey = (row: Row) => `${row.time} ${seriesKey(row)}`;

/** Readings are requested page by page, with the query from the previous page's `Link` header. */
export function ReadingsTable({ source, range }: { source: Source; range: RangeData }) {
  const [cursors, setCursors] = useState<string[]>([]);
  const cursor = cursors.at(-1);
  const firstQuery = `${range.rawQuery}&newest=${ALL_ROWS}&limit=${PAGE_ROWS}`;
  const { data, error } = useRefreshed(signal => fetchRows(source, cursor ?? firstQuery, signal), `${range.loadedAt}`, cursor ?? "");
  // The previous page stays until the next one has arrived, so that the buttons do not move.
  const shown = useRef<RowPage>(undefined);
  shown.current = data ?? (error ? undefined : shown.current);
  const rows = shown.current?.rows;
  const turn = (page: number) => setCursors([...cursors, data?.next ?? ""].slice(0, page - 1));
  const value: Column<Row> = { name: "Value", of: row => textOf(row.value), figure: true, long: rows?.some(row => typeof row.value === "string") };
  return (
    <>
      <Trouble error={error} stale={!!data} />
      <div class="scroll">{rows && <Table label="Readings" plain id={rowKey} rows={rows} columns={columnsOf(rows, localTime, [value])} />}</div>
      <Pager label="Reading pages" page={cursors.length + 1} pages={Math.ceil(range.readingsCount / PAGE_ROWS)} hasNext={!!data?.next} turn={turn} />
    </>
  );
}

export function SummariesTable({ rows, interval, summary }: { rows: Row[]; interval: Interval; summary: Summary }) {
  const [wanted, setWanted] = useState(1);
  const pages = Math.ceil(rows.length / PAGE_ROWS);
  const page = Math.max(1, Math.min(wanted, pages));
  const shown = rows.toSorted((one, other) => other.time - one.time).slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS);
  const computed = (row: Row) => {
    const value = numberOf(row[summary]);
    if (value === undefined) return "–";
    // The other columns have no thousands separators either.
    return summary === "mean" ? rounded(value).replaceAll(",", "") : withoutNoise(value);
  };
  const exact = (name: string, field: "min" | "max" | "count" | "resets"): Column<Row> => ({ name, of: row => textOf(row[field]), figure: true, extra: true });
  const hasResets = rows.some(row => numberOf(row.resets));
  const details = [exact("Minimum", "min"), exact("Maximum", "max"), exact("Readings", "count"), ...(hasResets ? [exact("Resets", "resets")] : [])];
  if (rows.some(row => row.estimated)) details.unshift({ name: "Estimated", of: row => (row.estimated ? "yes" : "") });
  const columns = columnsOf(shown, time => intervalLabel(interval, time), [{ name: summaries[summary], of: computed, figure: true }]);
  return (
    <>
      <div class="scroll">
        <Table label="Summaries" plain id={rowKey} rows={shown} columns={[...columns, ...details]} />
      </div>
      <Pager label="Summary pages" page={page} pages={pages} turn={setWanted} />
    </>
  );
}

const ReadingName = ({ of }: { of: Row }) => <>{useContext(ReadingLabel)(of.name)}</>;

/** Surrounds the value columns with the time, and with the name and unit if any row has them. */
function columnsOf(rows: Row[], format: (time: number) => string, values: Column<Row>[]): Column<Row>[] {
  const time = ({ time }: Row) => {
    const utc = new Date(time).toISOString();
    return (
      <time dateTime={utc} title={utc}>
        {format(time)}
      </time>
    );
  };
  const optional = (name: string, field: "name" | "unit"): Column<Row>[] => (rows.some(row => row[field]) ? [{ name, of: row => (field === "name" ? <ReadingName of={row} /> : row.unit) }] : []);
  return [{ name: "Time", of: time }, ...optional("Name", "name"), ...values, ...optional("Unit", "unit")];
}
